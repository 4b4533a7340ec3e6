// Commands that set, merge, remove or clear JSON values of any type.
#include <list>
#include <map>

#include "server/commands/data/json/families.h"
#include "server/commands/data/json/stored_document.h"
#include "server/json/edits.h"
#include "server/process/text.h"

namespace capstan::json {
namespace {

// For a path without matches: creates the root or a member as null, and adds it to `matches`. It adds nothing if the
// member's parent is missing or no object.
bool create_match(Request& request, StoredDocument& document, const Path& path, Matches& matches) {
  if (path.is_root()) {
    matches.push_back({&document.root()});
    return true;
  }
  if (!document.exists()) return request.fail("ERR new objects must be created at the root");
  if (!path.is_static()) return request.fail("ERR wrong static path");
  const Selector& last = path.segments.back().selectors[0];
  if (last.kind == Selector::Kind::kIndex) return request.fail("ERR array index out of range");
  Matches parents;
  if (!request.take(select_parents(document.root(), path, request.budget), parents)) return false;
  if (Object* const object = parents.empty() ? nullptr : parents[0].value->as<Object>()) {
    object->push_back({last.name, {}});
    const uint32_t top = parents[0].depth == 0 ? static_cast<uint32_t>(object->size() - 1) : parents[0].top;
    matches.push_back({&object->back().value, parents[0].depth + 1, top});
  }
  return true;
}

// The last match takes the value itself instead of a copy.
bool overwrite(StoredDocument& document, Matches& matches, Value& value) {
  keep_outermost(matches);
  for (const Match& match : matches) {
    document.release(*match.value);
    if (!document.make_room(value, match.depth)) return false;
    document.mark(match);
    *match.value = &match == &matches.back() ? std::exchange(value, {}) : Value(value);
  }
  return true;
}

// --- JSON.SET and JSON.MSET

bool set_value(Request& request) {
  const auto args = request.call.args;
  const bool only_new = args.size() == 5 && same_word(args[4], "nx");
  const bool only_existing = args.size() == 5 && same_word(args[4], "xx");
  if (args.size() > 4 && !only_new && !only_existing) return request.fail("ERR syntax error");
  Value value;
  Target target(request);
  if (!request.value_at(3, value) || !target.open(Use::kOverwrite)) return false;
  Matches& matches = target.matches;
  if (matches.empty() ? only_existing : only_new) {
    matches.clear();
  } else if (matches.empty() && !create_match(request, target.document, target.path, matches)) {
    return false;
  }
  matches.empty() ? request.reply().null() : request.reply().ok();
  return overwrite(target.document, matches, value) && target.document.save("json.set");
}

// Applies the triples of one key in their order. `triples` has the positions of their first arguments.
bool prepare_triples(Request& request, StoredDocument& document, const std::vector<size_t>& triples) {
  std::vector<Path> paths(triples.size());
  Reach reach;
  bool replaced = false;
  for (size_t i = 0; i < triples.size(); ++i) {
    if (!request.path_at(triples[i] + 1, paths[i])) return false;
    replaced |= paths[i].is_root();
    if (!replaced) reach.add(paths[i], Use::kOverwrite);
  }
  if (!document.load(std::move(reach))) return false;
  for (size_t i = 0; i < triples.size(); ++i) {
    Value value;
    Matches matches;
    if (!request.value_at(triples[i] + 2, value) || !document.find(paths[i], matches)) return false;
    if (matches.empty() && !create_match(request, document, paths[i], matches)) return false;
    if (matches.empty()) return request.fail_missing(paths[i]);
    if (!overwrite(document, matches, value)) return false;
  }
  return document.prepare();
}

bool prepare_documents(Request& request, size_t first, std::list<StoredDocument>& documents) {
  const auto args = request.call.args;
  if ((args.size() - first) % 3 != 0) return request.fail_arity();
  std::map<std::string_view, std::vector<size_t>> by_key;
  for (size_t i = first; i < args.size(); i += 3) by_key[args[i]].push_back(i);
  for (size_t i = first; i < args.size(); i += 3) {
    const std::vector<size_t>& triples = by_key[args[i]];
    if (triples[0] == i && !prepare_triples(request, documents.emplace_back(request, i), triples)) return false;
  }
  request.reply().ok();
  return true;
}

bool set_values(Request& request) {
  std::list<StoredDocument> documents;
  if (!prepare_documents(request, 1, documents)) return false;
  for (StoredDocument& document : documents) document.write("json.mset");
  return true;
}

// --- JSON.MERGE

// A patch of the root reaches only the members that it names.
Reach reach_of_patch(const Path& path, const Value& patch) {
  if (!patch.is<Object>()) return {path, Use::kOverwrite};
  if (!path.is_root()) return {path, Use::kWhole};
  Reach reach(path, Use::kNoMembers);
  for (const Member& member : *patch.as<Object>())
    reach.members.push_back({member.name, member.value.is<Object>() ? Need::kValue : Need::kExistence});
  return reach;
}

bool merge_object(Request& request, StoredDocument& document, const Matches& matches, const Value& patch) {
  for (const size_t i : deepest_first(matches)) {
    const Match& match = matches[i];
    if (!document.make_room(patch, match.depth)) return false;
    if (match.depth == 0 && match.value->is<Object>()) {
      for (const Member& member : *patch.as<Object>()) document.mark_member(member.name);
    } else {
      document.mark(match);
    }
    merge_patch(*match.value, patch, request.budget);
  }
  return true;
}

bool merge_value(Request& request) {
  Value patch;
  Path path;
  Matches matches;
  StoredDocument document(request, 1);
  if (!request.value_at(3, patch) || !request.path_at(2, path)) return false;
  if (!document.load(reach_of_patch(path, patch)) || !document.find(path, matches)) return false;
  if (matches.empty() && !create_match(request, document, path, matches)) return false;
  matches.empty() ? request.reply().null() : request.reply().ok();
  const bool removes = patch.is_null();
  if (!(patch.is<Object>() ? merge_object(request, document, matches, patch) : overwrite(document, matches, patch)))
    return false;
  if (removes) erase_matches(document.root(), matches, Erase::kOnlyMembers);
  return document.save("json.merge");
}

// --- JSON.DEL and JSON.CLEAR

bool delete_values(Request& request) {
  Target target(request);
  if (!request.at_most(3) || !target.open(Use::kOverwrite)) return false;
  keep_outermost(target.matches);
  request.reply().integer(std::ssize(target.matches));
  if (target.path.is_root()) {
    Call& call = request.call;
    if (call.eval().keys().remove(call.key(1)))
      call.eval().notifier().notify(EventClass::kModule, "json.del", call.key(1));
    return true;
  }
  for (const Match& match : target.matches) target.document.mark(match);
  erase_matches(target.document.root(), target.matches, Erase::kAll);
  return target.document.save("json.del");
}

Value cleared(const Value& value) {
  if (value.is<Object>()) return Value::of(Object());
  return value.is<Array>() ? Value::of(Array()) : Value::of<int64_t>(0);
}

bool clear_values(Request& request) {
  Target target(request);
  if (!request.at_most(3) || !target.open(Use::kNames)) return false;
  if (!target.document.exists()) return request.fail(kMissingKey);
  keep_outermost(target.matches);
  int64_t count = 0;
  for (const Match& match : target.matches) {
    if (match.value->child_count() == 0 && match.value->number().value_or(0) == 0) continue;
    target.document.mark(match);
    *match.value = cleared(*match.value);
    ++count;
  }
  request.reply().integer(count);
  return target.document.save("json.clear");
}

constexpr CommandSpec kWrites[] = {
    row<clear_values>("json.clear", -2, kWrite, "RW ACCESS DELETE",
                      "Empties JSON arrays and objects, and sets numbers to 0", kKeyAndOptionalPath),
    row<delete_values>("json.del", -2, kWrite, "RW ACCESS DELETE", "Removes JSON values", kKeyAndOptionalPath),
    row<delete_values>("json.forget", -2, kWrite, "RW ACCESS DELETE", "Another name for JSON.DEL", kKeyAndOptionalPath),
    row<merge_value>("json.merge", 4, kWrite | kDenyOom, "RW ACCESS UPDATE", "Applies a merge patch to JSON values",
                     "<key:key> <path:string> <value:string>"),
    with_traits(kSetsPairs, row<set_values>("json.mset", -4, kWrite | kDenyOom, "RW ACCESS UPDATE",
                                            "Sets JSON values in several documents, all or none",
                                            "(<key:key> <path:string> <value:string>)…", {1, -1, 3})),
    row<set_value>("json.set", -4, kWrite | kDenyOom, "RW ACCESS UPDATE", "Sets a JSON document or values in it",
                   "<key:key> <path:string> <value:string> [NX|XX]"),
};

}  // namespace

bool debug_dry_run(Request& request) {
  std::list<StoredDocument> documents;
  return prepare_documents(request, 2, documents);
}

std::span<const CommandSpec> write_commands() { return kWrites; }

}  // namespace capstan::json
