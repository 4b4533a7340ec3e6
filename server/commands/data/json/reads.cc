// Commands that read JSON documents. A JSONPath gets an array with one result per match, and a legacy path gets the
// result of its first match.
#include <algorithm>
#include <set>

#include "base/text.h"
#include "formats/json/comparison.h"
#include "formats/json/text.h"
#include "server/commands/data/json/debug.h"
#include "server/commands/data/json/stored_document.h"
#include "server/commands/data/json/value_reply.h"

namespace capstan::json {
namespace {

bool reply_null(Request& request) {
  request.reply().null();
  return true;
}

// --- text

void print_matches(Printer& printer, Document& document, const Matches& matches, bool is_legacy) {
  if (is_legacy) return print(document, *matches[0], printer);
  printer.open("[");
  for (Node* const match : matches) {
    printer.element();
    print(document, *match, printer);
  }
  printer.close("]");
}

bool reply_printed(Request& request, Printer& printer) {
  if (printer.overflowed()) return request.fail(kReplyTooLarge);
  request.reply().bulk(printer.text());
  return request.check_reply_size();
}

std::string_view* format_option(Format& format, std::string_view word) {
  if (same_word(word, "indent")) return &format.indent;
  if (same_word(word, "newline")) return &format.newline;
  return same_word(word, "space") ? &format.space : nullptr;
}

bool parse_get_arguments(Request& request, Format& format, Shape& shape, std::vector<Path>& paths) {
  const auto args = request.call.args;
  for (size_t i = 2; i < args.size(); ++i) {
    if (same_word(args[i], "noescape")) continue;  // it asks for unescaped UTF-8, which every reply has
    if (std::string_view* const option = format_option(format, args[i])) {
      if (++i == args.size()) return request.fail_arity();
      *option = args[i];
    } else if (const std::optional<Shape> named = shape_option(request, i, "STRING")) {
      shape = *named;
      ++i;
    } else if (!request.path_at(i, paths.emplace_back())) {
      return false;
    }
  }
  return !paths.empty() || request.path_at(args.size(), paths.emplace_back());
}

// Each path gets an array of its matches, also a legacy path.
bool reply_expanded(Request& request, StoredDocument& document, const std::vector<Path>& paths, Shape shape,
                    const Format& format) {
  request.reply().array(paths.size());
  for (const Path& path : paths) {
    const Matches matches = document.find(path);
    request.reply().array(matches.size());
    for (Node* const match : matches) reply_value(request, document.tree(), *match, shape, format);
    document.tree().free_nodes(0);
  }
  return true;
}

bool get_text(Request& request) {
  Format format;
  Shape shape = Shape::kText;
  std::vector<Path> paths;
  if (!parse_get_arguments(request, format, shape, paths)) return false;
  StoredDocument document(request, 1);
  if (!document.check_type()) return false;
  if (!document.exists()) return reply_null(request);
  if (shape != Shape::kText) return reply_expanded(request, document, paths, shape, format);
  const bool all_legacy = std::ranges::all_of(paths, &Path::is_legacy);
  Printer printer(kMaxReplyBytes, format);
  std::set<std::string_view> printed;
  const bool several = paths.size() > 1;
  if (several) printer.open("{");
  for (const Path& path : paths) {
    if (several && !printed.insert(path.text).second) continue;
    document.tree().free_nodes(0);
    const Matches matches = document.find(path);
    if (all_legacy && matches.empty()) return request.fail_missing(path);
    if (several) printer.member(path.text);
    print_matches(printer, document.tree(), matches, all_legacy);
  }
  if (several) printer.close("}");
  return reply_printed(request, printer);
}

bool get_from_key(Request& request, size_t key_index, const Path& path) {
  StoredDocument document(request, key_index);
  if (document.has_wrong_type()) return reply_null(request);
  const Matches matches = document.find(path);
  if (!document.exists() || (path.is_legacy && matches.empty())) return reply_null(request);
  Printer printer(kMaxReplyBytes);
  print_matches(printer, document.tree(), matches, path.is_legacy);
  return reply_printed(request, printer);
}

bool get_from_keys(Request& request) {
  const size_t path_index = request.call.args.size() - 1;
  Path path;
  if (!request.path_at(path_index, path)) return false;
  request.reply().array(path_index - 1);
  for (size_t i = 1; i < path_index; ++i) {
    request.budget.charge(path.text.size());
    if (!get_from_key(request, i, path)) return false;
  }
  return true;
}

// --- one result per match

constexpr std::optional<Type> kAnyType;

// A match of another type is null for a JSONPath, and an error for a legacy path.
bool reply_each(Target& target, std::optional<Type> type, Document::Visitor reply) {
  Request& request = target.request;
  const bool is_legacy = target.path.is_legacy;
  if (!target.document.exists()) return is_legacy ? reply_null(request) : request.fail(kMissingKey);
  if (is_legacy && target.matches.empty()) return request.fail_missing(target.path);
  if (!is_legacy) request.reply().array(target.matches.size());
  for (Node* const match : target.matches) {
    if (type == kAnyType || target.tree.type(*match) == type) {
      reply(*match);
    } else if (is_legacy) {
      std::string error = "WRONGTYPE wrong type of path value - expected ";
      return request.fail(
          error.append(type_name(*type)).append(" but found ").append(type_name(target.tree.type(*match))));
    } else {
      request.reply().null();
    }
    if (!request.check_reply_size()) return false;
    if (is_legacy) break;
  }
  return true;
}

bool lacks_legacy_match(const Target& target) { return target.path.is_legacy && target.matches.empty(); }

bool read_type(Request& request) {
  Target target(request);
  if (!request.at_most(3) || !target.open()) return false;
  if (request.is_resp3()) request.reply().array(1);
  if (!target.document.exists() || lacks_legacy_match(target)) return reply_null(request);
  return reply_each(target, kAnyType, [&](Node& node) { request.reply().bulk(type_name(target.tree.type(node))); });
}

bool read_length(Request& request, Type type) {
  Target target(request);
  if (!request.at_most(3) || !target.open()) return false;
  if (type == Type::kObject && lacks_legacy_match(target)) return reply_null(request);
  return reply_each(target, type, [&](Node& node) {
    const size_t length =
        type == Type::kString ? scalar_of(target.tree, node).as<std::string>()->size() : target.tree.child_count(node);
    request.reply().integer(static_cast<int64_t>(length));
  });
}

bool string_length(Request& request) { return read_length(request, Type::kString); }
bool array_length(Request& request) { return read_length(request, Type::kArray); }
bool object_length(Request& request) { return read_length(request, Type::kObject); }

bool object_keys(Request& request) {
  Target target(request);
  if (!request.at_most(3) || !target.open()) return false;
  if (lacks_legacy_match(target)) return reply_null(request);
  return reply_each(target, Type::kObject, [&](Node& node) {
    std::vector<std::string_view> names;
    target.tree.for_each_child(node, [&](Node& member) { names.push_back(member.key); });
    request.reply().array(names.size());
    for (const std::string_view name : names) request.reply().bulk(name);
  });
}

// `stop` is exclusive, and 0 stands for the end.
int64_t index_in(Document& document, Node& array, int64_t start, int64_t stop,
                 absl::FunctionRef<bool(Node&)> is_wanted) {
  const auto size = static_cast<int64_t>(document.child_count(array));
  const int64_t end = stop <= 0 ? size + stop : std::min(stop, size);
  int64_t index = std::max<int64_t>(0, start < 0 ? size + start : std::min(start, size - 1));
  bool is_found = false;
  // The ranges grow, so that an early match costs little.
  for (int64_t count = 16; index < end && !is_found; count *= 64) {
    document.for_each_in(array, {static_cast<size_t>(index), static_cast<size_t>(std::min(count, end - index))},
                         [&](Node& item) {
                           is_found = is_found || is_wanted(item);
                           index += !is_found;
                         });
  }
  return is_found ? index : -1;
}

bool array_index(Request& request) {
  Value wanted;
  int64_t start = 0, stop = 0;
  if (!request.at_most(6) || !request.value_at(3, wanted)) return false;
  Target target(request);
  if (!request.integer_at(4, start) || !request.integer_at(5, stop) || !target.open()) return false;
  if (!target.document.exists()) return request.fail_missing(target.path);
  TextDocument argument(NewValue::of(wanted).text, request.budget);
  const Type type = argument.tree().type(argument.value());
  // No item can be as deep as the limit.
  const std::string form =
      depth_of(wanted) < kMaxDepth ? normal_form(argument.tree(), argument.value(), Numbers::kByTypeAndValue) : "";
  const auto is_wanted = [&](Node& item) {
    return target.tree.type(item) == type && normal_form(target.tree, item, Numbers::kByTypeAndValue) == form;
  };
  return reply_each(target, Type::kArray,
                    [&](Node& node) { request.reply().integer(index_in(target.tree, node, start, stop, is_wanted)); });
}

bool read_as_resp(Request& request) {
  Target target(request);
  if (!request.at_most(3) || !target.open()) return false;
  if (!target.document.exists()) return reply_null(request);
  return reply_each(target, kAnyType, [&](Node& node) { reply_value(request, target.tree, node, Shape::kTagged); });
}

constexpr CommandSpec kCommands[] = {
    {.name = "json.arrindex",
     .arity = -4,
     .flags = kReadonly,
     .run = run_request<array_index>,
     .key_use = "RO ACCESS",
     .since = "8.0.0",
     .summary = "Finds a value in JSON arrays",
     .syntax = "<key:key> <path:string> <value:string> [<start:integer> [<stop:integer>]]"},
    {.name = "json.arrlen",
     .arity = -2,
     .flags = kReadonly,
     .run = run_request<array_length>,
     .key_use = "RO ACCESS",
     .since = "8.0.0",
     .summary = "The lengths of JSON arrays",
     .syntax = kKeyAndOptionalPath},
    {.name = "json.get",
     .arity = -2,
     .flags = kReadonly,
     .run = run_request<get_text>,
     .key_use = "RO ACCESS",
     .since = "8.0.0",
     .summary = "Parts of a document as JSON text",
     .syntax = "<key:key> [INDENT <indent:string>] [NEWLINE <newline:string>] [SPACE <space:string>] [NOESCAPE] "
               "[FORMAT <format:string>] [<path:string>…]"},
    {.name = "json.mget",
     .arity = -3,
     .flags = kReadonly,
     .keys = {1, -2, 1},
     .scope = Scope::kSplit,
     .run = run_request<get_from_keys>,
     .key_use = "RO ACCESS",
     .since = "8.0.0",
     .summary = "The same part of several documents as JSON text",
     .syntax = "<key:key>… <path:string>",
     .join = Join::kArray},
    {.name = "json.objkeys",
     .arity = -2,
     .flags = kReadonly,
     .run = run_request<object_keys>,
     .key_use = "RO ACCESS",
     .since = "8.0.0",
     .summary = "The member names of JSON objects",
     .syntax = kKeyAndOptionalPath},
    {.name = "json.objlen",
     .arity = -2,
     .flags = kReadonly,
     .run = run_request<object_length>,
     .key_use = "RO ACCESS",
     .since = "8.0.0",
     .summary = "Counts the members of JSON objects",
     .syntax = kKeyAndOptionalPath},
    {.name = "json.resp",
     .arity = -2,
     .flags = kReadonly,
     .run = run_request<read_as_resp>,
     .key_use = "RO ACCESS",
     .since = "8.0.0",
     .summary = "JSON values as nested replies",
     .syntax = kKeyAndOptionalPath},
    {.name = "json.strlen",
     .arity = -2,
     .flags = kReadonly,
     .run = run_request<string_length>,
     .key_use = "RO ACCESS",
     .since = "8.0.0",
     .summary = "The lengths of JSON strings in bytes",
     .syntax = kKeyAndOptionalPath},
    {.name = "json.type",
     .arity = -2,
     .flags = kReadonly,
     .run = run_request<read_type>,
     .key_use = "RO ACCESS",
     .since = "8.0.0",
     .summary = "The types of JSON values",
     .syntax = kKeyAndOptionalPath},
};

}  // namespace

bool debug_memory(Request& request) {
  Target target(request, 2);
  if (!request.at_most(4) || !target.open(3)) return false;
  if (!target.document.exists()) {
    request.reply().raw(target.path.is_legacy ? resp::kZero : resp::kEmptyArray);
    return true;
  }
  return reply_each(target, kAnyType,
                    [&](Node& node) { request.reply().integer(std::ssize(text_of(target.tree, node))); });
}

}  // namespace capstan::json

namespace capstan {

CommandFamily json_read_commands() { return {json::kCommands, json::kJsonDefaults}; }

}  // namespace capstan
