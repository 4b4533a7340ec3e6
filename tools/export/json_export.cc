#include "tools/export/json_export.h"

#include "formats/json/patch.h"
#include "formats/json/text.h"
#include "tools/export/export_position.h"

namespace capstan::tools {

const std::string_view kJsonScript = R"lua(
-- key, '1' if the root becomes an object; then paths, each with a value or with '' for a removal.
-- A root of another type hides members that were written concurrently.
function ops.members(at, last)
  local key = ARGV[at]
  local root = call('JSON.TYPE', key)
  if (type(root) == 'table' and root.ok or root) ~= 'object' then
    if root and ARGV[at + 1] ~= '1' then return end
    call('JSON.SET', key, '$', '{}')
  end
  for i = at + 2, last, 2 do
    if ARGV[i + 1] == '' then
      call('JSON.DEL', key, ARGV[i])
      -- Some versions of RedisJSON delete a document with its last member.
      if call('EXISTS', key) == 0 then call('JSON.SET', key, '$', '{}') end
    else
      call('JSON.SET', key, ARGV[i], ARGV[i + 1])
    end
  end
end

-- The feed may repeat a patch after later ones, which then follow again. So a path may be missing or have another type.
-- RedisJSON and valkey-json then answer these errors.
local PATH_ERRORS = {'out of range', 'out of bounds',
                     'static path', 'OUTOFBOUNDARIES', 'NONEXISTENT', 'non%-object', 'is not an '}

local function call_at_path(...)
  local reply = redis.pcall(...)
  if type(reply) ~= 'table' or not reply.err then return end
  for _, text in ipairs(PATH_ERRORS) do
    if reply.err:find(text) then return end
  end
  error(reply)
end

-- A document's index is a sorted set of the ids of its layout edits.
local function count_edits(edits, at)
  return call('ZLEXCOUNT', edits, '[' .. ARGV[at], '(' .. ARGV[at + 1])
end

-- key, value or '' for a removal, path. Then for each item on the way: '1' if it is an added one, the number of items
-- of the array's text before it, the ranges of the additions and of the removals before it, and the path after it.
function ops.patch(at, last)
  local key, value, path, edits = ARGV[at], ARGV[at + 1], ARGV[at + 2], INDEX .. ARGV[at]
  for i = at + 3, last, 7 do
    local is_added = ARGV[i] == '1'
    local id = ARGV[is_added and i + 3 or i + 5]
    local has_edit = call('ZSCORE', edits, id) ~= false
    local exists = has_edit == is_added
    local position = string.format('%d', ARGV[i + 1] + count_edits(edits, i + 2) - count_edits(edits, i + 4))
    if i + 6 == last and ARGV[last] == '' and exists == (value == '') then
      if has_edit then call('ZREM', edits, id) else call('ZADD', edits, '0', id) end
      if exists then return call_at_path('JSON.ARRPOP', key, path, position) end
      return call_at_path('JSON.ARRINSERT', key, path, position, value)
    end
    if not exists then return end
    path = path .. '[' .. position .. ']' .. ARGV[i + 6]
  end
  if value == '' then call_at_path('JSON.DEL', key, path) else call_at_path('JSON.SET', key, path, value) end
end
)lua";

namespace {

using backup::Change;
using backup::ElementImage;

// The feed has the whole document for other names, unless release 0.4 has written it.
std::string member_path(std::string_view name) {
  if (!json::is_portable_name(name))
    throw NeedsNewCopy("no path can name the JSON member \"" + std::string(name.substr(0, 100)) + '"');
  return '$' + json::member_step(name);
}

std::string document_index(std::string_view key) { return std::string(kExportIndexPrefix).append(key); }

void index_edits(std::string_view key, std::span<const std::string> ids, Operations& out) {
  std::vector<std::string_view> words;
  for (const std::string& id : ids) words.insert(words.end(), {"0", id});
  out.add_in_parts({"ZADD", document_index(key)}, words);
}

// The prefix is followed by a tag, or by a fingerprint and a tag.
void unindex_edits(std::string_view key, const std::string& prefix, Operations& out) {
  out.add({"ZREMRANGEBYLEX", document_index(key), '[' + prefix, '(' + prefix + "\xff\xff\xff\xff\xff"});
}

// `written` has the delta's elements that are no edits.
void export_members(const KeyDelta& delta, json::MemorySource& written, Operations& out) {
  std::vector<std::string> words;
  bool has_root = false;
  for (const ElementImage& element : delta.elements) {
    if (has_json_text(element.id) && element.id != kJsonRootId)
      unindex_edits(delta.key, json::address_of_element(element.id), out);
    if (element.id == kJsonRootId) {
      const std::string_view value = element.siblings.empty() ? json::kObjectRoot : element.siblings[0].bytes;
      if (!value.starts_with('{')) {
        out.add({"UNLINK", document_index(delta.key)});
        return out.add({"JSON.SET", delta.key, "$", json::document_text(written)});
      }
      has_root = true;
    } else if (has_json_text(element.id) &&
               (element.siblings.empty() || written.contains(json::order_id(element.id)))) {
      words.insert(words.end(), {member_path(element.id), ""});  // a member with a new position moves to the end
    }
  }
  json::Budget budget = json::Budget::unlimited();
  json::Document document(written, budget);
  document.for_each_child(document.root(), [&](json::Node& member) {
    words.insert(words.end(), {member_path(member.key), json::text_of(document, member)});
  });
  out.add({"members", delta.key, has_root ? "1" : "0"}, std::vector<std::string_view>(words.begin(), words.end()));
}

void add_item_words(const json::Patch::ItemStep& item, std::vector<std::string>& words) {
  const bool is_added = item.slot.size() > json::kSlotIndexBytes;
  const uint32_t in_text = item.in_text.clamp(json::index_in_slot(item.slot));
  const std::string added = json::ArrayLayout::added_prefix(item.array_address);
  const std::string removed = json::ArrayLayout::removed_prefix(item.array_address, item.fingerprint);
  words.insert(words.end(), {is_added ? "1" : "0", std::to_string(in_text - item.in_text.first), added,
                             added + (is_added ? item.slot : json::slot_at(in_text + 1)),
                             removed + json::slot_at(item.in_text.first), removed + json::slot_at(in_text), item.path});
}

void export_patch(std::string_view key, const json::Patch& patch, Operations& out) {
  unindex_edits(key, patch.prefix, out);
  index_edits(key, patch.layout_edits, out);
  if (patch.text.empty() && patch.prefix == json::address_of_element(json::element_of_edit(patch.prefix)))
    return out.add({"members", key, "0", patch.path, ""});
  std::vector<std::string> words;
  for (const json::Patch::ItemStep& item : patch.items) add_item_words(item, words);
  out.add({"patch", key, patch.text, patch.path}, std::vector<std::string_view>(words.begin(), words.end()));
}

// Leaves out the patches of a member that was written again later.
void export_patches(const KeyDelta& delta, Operations& out) {
  std::map<std::string_view, const Change*> last_writes;
  for (const Change& change : delta.history) {
    if (!change.has_elements()) continue;
    for_each_encoded<ElementImage>(change.body, [&](const ElementImage& element) {
      if (has_json_text(element.id)) last_writes[element.id] = &change;
    });
  }
  for (const Change& change : delta.history) {
    if (change.type != Change::Type::kJsonPatches) continue;
    for_each_encoded<json::Patch>(change.body, [&](const json::Patch& patch) {
      const std::string_view member = json::element_of_edit(patch.prefix);
      if (member != kJsonRootId) member_path(member);
      const auto written = last_writes.find(member);
      if (written == last_writes.end() || written->second < &change) export_patch(delta.key, patch, out);
    });
  }
}

}  // namespace

void index_document(const KeyDelta& delta, Operations& out) {
  std::vector<std::string> ids;
  for (const ElementImage& element : delta.elements) {
    if (!element.siblings.empty() && is_json_edit(element.id) && json::is_layout_edit(element.id))
      ids.emplace_back(element.id);
  }
  index_edits(delta.key, ids, out);
}

void export_json(const KeyDelta& delta, Operations& out) try {
  json::MemorySource written;
  for (const ElementImage& element : delta.elements) {
    if (!element.siblings.empty() && (delta.replaces || !is_json_edit(element.id)))
      written.add({element.id, element.siblings[0].bytes, element.siblings[0].timestamp});
  }
  if (delta.replaces) {
    index_document(delta, out);
    return out.add({"JSON.SET", delta.key, "$", json::document_text(written)});
  }
  export_members(delta, written, out);
  export_patches(delta, out);
} catch (const json::Rejection& rejection) {
  throw std::runtime_error("the key " + std::string(delta.key.substr(0, 100)) + ": " + rejection.message);
}

}  // namespace capstan::tools
