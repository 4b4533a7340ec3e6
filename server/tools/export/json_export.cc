#include "server/tools/export/json_export.h"

#include "server/json/elements.h"
#include "server/json/printer.h"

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
)lua";

namespace {

std::string member_path(std::string_view name) {
  std::string path = "$[\"";
  for (const char byte : name) {
    if (byte == '"' || byte == '\\') path += '\\';
    path += byte;
  }
  return path + "\"]";
}

std::string object_text(const std::vector<json::StoredMember>& members) {
  json::Printer printer(SIZE_MAX);
  printer.open("{");
  for (const json::StoredMember& member : members) {
    printer.member(member.name);
    printer.raw(member.text);
  }
  printer.close("}");
  return std::move(printer.text());
}

}  // namespace

void export_json(const KeyDelta& delta, Operations& out) {
  json::Elements written;
  std::vector<std::string> words;
  bool has_root = false;
  for (const backup::ElementImage& element : delta.elements) {
    const std::string_view value = element.siblings.empty() ? json::kObjectRoot : element.siblings[0].bytes;
    if (element.id == kJsonRootId) {
      if (!value.starts_with('{')) return out.add({"JSON.SET", delta.key, "$", value});
      has_root = true;
    } else if (!element.siblings.empty()) {
      written.emplace_back(element.id, value);
    } else if (has_json_text(element.id)) {
      words.insert(words.end(), {member_path(element.id), ""});
    }
  }
  const std::vector<json::StoredMember> members = json::ordered_members(written);
  if (delta.replaces) return out.add({"JSON.SET", delta.key, "$", object_text(members)});
  // A member with a new position moves to the end.
  for (const json::StoredMember& member : members) {
    if (member.position != UINT64_MAX) words.insert(words.end(), {member_path(member.name), ""});
  }
  for (const json::StoredMember& member : members)
    words.insert(words.end(), {member_path(member.name), std::string(member.text)});
  out.add({"members", delta.key, has_root ? "1" : "0"}, std::vector<std::string_view>(words.begin(), words.end()));
}

}  // namespace capstan::tools
