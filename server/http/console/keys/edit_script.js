// An edit as one script. The conditions of POST /command watch the whole key, so they keep failing while other clients
// write to other elements of it. A script compares and writes in one step, but not every user may run one.

// ARGV has lists, each preceded by its length: the expected result, the read, and then the writes.
const SCRIPT = `
local position = 1
local function take()
  local first = position + 1
  position = first + tonumber(ARGV[position])
  return unpack(ARGV, first, position - 1)
end
local kind, expected = take()
local found = redis.call(take())
if kind == 'number' then found, expected = tonumber(found), tonumber(expected) end
if type(found) == 'table' then found = table.concat(found, ',') end
if found ~= expected then return redis.error_reply('MISMATCH the value has changed') end
local results = {}
while ARGV[position] do results[#results + 1] = redis.call(take()) end
return results`;

export function scriptFor({ run, expect: [read, result] }) {
  const text = Array.isArray(result) ? result.join(",") : (result.$double ?? result);
  const expected = typeof result === "number" ? ["number", `${result}`] : ["string", text];
  return ["EVAL", SCRIPT, 1, read[1], ...[expected, read, ...run].flatMap((list) => [list.length, ...list])];
}
