#include "server/tools/export/json_export.h"

#include "server/json/patch.h"
#include "server/json/text.h"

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
local PATH_ERRORS = {'out of range', 'static path', 'OUTOFBOUNDARIES', 'NONEXISTENT', 'non%-object', 'is not an '}

-- A command with its arguments.
function ops.patch(at, last)
  local reply = redis.pcall(unpack(ARGV, at, last))
  if type(reply) ~= 'table' or not reply.err then return end
  for _, text in ipairs(PATH_ERRORS) do
    if reply.err:find(text) then return end
  end
  error(reply)
end
)lua";

namespace {

using backup::Change;
using backup::ElementImage;

std::string member_path(std::string_view name) { return '$' + json::member_step(name); }

// `written` has the delta's elements that are no edits.
void export_members(const KeyDelta& delta, json::MemorySource& written, Operations& out) {
  std::vector<std::string> words;
  bool has_root = false;
  for (const ElementImage& element : delta.elements) {
    if (element.id == kJsonRootId) {
      const std::string_view value = element.siblings.empty() ? json::kObjectRoot : element.siblings[0].bytes;
      if (!value.starts_with('{')) return out.add({"JSON.SET", delta.key, "$", value});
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

void export_patch(std::string_view key, const json::Patch& patch, Operations& out) {
  if (patch.kind == json::Patch::Kind::kSet) return out.add({"patch", "JSON.SET", key, patch.path, patch.texts[0]});
  if (patch.kind == json::Patch::Kind::kDelete) {
    const bool is_top_level = patch.path == member_path(patch.element);
    return is_top_level ? out.add({"members", key, "0", patch.path, ""})
                        : out.add({"patch", "JSON.DEL", key, patch.path});
  }
  out.add({"patch", "JSON.ARRTRIM", key, patch.path, "0", std::to_string(patch.first - 1)});
  out.add_in_parts({"patch", "JSON.ARRAPPEND", key, patch.path},
                   std::vector<std::string_view>(patch.texts.begin(), patch.texts.end()));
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
      const auto written = last_writes.find(patch.element);
      if (written == last_writes.end() || written->second < &change) export_patch(delta.key, patch, out);
    });
  }
}

}  // namespace

void export_json(const KeyDelta& delta, Operations& out) try {
  json::MemorySource written;
  for (const ElementImage& element : delta.elements) {
    if (!element.siblings.empty() && (delta.replaces || !is_json_edit(element.id)))
      written.add({element.id, element.siblings[0].bytes, element.siblings[0].timestamp});
  }
  if (delta.replaces) return out.add({"JSON.SET", delta.key, "$", json::document_text(written)});
  export_members(delta, written, out);
  export_patches(delta, out);
} catch (const json::Rejection& rejection) {
  throw std::runtime_error("the key " + std::string(delta.key.substr(0, 100)) + ": " + rejection.message);
}

}  // namespace capstan::tools
