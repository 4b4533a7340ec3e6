#include "tools/backup/change_json.h"

#include <absl/strings/escaping.h>

#include <array>
#include <map>
#include <set>
#include <vector>

#include "formats/feed/database_marks.h"
#include "formats/streams/stream_layout.h"
#include "quorum/model/json_elements.h"
#include "resp/glob.h"
#include "resp/number.h"
#include "tools/backup/json_string.h"

namespace capstan::backup {
namespace {

// Starts an item of an array or object.
std::string& next_item(std::string& out) {
  if (!out.empty() && out.back() != '[' && out.back() != '{') out += ',';
  return out;
}

std::string& add_name(std::string& out, std::string_view name) {
  return next_item(out).append("\"").append(name).append("\":");
}

void add_text(std::string& out, std::string_view name, std::string_view bytes) {
  append_json_string(bytes, add_name(out, name));
}

void add_values(const ElementImage& element, std::string& out) {
  const auto append = [&](std::string_view value) {
    if (element.kind != ElementKind::kScore) return append_json_string(value, out);
    append_json_string(resp::format_double(std::bit_cast<double>(Decoder(value).u64())), out);
  };
  add_name(out, element.kind == ElementKind::kScore ? "score" : "value");
  append(element.siblings[0].bytes);
  if (element.siblings.size() == 1) return;
  add_name(out, "siblings") += '[';
  for (const ElementImage::Value& sibling : element.siblings) {
    next_item(out);
    append(sibling.bytes);
  }
  out += ']';
}

// A change with an entry also has the shared field names that the entry refers to.
void add_entry_fields(std::string_view entry, const std::map<uint64_t, std::string_view>& shared_names,
                      std::string& out) {
  Decoder values(entry);
  const uint8_t list = values.u8();
  const auto shared = shared_names.find(list);
  if (list != 0 && shared == shared_names.end()) return;
  Decoder names(list == 0 ? values.bytes() : shared->second);
  add_name(out, "fields") += '[';
  for (uint64_t left = names.varint(); left > 0 && names.ok(); --left) {
    append_json_string(names.bytes(), next_item(out));
    append_json_string(values.bytes(), next_item(out));
  }
  out += ']';
}

void add_elements(const std::vector<ElementImage>& elements, ElementKind kind, std::string& out) {
  std::map<uint64_t, std::string_view> shared_names;
  add_name(out, "elements") += '[';
  for (const ElementImage& element : elements) {
    if (kind == ElementKind::kEntry && stream_section(element.id) == StreamSection::kFieldNames &&
        !element.siblings.empty())
      shared_names[read_stream_number(element.id.substr(1))] = element.siblings[0].bytes;
  }
  for (const ElementImage& element : elements) {
    if (element.kind != kind) continue;
    if (kind == ElementKind::kEntry && stream_section(element.id) != StreamSection::kEntries) continue;
    if (kind == ElementKind::kJson && !has_json_text(element.id)) continue;
    next_item(out) += '{';
    if (kind == ElementKind::kJson && element.id == kJsonRootId) {
      add_name(out, "root") += "true";
    } else if (kind == ElementKind::kEntry) {
      add_text(out, "id", StreamIdText(read_stream_id(element.id)).view());
    } else if (kind == ElementKind::kPosition) {
      add_text(out, "position", absl::BytesToHexString({element.id.data(), element.id.size()}));
    } else {
      add_text(out, kind == ElementKind::kField ? "field" : "member", element.id);
    }
    if (element.siblings.empty()) {
      add_name(out, "removed") += "true";
    } else if (kind == ElementKind::kEntry) {
      add_entry_fields(element.siblings[0].bytes, shared_names, out);
    } else if (kind != ElementKind::kMember) {
      add_values(element, out);
    }
    if (element.expire_at_ms != kNeverExpires) add_name(out, "expires") += std::to_string(element.expire_at_ms);
    out += '}';
  }
  out += ']';
}

// In a conflict of types, clients see that of the newest version.
const ElementImage& visible_element(const std::vector<ElementImage>& elements) {
  const auto time = [](const ElementImage& each) { return each.siblings.empty() ? Hlc() : each.siblings[0].timestamp; };
  return *std::max_element(elements.begin(), elements.end(),
                           [&](const ElementImage& a, const ElementImage& b) { return time(a) < time(b); });
}

std::string_view operation_name(const Change& change) {
  if (change.type == Change::Type::kClear) return "flush";
  if (change.type == Change::Type::kSplice) return "splice";
  if (change.type == Change::Type::kReplace) return change.body.empty() ? "delete" : "replace";
  return change.body.empty() ? "expire" : "update";
}

// Puts the members of the key's note in place of the stored ones. `rest` has the changes that follow.
void apply_members_note(const Change& change, Decoder rest, std::vector<ElementImage>& elements) {
  for (Change note; note.decode(rest) && note.key == change.key && note.database == change.database;) {
    if (note.type != Change::Type::kJsonMembers) continue;
    std::vector<ElementImage> members;
    std::set<std::string_view> ids;
    Decoder body(note.body);
    for (ElementImage member; member.decode(body); ids.insert(member.id)) members.push_back(member);
    std::erase_if(elements,
                  [&](const ElementImage& each) { return each.kind == ElementKind::kJson && ids.contains(each.id); });
    elements.insert(elements.end(), members.begin(), members.end());
  }
}

void add_body(const Change& change, const Decoder& rest, std::string& out) {
  Decoder body(change.body);
  if (change.type == Change::Type::kSplice) {
    add_text(out, "type", "string");
    add_name(out, "offset") += std::to_string(body.varint());
    return add_text(out, "value", body.rest());
  }
  std::vector<ElementImage> elements;
  for (ElementImage element; element.decode(body);) elements.push_back(element);
  apply_members_note(change, rest, elements);
  if (elements.empty()) return;
  const ElementImage& visible = visible_element(elements);
  add_text(out, "type", kind_name(visible.kind));
  if (visible.kind == ElementKind::kBloom) return;
  if (visible.kind != ElementKind::kString) return add_elements(elements, visible.kind, out);
  if (!visible.siblings.empty()) add_values(visible, out);
}

void add_slots(SlotRange slots, std::string& out) {
  add_name(out, "slots") += "[" + std::to_string(slots.first) + "," + std::to_string(slots.end - 1) + "]";
}

// Returns the map that the transaction leaves. Its other changes have the new numbers, so a swap is listed first.
DatabaseMap add_swap(std::string_view changes, SlotRange slots, std::string& out) {
  DatabaseMap map;
  bool swaps = false;
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    map = database_map_in(change).value_or(map);
    swaps |= is_swap(change);
  }
  if (!swaps) return map;
  add_text(out += '{', "op", "swap");
  add_slots(slots, out);
  add_name(out, "stored_dbs") += "[" + map.list() + "]}";
  return map;
}

}  // namespace

std::string changes_as_json(std::string_view changes, SlotRange slots, const std::optional<std::string>& pattern) {
  std::string out;
  const DatabaseMap map = add_swap(changes, slots, out);
  require_notes(changes, Change::Type::kJsonMembers);
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    const bool has_key = change.type != Change::Type::kClear;
    if (change.is_note() || change.database >= kUserDatabases || !change.affects(slots)) continue;
    if (has_key && pattern && !resp::glob_match(*pattern, change.key)) continue;
    next_item(out) += '{';
    add_text(out, "op", operation_name(change));
    const Database selected = map.selected(change.database);
    add_name(out, "db") += std::to_string(selected);
    if (selected != change.database) add_name(out, "stored_db") += std::to_string(change.database);
    if (has_key) add_text(out, "key", change.key);
    if (!has_key) add_slots(slots, out);
    add_body(change, in, out);
    if (change.expire_at_ms != kNeverExpires) add_name(out, "expires") += std::to_string(change.expire_at_ms);
    out += '}';
  }
  if (!in.ok()) throw std::runtime_error("cannot read a change: use the capstan-admin of the server's version");
  return out;
}

}  // namespace capstan::backup
