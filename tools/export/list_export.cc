#include "tools/export/list_export.h"

namespace capstan::tools {

// An edit has the index `at` of the first item that is not before its position, and `found` if that item has the
// position. `position` and `value` are its new items for the two lists, and are missing in a removal.
const std::string_view kListScript = R"lua(
-- Lua's own comparison depends on the locale.
local function precedes(a, b)
  for i = 1, #b do
    local x, y = a:byte(i), b:byte(i)
    if x ~= y then return not x or x < y end
  end
  return false
end

local function find_edits(index, size, from, to)
  local pages, edits, low = {}, {}, 0
  local function position_at(i)
    local first = i - i % 16
    pages[first] = pages[first] or call('LRANGE', index, first, first + 15)
    return pages[first][i - first + 1]
  end
  for i = from, to, 3 do
    local position, high, step = ARGV[i], size, 1
    if low < size and position_at(low) ~= position and precedes(position_at(low), position) then
      -- The search starts at the tail, where Redis finds an index quickly.
      while low < high do
        local middle = math.max(high - step, math.floor((low + high) / 2))
        if precedes(position_at(middle), position) then low = middle + 1 else high = middle end
        step = step * 8
      end
    end
    local edit = {at = low, found = low < size and position_at(low) == position}
    if ARGV[i + 1] == '+' then edit.position, edit.value = position, ARGV[i + 2] end
    if edit.found or edit.value then edits[#edits + 1] = edit end
    if edit.found then low = low + 1 end
  end
  return edits
end

-- Returns the items from index `from` to before `to`, after edits[first] to edits[last].
local function edited_range(key, part, from, to, edits, first, last)
  local items = {}
  local function keep_until(stop)
    if from >= stop then return end
    for _, item in ipairs(call('LRANGE', key, from, stop - 1)) do items[#items + 1] = item end
  end
  for i = first, last do
    keep_until(edits[i].at)
    items[#items + 1] = edits[i][part]
    from = edits[i].at + (edits[i].found and 1 or 0)
  end
  keep_until(to)
  return items
end

-- LINSERT and LREM find items by value, so the items get a unique one first.
local function edit_middle(key, part, edits, first, last, is_near_tail)
  local pivot, removed, removals = PREFIX .. ARGV[2] .. '+', PREFIX .. ARGV[2] .. '-', 0
  for i = last, first, -1 do
    local edit = edits[i]
    if edit.found then
      call('LSET', key, edit.at, edit[part] or removed)
      if not edit[part] then removals = removals + 1 end
    else
      local following = call('LINDEX', key, edit.at)
      call('LSET', key, edit.at, pivot)
      call('LINSERT', key, 'AFTER', pivot, following)
      call('LSET', key, edit.at, edit[part])
    end
  end
  if removals > 0 then call('LREM', key, is_near_tail and -removals or removals, removed) end
end

-- The edits up to `head` and from `tail` on rewrite that end of the list.
local function edit_list(key, part, size, edits, head, tail)
  if tail <= #edits then
    local from = edits[tail].at
    local items = edited_range(key, part, from, size, edits, tail, #edits)
    if from == 0 then call('UNLINK', key) elseif from < size then call('LTRIM', key, 0, from - 1) end
    call_in_parts('RPUSH', key, items)
  end
  if head + 1 < tail then edit_middle(key, part, edits, head + 1, tail - 1, edits[head + 1].at > size / 2) end
  if head > 0 then
    local to = edits[head].at + (edits[head].found and 1 or 0)
    local items, reversed = edited_range(key, part, 0, to, edits, 1, head), {}
    for i = #items, 1, -1 do reversed[#reversed + 1] = items[i] end
    if to > 0 then call('LTRIM', key, to, -1) end
    call_in_parts('LPUSH', key, reversed)
  end
end

-- Applies the change at ARGV[at] if it is a push or a pop, which needs no search.
local function edit_end(key, index, at)
  local position, adds = ARGV[at], ARGV[at + 1] == '+'
  local first = call('LINDEX', index, '0')
  local at_head = not first or position == first or precedes(position, first)
  local outer = first and (at_head and first or call('LINDEX', index, '-1'))
  if position == outer then
    if adds then return false end
    local pop = at_head and 'LPOP' or 'RPOP'
    call(pop, index)
    if not call(pop, key) then modified() end
  elseif not at_head and precedes(position, outer) then
    return false
  elseif adds then
    local push = at_head and 'LPUSH' or 'RPUSH'
    if call(push, index, position) ~= call(push, key, ARGV[at + 2]) then modified() end
  end
  return true
end

-- key; then by ascending position: position, '+' or '-', value
function ops.list(at, last)
  local key, index = ARGV[at], INDEX .. ARGV[at]
  while last - at <= 6 and edit_end(key, index, at + 1) do
    at = at + 3
    if at == last then return end
  end
  local size = call('LLEN', index)
  if size ~= call('LLEN', key) then modified() end
  local edits = find_edits(index, size, at + 1, last)
  local head, tail = 0, #edits + 1
  for i, edit in ipairs(edits) do
    if edit.at < size / 2 then
      if edit.at <= 16 * i then head = i end
    else
      -- LINSERT would search from the head.
      local reach = edit.found and 16 or 16 + size / 64
      if size - edit.at <= reach * (#edits - i + 1) then
        tail = i
        break
      end
    end
  end
  edit_list(key, 'value', size, edits, head, tail)
  edit_list(index, 'position', size, edits, head, tail)
end
)lua";

void export_list(const KeyDelta& delta, Operations& out) {
  std::vector<std::string_view> words;
  for (const backup::ElementImage& item : delta.elements) {
    const bool exists = !item.siblings.empty();
    if (!delta.replaces) words.insert(words.end(), {item.id, exists ? "+" : "-"});
    if (!delta.replaces || exists) words.push_back(exists ? item.siblings[0].bytes : "");
  }
  if (!delta.replaces) return out.add({"list", delta.key}, words);
  out.add_in_parts({"RPUSH", delta.key}, words);
  index_list(delta, out);
}

void index_list(const KeyDelta& delta, Operations& out) {
  std::vector<std::string_view> positions;
  for (const backup::ElementImage& item : delta.elements) {
    if (!item.siblings.empty()) positions.push_back(item.id);
  }
  out.add_in_parts({"RPUSH", std::string(kExportIndexPrefix).append(delta.key)}, positions);
}

}  // namespace capstan::tools
