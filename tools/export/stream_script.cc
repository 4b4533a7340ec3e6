// The part of the target's script that writes streams. Operations "part" collect a stream's elements in the order of
// their ids, and "stream" applies them. A part whose kind begins with "no_" is a removal.
//
//   counter      name, value                                group      name, number, last delivered, entries read
//   names        number, field names                        consumer   group, name, number
//   entry        ID, number of the names or 0, words        pending    group, ID, consumer, time, deliveries
//   limits       IDMP duration, IDMP size                   record     producer, ID, message
//   undelivered  group, ID
//
// The fields of the stream's index are the counters, 'incomplete', 'waiting', and:
//
//   N<number>  field names      G<number>  a group's name      C<group>:<number>  a consumer's name
//   U<group>:<ID>  undelivered  H<name>    its number          D<group>:<name>    its number
//                               P<number>  its last delivered ID
#include "tools/export/stream_export.h"

namespace capstan::tools {

const std::string_view kStreamScript = R"lua(
local SUBSTITUTE, MAX_ID = 'capstan-export', '18446744073709551615-18446744073709551615'
local NO_PARTS = {}
local parts, stream, index, counters_changed, has_appended = {}, nil, nil, false, false

local function add_part(kind, part)
  parts[kind] = parts[kind] or {}
  parts[kind][#parts[kind] + 1] = part
end

function ops.part(at, last)
  add_part(ARGV[at], {unpack(ARGV, at + 1, last)})
end

-- key, ID, fields. Adds the entry at once, unless a placeholder or another entry may have to come first.
function ops.entry(at, last)
  local is_next = not (parts.entry or parts.pending or parts.record)
  if is_next and type(redis.pcall('XADD', ARGV[at], 'NOMKSTREAM', unpack(ARGV, at + 1, last))) == 'string' then
    has_appended = true
  else
    add_part('entry', {ARGV[at + 1], '0', unpack(ARGV, at + 2, last)})
  end
end

local function each(kind) return ipairs(parts[kind] or NO_PARTS) end
local function lookup(field) return call('HGET', index, field) end

local function id_precedes(a, b)
  local x, y = a:find('-', 1, true), b:find('-', 1, true)
  if x ~= y then return x < y end
  if #a ~= #b and a:sub(1, x) == b:sub(1, x) then return #a < #b end
  return a < b
end

local function top_id()
  local top = call('XREVRANGE', stream, '+', '-', 'COUNT', '1')[1]
  return top and top[1] or '0-0'
end

-- XSETID refuses an ID below the highest deleted one, and cannot reset that to 0-0.
local function forget_deletions() call('XSETID', stream, MAX_ID, 'MAXDELETEDID', '0-1') end

local function set_last_id(id, ...)
  if not redis.pcall('XSETID', stream, id, ...).err then return end
  forget_deletions()
  call('XSETID', stream, id == '0-0' and '0-1' or id, ...)
end

local function write_counters()
  local stored, last = call('HMGET', index, 'removed', 'last', 'deleted'), top_id()
  local deleted = stored[3] or '0-0'
  for _, id in ipairs({stored[2] or '0-0', deleted}) do
    if id_precedes(last, id) then last = id end
  end
  -- Lua's numbers have only 53 bits.
  call('HSET', index, 'added', stored[1] or '0')
  redis.pcall('HINCRBY', index, 'added', call('XLEN', stream))
  set_last_id(last, 'ENTRIESADDED', lookup('added'), 'MAXDELETEDID', deleted)
end

local function scan_index(pattern, visit)
  local cursor = '0'
  repeat
    local page = call('HSCAN', index, cursor, 'MATCH', pattern, 'COUNT', '1000')
    for i = 1, #page[2], 2 do visit(page[2][i]) end
    cursor = page[1]
  until cursor == '0'
end

local function destroy_group(name)
  local number = lookup('H' .. name)
  if not number then return end
  call('XGROUP', 'DESTROY', stream, name)
  call('HDEL', index, 'H' .. name, 'G' .. number, 'P' .. number)
end

local function write_groups()
  for _, group in each('no_group') do destroy_group(group[1]) end
  for _, group in each('group') do
    group.is_new = lookup('H' .. group[1]) ~= group[2]
    if group.is_new then destroy_group(group[1]) end
  end
  for _, group in each('group') do
    -- A fallback has the group already. XGROUP SETID reports any other failure.
    if group.is_new then redis.pcall('XGROUP', 'CREATE', stream, group[1], '0') end
    call('HSET', index, 'H' .. group[1], group[2], 'G' .. group[2], group[1], 'P' .. group[2], group[3])
  end
end

-- A large RESTORE writes a group after its consumers and pending entries, which wait for it in the index.
local function defer_parts_without_group()
  local stored, waiting = lookup('waiting'), {}
  for _, item in ipairs(stored and cmsgpack.unpack(stored) or {}) do add_part(item[1], item[2]) end
  for _, kind in ipairs({'consumer', 'pending'}) do
    local ready = {}
    for _, part in each(kind) do
      if lookup('G' .. part[1]) then ready[#ready + 1] = part else waiting[#waiting + 1] = {kind, part} end
    end
    parts[kind] = ready
  end
  if stored then call('HDEL', index, 'waiting') end
  if #waiting > 0 then call('HSET', index, 'waiting', cmsgpack.pack(waiting)) end
end

local function forget_consumer(group, name)
  local number = lookup('D' .. group .. ':' .. name)
  if number then call('HDEL', index, 'D' .. group .. ':' .. name, 'C' .. group .. ':' .. number) end
end

local function write_consumers(name_of)
  for _, consumer in each('no_consumer') do
    local group = name_of('G' .. consumer[1])
    if group then call('XGROUP', 'DELCONSUMER', stream, group, consumer[2]) end
    forget_consumer(consumer[1], consumer[2])
  end
  for _, consumer in each('consumer') do forget_consumer(consumer[1], consumer[2]) end
  for _, consumer in each('consumer') do
    local group, name, number = unpack(consumer)
    call('XGROUP', 'CREATECONSUMER', stream, name_of('G' .. group), name)
    call('HSET', index, 'D' .. group .. ':' .. name, number, 'C' .. group .. ':' .. number, name)
  end
end

-- Returns the entries to add, as fields by ID, and their IDs in order. Leaves out those that the stream has.
local function new_entries(top)
  local entries, ids, names = {}, {}, {}
  for _, part in each('entry') do
    local id, list, fields = part[1], part[2], {}
    if list ~= '0' then names[list] = names[list] or cmsgpack.unpack(lookup('N' .. list)) end
    for i = 3, #part do
      if list ~= '0' then fields[#fields + 1] = names[list][i - 1] end
      fields[#fields + 1] = part[i]
    end
    local stored = not id_precedes(top, id) and call('XRANGE', stream, id, id)[1]
    if not stored or cmsgpack.pack(stored[2]) ~= cmsgpack.pack(fields) then
      entries[id], ids[#ids + 1] = fields, id
    end
  end
  return entries, ids
end

-- Redis accepts a pending entry or an idempotency record only while the stream has the entry.
local function add_placeholders(entries, ids)
  for _, kind in ipairs({'pending', 'record'}) do
    for _, part in each(kind) do
      local id = part[2]
      if not entries[id] and not call('XRANGE', stream, id, id)[1] then
        entries[id], ids[#ids + 1] = {'', ''}, id
        add_part('no_entry', {id})
      end
    end
  end
end

-- XADD only appends, so the entries behind a late one are deleted and added again. Returns whether it used XDEL.
local function add_entries()
  if not (parts.entry or parts.pending or parts.record) then return false end
  local top, has_deleted = top_id(), false
  local entries, ids = new_entries(top)
  local sorted = #ids
  add_placeholders(entries, ids)
  if #ids == 0 then return false end
  if #ids > sorted then table.sort(ids, id_precedes) end
  if not id_precedes(top, ids[1]) then
    local later = {}
    for i, entry in ipairs(call('XRANGE', stream, ids[1], '+')) do
      later[i] = entry[1]
      if not entries[entry[1]] then entries[entry[1]], ids[#ids + 1] = entry[2], entry[1] end
    end
    has_deleted = #later < call('XLEN', stream)
    if has_deleted then call_in_parts('XDEL', stream, later) else call('XTRIM', stream, 'MAXLEN', '0') end
    table.sort(ids, id_precedes)
  end
  if type(redis.pcall('XADD', stream, ids[1], unpack(entries[ids[1]]))) == 'table' then
    counters_changed = true
    set_last_id(top_id())
    call('XADD', stream, ids[1], unpack(entries[ids[1]]))
  end
  for i = 2, #ids do call('XADD', stream, ids[i], unpack(entries[ids[i]])) end
  return has_deleted
end

-- Returns whether it used XDEL.
local function remove_entries()
  if not parts.no_entry then return false end
  local removed, trimmed, deleted = {}, 0, 0
  for _, part in each('no_entry') do removed[part[1]] = true end
  for _, entry in ipairs(call('XRANGE', stream, '-', '+', 'COUNT', #parts.no_entry)) do
    if not removed[entry[1]] then break end
    removed[entry[1]], trimmed = nil, trimmed + 1
  end
  if trimmed > 0 then call('XTRIM', stream, 'MAXLEN', call('XLEN', stream) - trimmed) end
  for id in pairs(removed) do deleted = deleted + call('XDEL', stream, id) end
  counters_changed = true
  return deleted > 0
end

local function claim(group, consumer, id, time, deliveries)
  call('XCLAIM', stream, group, consumer, '0', id, 'TIME', time, 'RETRYCOUNT', deliveries, 'FORCE', 'JUSTID')
end

local function write_pending(name_of)
  for _, part in each('no_pending') do
    local group = name_of('G' .. part[1])
    if group then call('XACK', stream, group, part[2]) end
  end
  for _, part in each('pending') do
    local group, id, owner = name_of('G' .. part[1]), part[2], part[3]
    if owner == 'released' then
      call('XNACK', stream, group, 'FAIL', 'IDS', '1', id, 'RETRYCOUNT', part[5], 'FORCE')
    else
      claim(group, owner == 'substitute' and SUBSTITUTE or name_of('C' .. part[1] .. ':' .. owner), id, part[4], part[5])
    end
  end
  for _, part in each('undelivered') do call('HSET', index, 'U' .. part[1] .. ':' .. part[2], '') end
  for _, part in each('no_undelivered') do call('HDEL', index, 'U' .. part[1] .. ':' .. part[2]) end
end

local function write_idempotency()
  for _, part in each('limits') do call('XCFGSET', stream, 'IDMP-DURATION', part[1], 'IDMP-MAXSIZE', part[2]) end
  for _, part in each('record') do
    -- The target may still have an expired record of the message.
    local problem = redis.pcall('XIDMPRECORD', stream, part[1], part[3], part[2]).err
    if problem and not problem:find('already exists') then error(problem, 0) end
  end
end

-- key, 'complete' or 'incomplete'
function ops.stream(at)
  stream, index, counters_changed = ARGV[at], INDEX .. ARGV[at], parts.counter
  local is_incomplete, was_incomplete = ARGV[at + 1] == 'incomplete', call('HDEL', index, 'incomplete') == 1
  local is_done = has_appended and not (next(parts) or is_incomplete or was_incomplete)
  has_appended = false
  if is_done then return end
  if call('EXISTS', stream) == 0 then
    if call('EXISTS', index) == 1 then modified() end
    call('XGROUP', 'CREATE', stream, SUBSTITUTE, '0', 'MKSTREAM')
    call('XGROUP', 'DESTROY', stream, SUBSTITUTE)
  end
  for _, part in each('counter') do call('HSET', index, part[1], part[2]) end
  for _, part in each('names') do call('HSET', index, 'N' .. part[1], cmsgpack.pack(part)) end
  local names = {}
  local function name_of(field)
    names[field] = names[field] or lookup(field)
    return names[field]
  end
  write_groups()
  if is_incomplete or was_incomplete then defer_parts_without_group() end
  write_consumers(name_of)
  local has_deleted = add_entries()
  write_pending(name_of)
  write_idempotency()
  if remove_entries() or has_deleted then forget_deletions() end
  if is_incomplete then
    call('HSET', index, 'incomplete', '')
    -- Redis 8 limits the entries that a group has read to this number.
    set_last_id(top_id(), 'ENTRIESADDED', '4000000000000000000')
  elseif counters_changed or was_incomplete then
    write_counters()
  end
  for _, group in each('group') do call('XGROUP', 'SETID', stream, group[1], group[3], 'ENTRIESREAD', group[4]) end
  parts = {}
end

-- Redis would never deliver a late entry that its group has passed, so the entry becomes pending.
local function finish_stream(key)
  stream, index = key, INDEX .. key
  if call('TYPE', key).ok ~= 'stream' then return end
  if lookup('incomplete') then write_counters() end
  scan_index('U*', function(field)
    local group, id = field:match('^U(%d+):(.*)')
    local passed = lookup('P' .. group)
    if passed and not id_precedes(passed, id) then claim(lookup('G' .. group), SUBSTITUTE, id, '0', '0') end
  end)
end
)lua";

}  // namespace capstan::tools
