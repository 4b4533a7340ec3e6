#include "tools/export/target_script.h"

#include <absl/strings/str_cat.h>

#include <algorithm>
#include <cstring>

#include "tools/export/json_export.h"
#include "tools/export/list_export.h"
#include "tools/export/stream_export.h"

namespace capstan::tools {
namespace {

// A function in `ops` gets the indexes in ARGV of its first and last argument.
constexpr std::string_view kKeyScript = R"lua(
local call, ARGV, unpack = redis.call, ARGV, unpack
local ops, result = {}, {}

local function call_in_parts(command, key, items)
  for i = 1, #items, 1000 do call(command, key, unpack(items, i, math.min(i + 999, #items))) end
end

local function modified()
  error('another client has changed the key', 0)
end

-- key, and the further arguments of SET
function ops.set(at, last)
  call('UNLINK', INDEX .. ARGV[at])
  call('SET', unpack(ARGV, at, last))
end

function ops.delete(at)
  call('UNLINK', ARGV[at], INDEX .. ARGV[at])
end

-- key, type. An early commit can precede the weak write that removes another type.
function ops.open(at)
  local found = call('TYPE', ARGV[at]).ok
  if found ~= ARGV[at + 1] and found ~= 'none' then ops.delete(at) end
end

-- key, type
function ops.expect(at)
  if call('TYPE', ARGV[at]).ok ~= ARGV[at + 1] then modified() end
end

-- key. A reader's PFCOUNT caches its result in a dense HyperLogLog, and the source's splices do not invalidate that.
function ops.forget_count(at)
  local key = ARGV[at]
  if call('STRLEN', key) == 12304 and call('GETRANGE', key, '0', '4') == 'HYLL\0' then
    call('SETBIT', key, '120', '1')
  end
end

local function slot_of(key)
  local tag, crc = key:match('^[^{]*{([^}]+)}') or key, 0
  for i = 1, #tag do
    local x = bit.bxor(bit.rshift(crc, 8), tag:byte(i))
    x = bit.bxor(x, bit.rshift(x, 4))
    crc = bit.band(bit.bxor(crc * 256, x * 4096, x * 32, x), 65535)
  end
  return crc % 16384
end

-- One character for each slot: '1' if its keys are deleted.
function ops.flush(at)
  local cursor = '0'
  repeat
    local page = call('SCAN', cursor, 'COUNT', '1000')
    for _, key in ipairs(page[2]) do
      local slot = key:sub(1, #TTLS) == TTLS and tonumber(key:sub(#TTLS + 1)) or
                   slot_of(key:sub(1, #PREFIX) == PREFIX and key:match('^%a+:(.*)', #PREFIX + 1) or key)
      if ARGV[at]:sub(slot + 1, slot + 1) == '1' then call('UNLINK', key) end
    end
    cursor = page[1]
  until cursor == '0'
end
)lua";

// The real time of a key is in the hash TTLS of its slot, and that of a field in the INDEX of its hash. A time is
// restored only if it is still the postponed one, so this can be repeated, and leaves the TTLs that clients have set.
constexpr std::string_view kTtlScript = R"lua(
-- key, its slot, real time, postponed time
function ops.expire(at)
  call('PEXPIREAT', ARGV[at], ARGV[at + 3])
  call('HSET', TTLS .. ARGV[at + 1], ARGV[at], ARGV[at + 2])
end

-- Returns the next cursor, and deletes the hash at its end.
local function restore_times(hash, cursor)
  local owner = hash:sub(1, #INDEX) == INDEX and hash:sub(#INDEX + 1)
  local page = call('HSCAN', hash, cursor, 'COUNT', '200')
  for i = 1, #page[2], 2 do
    local name, time = page[2][i], page[2][i + 1]
    if not owner then
      if call('PEXPIRETIME', name) == time + POSTPONEMENT then call('PEXPIREAT', name, time) end
    elseif call('HPEXPIRETIME', owner, 'FIELDS', '1', name)[1] == time + POSTPONEMENT then
      call('HPEXPIREAT', owner, time, 'FIELDS', '1', name)
    end
  end
  if page[1] == '0' then call('UNLINK', hash) end
  return page[1]
end

local function far_time(time)
  return time >= FAR_START and time < FAR_END and string.format('%.0f', time - FAR_START)
end

local function restore_far_fields(key, cursor)
  local page = call('HSCAN', key, cursor, 'COUNT', '200', 'NOVALUES')
  for _, field in ipairs(page[2]) do
    local time = far_time(call('HPEXPIRETIME', key, 'FIELDS', '1', field)[1])
    if time then call('HPEXPIREAT', key, time, 'FIELDS', '1', field) end
  end
  return page[1]
end

local function is_own(key) return key:sub(1, #PREFIX) == PREFIX end

-- key, cursor. Returns the next cursor.
function ops.finish_hash(at)
  result = {(is_own(ARGV[at]) and restore_times or restore_far_fields)(ARGV[at], ARGV[at + 1])}
end

local function finish_own_key(key, has_field_ttls)
  local owner = key:sub(1, #INDEX) == INDEX and key:sub(#INDEX + 1)
  local of_fields = owner and has_field_ttls and call('TYPE', owner).ok == 'hash' and call('TYPE', key).ok == 'hash'
  if of_fields or key:sub(1, #TTLS) == TTLS then
    if restore_times(key, '0') ~= '0' then result[#result + 1] = key end
    return
  end
  if owner then finish_stream(owner) end
  if key ~= KEYS[1] then call('UNLINK', key) end
end

-- cursor, '1' if fields have TTLs. Returns the next cursor, and the hashes that need finish_hash.
function ops.finish(at)
  local page = call('SCAN', ARGV[at], 'MATCH', PREFIX .. '*', 'COUNT', '1000')
  result = {page[1]}
  for _, key in ipairs(page[2]) do finish_own_key(key, ARGV[at + 1] == '1') end
end

-- The same for an export that release 0.4 has begun.
function ops.finish_far(at)
  local page, has_field_ttls = call('SCAN', ARGV[at], 'COUNT', '1000'), ARGV[at + 1] == '1'
  result = {page[1]}
  for _, key in ipairs(page[2]) do
    if is_own(key) then
      finish_own_key(key, has_field_ttls)
    else
      local has_fields = has_field_ttls and call('TYPE', key).ok == 'hash'
      if has_fields and restore_far_fields(key, '0') ~= '0' then result[#result + 1] = key end
      local time = far_time(call('PEXPIRETIME', key))
      if time then call('PEXPIREAT', key, time) end
    end
  end
end
)lua";

// Every batch stores how many writes and evictions the server has counted. If the next one finds another count,
// somebody else has changed the data.
constexpr std::string_view kCountScript = R"lua(
-- Returns the count after `more` further writes, and the numbers of keys.
local function count_writes(more)
  if not next(WRITES) then return '', '' end
  local info = call('INFO', 'server', 'stats', 'commandstats', 'keyspace')
  local count = more + info:match('\nevicted_keys:(%d+)')
  for name, calls, time, rest in info:gmatch('\ncmdstat_([^:]+):calls=(%d+),usec=(%d+)([^\r]*)') do
    if WRITES[name] then
      count = count + calls
      -- The export checks libraries by a load that fails.
      if name == 'function|load' then count = count - rest:match('failed_calls=(%d+)') end
      -- Redis 7.0 counts a call when it blocks, and only its time when it is served.
      if name:find('^b[lrz]') or name == 'xreadgroup' then count = count + time end
    end
  end
  local keys = {}
  for database in info:gmatch('\n(db%d+:keys=%d+)') do keys[#keys + 1] = database end
  return string.format('%s %.0f', info:match('\nrun_id:(%w+)'), count), table.concat(keys, ' ')
end
)lua";

// A server that is full or read-only refuses the first write, and then nothing has changed. PERSIST is a first write
// that a full server accepts. Redis cannot undo a script that fails later, so the error is stored in place of the
// position.
constexpr std::string_view kMainScript = R"lua(
local state = call('HMGET', KEYS[1], 'token', 'position', 'error', 'count', 'keys')
if #ARGV == 0 then return {state[1] or '', state[2] or '', state[3] or '', state[4] or '', state[5] or '', count_writes(0)} end
if (state[1] or '') ~= ARGV[1] then return redis.error_reply('SUPERSEDED by ' .. (state[1] or 'nothing')) end
if ARGV[4] ~= '' and state[4] and state[4] ~= count_writes(-ARGV[4]) then
  return redis.error_reply('DISTURBED by a restart, an eviction or another client')
end
if ARGV[3] == '' then
  call('UNLINK', KEYS[1])
  return result
end
if ARGV[5] == '1' then call('PERSIST', KEYS[1]) end
call('HSET', KEYS[1], 'token', ARGV[2])
local at, words = 6, #ARGV - 1
local ok, problem = pcall(function()
  while at <= words do
    local last, op = at + ARGV[at], ops[ARGV[at + 1]]
    if op then op(at + 2, last) else call(unpack(ARGV, at + 1, last)) end
    at = last + 1
  end
end)
call('SELECT', '0')
if ok then
  if ARGV[4] == '' then call('HDEL', KEYS[1], 'error') end
  call('HSET', KEYS[1], 'token', ARGV[2], 'position', ARGV[3])
else
  problem = type(problem) == 'table' and problem.err or tostring(problem)
  problem = (ARGV[at + 1] .. ' ' .. ARGV[at + 2]:sub(1, 100) .. ': ' .. problem):gsub('%c', '?')
  call('HSET', KEYS[1], 'token', ARGV[2], 'position', state[2] or ARGV[3], 'error', problem)
end
local count, keys = count_writes(1)
call('HSET', KEYS[1], 'count', count, 'keys', keys)
return ok and result or redis.error_reply('INCOMPLETE ' .. problem)
)lua";

}  // namespace

std::string target_script(const std::vector<std::string>& write_commands) {
  std::string script = absl::StrCat("local PREFIX, INDEX, TTLS = '", std::string(kExportKeyPrefix), "', '",
                                    std::string(kExportIndexPrefix), "', '", std::string(kExportTtlsPrefix),
                                    "'\nlocal POSTPONEMENT, FAR_START, FAR_END = ", rdb::kPostponementMs, ", ",
                                    kFarStartMs, ", ", kFarEndMs, "\nlocal WRITES = {");
  const auto is_plain = [](char each) {
    return std::isalnum(static_cast<unsigned char>(each)) != 0 || std::strchr("|._-", each) != nullptr;
  };
  for (const std::string& name : write_commands) {
    if (std::ranges::all_of(name, is_plain)) absl::StrAppend(&script, "['", name, "'] = true, ");
  }
  script += '}';
  for (const std::string_view part :
       {kKeyScript, kListScript, kStreamScript, kJsonScript, kTtlScript, kCountScript, kMainScript})
    script += part;
  return script;
}

void Operations::add(std::initializer_list<std::string_view> head, Words rest) {
  append_bulk(bytes_, std::to_string(head.size() + rest.size()));
  for (const std::string_view word : head) append_bulk(bytes_, word);
  for (const std::string_view word : rest) append_bulk(bytes_, word);
  words_ += 1 + head.size() + rest.size();
}

void Operations::add_in_parts(std::initializer_list<std::string_view> head, Words items) {
  constexpr size_t kPart = 1000;
  for (size_t first = 0; first < items.size(); first += kPart)
    add(head, items.subspan(first, std::min(kPart, items.size() - first)));
}

}  // namespace capstan::tools
