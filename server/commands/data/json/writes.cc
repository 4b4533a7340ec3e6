// Commands that set, merge, remove or clear JSON values of any type.
#include <list>
#include <map>

#include "base/text.h"
#include "formats/json/numbers.h"
#include "formats/json/text.h"
#include "server/commands/data/json/debug.h"
#include "server/commands/data/json/stored_document.h"

namespace capstan::json {
namespace {

// For a path without matches: adds the missing root or member to `matches`. It adds nothing if the
// member's parent is missing or no object.
bool create_match(Request& request, StoredDocument& document, const Path& path, Matches& matches) {
  if (path.is_root()) {
    matches.push_back(&document.tree().root());
    return true;
  }
  if (!document.exists()) return request.fail("ERR new objects must be created at the root");
  if (!path.is_static()) return request.fail("ERR wrong static path");
  const Selector& last = path.segments.back().selectors[0];
  if (last.kind == Selector::Kind::kIndex) return request.fail("ERR array index out of range");
  Document& tree = document.tree();
  const Matches parents = select_parents(tree, path);
  if (!parents.empty() && tree.type(*parents[0]) == Type::kObject)
    matches.push_back(&tree.keep(tree.member(*parents[0], last.name)));
  return true;
}

// The options behind the value.
struct ValueOptions {
  bool only_new = false;
  bool only_existing = false;
  const FloatType* float_type = nullptr;
};

bool parse_value_options(Request& request, ValueOptions& options) {
  const auto args = request.call.args;
  for (size_t i = 4; i < args.size(); ++i) {
    const bool is_format = same_word(args[i], "format");
    if (!is_format && !same_word(args[i], "fpha")) {
      if (options.only_new || options.only_existing) return request.fail("ERR syntax error");
      options.only_new = same_word(args[i], "nx");
      options.only_existing = same_word(args[i], "xx");
      if (!options.only_new && !options.only_existing) return request.fail("ERR syntax error");
    } else if (++i == args.size()) {
      return request.fail_arity();
    } else if (is_format) {
      // Both name JSON text.
      if (!same_word(args[i], "json") && !same_word(args[i], "string"))
        return request.fail("ERR wrong format: use JSON or STRING");
    } else {
      options.float_type =
          std::ranges::find_if(kFloatTypes, [&](const FloatType& type) { return same_word(args[i], type.name); });
      if (options.float_type == std::end(kFloatTypes)) return request.fail("ERR invalid FPHA type");
    }
  }
  return true;
}

// --- JSON.SET and JSON.MSET

bool set_value(Request& request) {
  ValueOptions options;
  if (!parse_value_options(request, options)) return false;
  Value rounded;
  if (options.float_type != nullptr) {
    if (!request.value_at(3, rounded)) return false;
    if (!round_arrays(rounded, *options.float_type)) return request.fail("ERR value out of range for the FPHA type");
  }
  const NewValue value = options.float_type != nullptr ? NewValue::of(rounded) : request.text_at(3);
  Target target(request);
  if (!target.open()) return false;
  Matches& matches = target.matches;
  if (matches.empty() ? options.only_existing : options.only_new) {
    matches.clear();
  } else if (matches.empty() && !create_match(request, target.document, target.path, matches)) {
    return false;
  }
  matches.empty() ? request.reply().null() : request.reply().ok();
  keep_outermost(target.tree, target.path, matches);
  for (Node* const match : matches) target.editor().assign(*match, value);
  return target.document.save("json.set");
}

// Applies the triples of one key in their order. `triples` has the positions of their first arguments.
bool prepare_triples(Request& request, StoredDocument& document, const std::vector<size_t>& triples) {
  if (!document.check_type()) return false;
  for (const size_t first : triples) {
    Path path;
    if (!request.path_at(first + 1, path)) return false;
    const NewValue value = request.text_at(first + 2);
    Matches matches = document.find(path);
    if (matches.empty() && !create_match(request, document, path, matches)) return false;
    if (matches.empty()) return request.fail_missing(path);
    keep_outermost(document.tree(), path, matches);
    for (Node* const match : matches) document.editor().assign(*match, value);
    document.tree().free_nodes(0);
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

bool merge_value(Request& request) {
  ValueOptions options;
  if (!parse_value_options(request, options)) return false;
  if (options.only_new || options.only_existing || options.float_type != nullptr) return request.fail_arity();
  Value patch;
  Target target(request);
  if (!request.value_at(3, patch) || !target.open()) return false;
  StoredDocument& document = target.document;
  Matches& matches = target.matches;
  if (matches.empty() && !create_match(request, document, target.path, matches)) return false;
  matches.empty() ? request.reply().null() : request.reply().ok();
  if (!document.exists()) document.editor().assign(target.tree.root(), {"null"});
  if (!patch.is<Object>()) keep_outermost(target.tree, target.path, matches);
  for (const size_t i : deepest_first(matches)) document.editor().merge(*matches[i], patch);
  return document.save("json.merge");
}

// --- JSON.DEL and JSON.CLEAR

bool delete_values(Request& request) {
  Target target(request);
  if (!request.at_most(3) || !target.open()) return false;
  keep_outermost(target.tree, target.path, target.matches);
  request.reply().integer(std::ssize(target.matches));
  if (target.path.is_root()) {
    Call& call = request.call;
    if (call.eval().keys().remove(call.key(1)))
      call.eval().notifier().notify(EventClass::kModule, "json.del", call.key(1));
    return true;
  }
  for (Node* const match : target.matches) target.document.editor().remove(*match);
  return target.document.save("json.del");
}

bool clear_values(Request& request) {
  Target target(request);
  if (!request.at_most(3) || !target.open()) return false;
  if (!target.document.exists()) return request.fail(kMissingKey);
  keep_outermost(target.tree, target.path, target.matches);
  int64_t count = 0;
  for (Node* const match : target.matches) {
    const Type type = target.tree.type(*match);
    if (is_number(type) ? scalar_of(target.tree, *match).number() == 0 : target.tree.child_count(*match) == 0) continue;
    target.document.editor().assign(*match, {is_number(type) ? "0" : type == Type::kArray ? "[]" : "{}"});
    ++count;
  }
  request.reply().integer(count);
  return target.document.save("json.clear");
}

constexpr CommandSpec kCommands[] = {
    {.name = "json.clear",
     .arity = -2,
     .flags = kWrite,
     .run = run_request<clear_values>,
     .key_use = "RW ACCESS DELETE",
     .since = "8.0.0",
     .summary = "Empties JSON arrays and objects, and sets numbers to 0",
     .syntax = kKeyAndOptionalPath},
    {.name = "json.del",
     .arity = -2,
     .flags = kWrite,
     .traits = kRemovesData,
     .run = run_request<delete_values>,
     .key_use = "RW ACCESS DELETE",
     .since = "8.0.0",
     .summary = "Removes JSON values",
     .syntax = kKeyAndOptionalPath},
    {.name = "json.forget",
     .arity = -2,
     .flags = kWrite,
     .traits = kRemovesData,
     .run = run_request<delete_values>,
     .key_use = "RW ACCESS DELETE",
     .since = "8.0.0",
     .summary = "Another name for JSON.DEL",
     .syntax = kKeyAndOptionalPath},
    {.name = "json.merge",
     .arity = -4,
     .flags = kWrite | kDenyOom,
     .run = run_request<merge_value>,
     .key_use = "RW ACCESS UPDATE",
     .since = "8.0.0",
     .summary = "Applies a merge patch to JSON values",
     .syntax = "<key:key> <path:string> <value:string> [FORMAT <format:string>]"},
    {.name = "json.mset",
     .arity = -4,
     .flags = kWrite | kDenyOom,
     .traits = kSetsPairs,
     .keys = {1, -1, 3},
     .run = run_request<set_values>,
     .key_use = "RW ACCESS UPDATE",
     .since = "8.0.0",
     .summary = "Sets JSON values in several documents, all or none",
     .syntax = "(<key:key> <path:string> <value:string>)…"},
    {.name = "json.set",
     .arity = -4,
     .flags = kWrite | kDenyOom,
     .run = run_request<set_value>,
     .key_use = "RW ACCESS UPDATE",
     .since = "8.0.0",
     .summary = "Sets a JSON document or values in it",
     .syntax = "<key:key> <path:string> <value:string> [NX|XX] [FPHA <type:string>] [FORMAT <format:string>]"},
};

}  // namespace

bool debug_dry_run(Request& request) {
  std::list<StoredDocument> documents;
  return prepare_documents(request, 2, documents);
}

}  // namespace capstan::json

namespace capstan {

CommandFamily json_write_commands() { return {json::kCommands, json::kJsonDefaults}; }

}  // namespace capstan
