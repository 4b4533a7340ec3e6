#include "server/tools/export/target_script.h"

#include <algorithm>

#include "server/tools/export/json_export.h"
#include "server/tools/export/list_export.h"
#include "server/tools/export/stream_export.h"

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
      local slot = slot_of(key:sub(1, #PREFIX) == PREFIX and key:match('^%a+:(.*)', #PREFIX + 1) or key)
      if ARGV[at]:sub(slot + 1, slot + 1) == '1' then call('UNLINK', key) end
    end
    cursor = page[1]
  until cursor == '0'
end
)lua";

constexpr std::string_view kFinishScript = R"lua(
local function real_time(time)
  return time >= POSTPONED and time < POSTPONED + POSTPONED_RANGE and string.format('%.0f', time - POSTPONED)
end

local function finish_fields(key, cursor, count)
  local page = call('HSCAN', key, cursor, 'COUNT', count, 'NOVALUES')
  for _, field in ipairs(page[2]) do
    local time = real_time(call('HPEXPIRETIME', key, 'FIELDS', '1', field)[1])
    if time then call('HPEXPIREAT', key, time, 'FIELDS', '1', field) end
  end
  return page[1]
end

-- key, cursor. Returns the next cursor.
function ops.finish_fields(at)
  result = {finish_fields(ARGV[at], ARGV[at + 1], '1000')}
end

-- cursor, '1' if fields have TTLs. Returns the next cursor, and the hashes that need finish_fields.
function ops.finish(at)
  local page = call('SCAN', ARGV[at], 'COUNT', '1000')
  result = {page[1]}
  for _, key in ipairs(page[2]) do
    if key:sub(1, #PREFIX) == PREFIX then
      if key:sub(1, #INDEX) == INDEX then finish_stream(key:sub(#INDEX + 1)) end
      if key ~= KEYS[1] then call('UNLINK', key) end
    else
      local has_fields = ARGV[at + 1] == '1' and call('TYPE', key).ok == 'hash'
      if has_fields and finish_fields(key, '0', '100') ~= '0' then result[#result + 1] = key end
      local time = real_time(call('PEXPIRETIME', key))
      if time then call('PEXPIREAT', key, time) end
    end
  end
end
)lua";

// A server that is full or read-only refuses the first write, and then nothing has changed. Redis cannot undo a script
// that fails later, so the error is stored in place of the position.
constexpr std::string_view kMainScript = R"lua(
local state = call('HMGET', KEYS[1], 'token', 'position')
if (state[1] or '') ~= ARGV[1] then return redis.error_reply('SUPERSEDED by ' .. (state[1] or 'nothing')) end
call('HSET', KEYS[1], 'token', ARGV[2])
local at, words = 4, #ARGV
local ok, problem = pcall(function()
  while at <= words do
    local last, op = at + ARGV[at], ops[ARGV[at + 1]]
    if op then op(at + 2, last) else call(unpack(ARGV, at + 1, last)) end
    at = last + 1
  end
end)
call('SELECT', '0')
if not ok then
  problem = type(problem) == 'table' and problem.err or tostring(problem)
  problem = (ARGV[at + 1] .. ' ' .. ARGV[at + 2]:sub(1, 100) .. ': ' .. problem):gsub('%c', '?')
  call('HSET', KEYS[1], 'token', ARGV[2], 'position', state[2] or ARGV[3], 'error', problem)
  return redis.error_reply('INCOMPLETE ' .. problem)
end
if ARGV[3] == '' then call('UNLINK', KEYS[1]) else call('HSET', KEYS[1], 'token', ARGV[2], 'position', ARGV[3]) end
return result
)lua";

}  // namespace

std::string target_script() {
  std::string script = "local PREFIX, INDEX = '" + std::string(kExportKeyPrefix) + "', '" +
                       std::string(kExportIndexPrefix) +
                       "'\nlocal POSTPONED, POSTPONED_RANGE = " + std::to_string(kPostponedStartMs) + ", " +
                       std::to_string(kPostponedRangeMs);
  for (const std::string_view part : {kKeyScript, kListScript, kStreamScript, kJsonScript, kFinishScript, kMainScript})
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
