// Commands that read JSON documents. A JSONPath gets an array with one result per match, and a legacy path gets the
// result of its first match.
#include <algorithm>
#include <set>

#include "server/commands/data/json/families.h"
#include "server/commands/data/json/stored_document.h"
#include "server/json/printer.h"
#include "server/process/text.h"

namespace capstan::json {
namespace {

bool reply_null(Request& request) {
  request.reply().null();
  return true;
}

// --- text

void print_matches(Printer& printer, const Matches& matches, bool is_legacy) {
  if (is_legacy) return printer.value(*matches[0].value);
  printer.open("[");
  for (const Match& match : matches) {
    printer.element();
    printer.value(*match.value);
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

bool parse_get_arguments(Request& request, Format& format, std::vector<Path>& paths) {
  const auto args = request.call.args;
  for (size_t i = 2; i < args.size(); ++i) {
    if (same_word(args[i], "noescape")) continue;  // it asks for unescaped UTF-8, which every reply has
    if (std::string_view* const option = format_option(format, args[i])) {
      if (++i == args.size()) return request.fail_arity();
      *option = args[i];
    } else if (!request.path_at(i, paths.emplace_back())) {
      return false;
    }
  }
  return !paths.empty() || request.path_at(args.size(), paths.emplace_back());
}

bool get_text(Request& request) {
  Format format;
  std::vector<Path> paths;
  if (!parse_get_arguments(request, format, paths)) return false;
  Reach reach;
  bool all_legacy = true;
  for (const Path& path : paths) {
    reach.add(path, format.is_compact() ? Use::kPrint : Use::kWhole);
    all_legacy &= path.is_legacy;
  }
  StoredDocument document(request, 1);
  if (!document.load(std::move(reach))) return false;
  if (!document.exists()) return reply_null(request);
  Printer printer(kMaxReplyBytes, format);
  std::set<std::string_view> printed;
  const bool several = paths.size() > 1;
  if (several) printer.open("{");
  for (const Path& path : paths) {
    if (several && !printed.insert(path.text).second) continue;
    Matches matches;
    if (!document.find(path, matches)) return false;
    if (all_legacy && matches.empty()) return request.fail_missing(path);
    if (several) printer.member(path.text);
    print_matches(printer, matches, all_legacy);
  }
  if (several) printer.close("}");
  return reply_printed(request, printer);
}

bool get_from_key(Request& request, size_t key_index, const Path& path) {
  request.held = {};  // the previous document is freed
  StoredDocument document(request, key_index);
  if (document.has_wrong_type()) return reply_null(request);
  Matches matches;
  if (!document.load(Reach(path, Use::kPrint)) || !document.find(path, matches)) return false;
  if (!document.exists() || (path.is_legacy && matches.empty())) return reply_null(request);
  Printer printer(kMaxReplyBytes);
  print_matches(printer, matches, path.is_legacy);
  return reply_printed(request, printer);
}

bool get_from_keys(Request& request) {
  const size_t path_index = request.call.args.size() - 1;
  Path path;
  if (!request.path_at(path_index, path)) return false;
  request.reply().array(path_index - 1);
  for (size_t i = 1; i < path_index; ++i) {
    if (!request.spend(path.text.size()) || !get_from_key(request, i, path)) return false;
  }
  return true;
}

// --- one result per match

constexpr std::string_view kAnyType;

// A match of another type is null for a JSONPath, and an error for a legacy path.
bool reply_each(Target& target, std::string_view type, absl::FunctionRef<void(const Value&)> reply) {
  Request& request = target.request;
  const bool is_legacy = target.path.is_legacy;
  if (!target.document.exists()) return is_legacy ? reply_null(request) : request.fail(kMissingKey);
  if (is_legacy && target.matches.empty()) return request.fail_missing(target.path);
  if (!is_legacy) request.reply().array(target.matches.size());
  for (const Match& match : target.matches) {
    if (type == kAnyType || match.value->type_name() == type) {
      reply(*match.value);
    } else if (is_legacy) {
      std::string error = "WRONGTYPE wrong type of path value - expected ";
      return request.fail(error.append(type).append(" but found ").append(match.value->type_name()));
    } else {
      request.reply().null();
    }
    if (!request.spend(1) || !request.check_reply_size()) return false;
    if (is_legacy) break;
  }
  return true;
}

bool lacks_legacy_match(const Target& target) { return target.path.is_legacy && target.matches.empty(); }

bool read_type(Request& request) {
  Target target(request);
  if (!request.at_most(3) || !target.open(Use::kNoMembers)) return false;
  if (request.is_resp3()) request.reply().array(1);
  if (!target.document.exists() || lacks_legacy_match(target)) return reply_null(request);
  return reply_each(target, kAnyType, [&](const Value& value) { request.reply().bulk(value.type_name()); });
}

bool read_length(Request& request, std::string_view type) {
  Target target(request);
  if (!request.at_most(3) || !target.open(type == "object" ? Use::kNames : Use::kNoMembers)) return false;
  if (type == "object" && lacks_legacy_match(target)) return reply_null(request);
  return reply_each(target, type, [&](const Value& value) {
    const std::string* const text = value.as<std::string>();
    request.reply().integer(static_cast<int64_t>(text != nullptr ? text->size() : value.child_count()));
  });
}

bool string_length(Request& request) { return read_length(request, "string"); }
bool array_length(Request& request) { return read_length(request, "array"); }
bool object_length(Request& request) { return read_length(request, "object"); }

bool object_keys(Request& request) {
  Target target(request);
  if (!request.at_most(3) || !target.open(Use::kNames)) return false;
  if (lacks_legacy_match(target)) return reply_null(request);
  return reply_each(target, "object", [&](const Value& value) {
    request.reply().array(value.child_count());
    for (const Member& member : *value.as<Object>()) request.reply().bulk(member.name);
    request.budget.spend(value.child_count());
  });
}

// `stop` is exclusive, and 0 stands for the end.
int64_t index_in(const Array& array, const Value& wanted, int64_t start, int64_t stop, Budget& budget) {
  const int64_t size = std::ssize(array);
  const int64_t end = stop <= 0 ? size + stop : std::min(stop, size);
  for (int64_t i = std::max<int64_t>(0, start < 0 ? size + start : std::min(start, size - 1)); i < end; ++i) {
    if (equal(array[i], wanted, Numbers::kByTypeAndValue, budget)) return i;
  }
  return -1;
}

bool array_index(Request& request) {
  Value wanted;
  int64_t start = 0, stop = 0;
  if (!request.at_most(6) || !request.value_at(3, wanted)) return false;
  Target target(request);
  if (!request.integer_at(4, start) || !request.integer_at(5, stop) || !target.open(Use::kNoMembers)) return false;
  if (!target.document.exists()) return request.fail_missing(target.path);
  return reply_each(target, "array", [&](const Value& value) {
    request.reply().integer(index_in(*value.as<Array>(), wanted, start, stop, request.budget));
  });
}

void reply_as_resp(Request& request, const Value& value) {
  resp::Writer& reply = request.reply();
  request.budget.spend(4);
  if (value.is_null()) return reply.null();
  if (value.is<bool>()) return reply.simple(*value.as<bool>() ? "true" : "false");
  if (value.is<int64_t>()) return reply.integer(*value.as<int64_t>());
  if (const auto number = value.number()) return reply_double(reply, static_cast<double>(*number));
  if (value.is<std::string>()) return reply.bulk(*value.as<std::string>());
  const Object* const object = value.as<Object>();
  reply.array(1 + value.child_count() * (object != nullptr ? 2 : 1));
  reply.simple(object != nullptr ? "{" : "[");
  for (size_t i = 0; i < value.child_count(); ++i) {
    if (object != nullptr) reply.bulk((*object)[i].name);
    reply_as_resp(request, value.child(i));
  }
}

bool read_as_resp(Request& request) {
  Target target(request);
  if (!request.at_most(3) || !target.open(Use::kWhole)) return false;
  if (!target.document.exists()) return reply_null(request);
  return reply_each(target, kAnyType, [&](const Value& value) { reply_as_resp(request, value); });
}

constexpr CommandSpec kReads[] = {
    row<array_index>("json.arrindex", -4, kReadonly, "RO ACCESS", "Finds a value in JSON arrays",
                     "<key:key> <path:string> <value:string> [<start:integer> [<stop:integer>]]"),
    row<array_length>("json.arrlen", -2, kReadonly, "RO ACCESS", "The lengths of JSON arrays", kKeyAndOptionalPath),
    row<get_text>("json.get", -2, kReadonly, "RO ACCESS", "Parts of a document as JSON text",
                  "<key:key> [INDENT <indent:string>] [NEWLINE <newline:string>] [SPACE <space:string>] [NOESCAPE] "
                  "[<path:string>…]"),
    row<get_from_keys>("json.mget", -3, kReadonly, "RO ACCESS", "The same part of several documents as JSON text",
                       "<key:key>… <path:string>", {1, -2, 1}, Join::kArray),
    row<object_keys>("json.objkeys", -2, kReadonly, "RO ACCESS", "The member names of JSON objects",
                     kKeyAndOptionalPath),
    row<object_length>("json.objlen", -2, kReadonly, "RO ACCESS", "Counts the members of JSON objects",
                       kKeyAndOptionalPath),
    row<read_as_resp>("json.resp", -2, kReadonly, "RO ACCESS", "JSON values as nested replies", kKeyAndOptionalPath),
    row<string_length>("json.strlen", -2, kReadonly, "RO ACCESS", "The lengths of JSON strings in bytes",
                       kKeyAndOptionalPath),
    row<read_type>("json.type", -2, kReadonly, "RO ACCESS", "The types of JSON values", kKeyAndOptionalPath),
};

}  // namespace

bool debug_memory(Request& request) {
  Target target(request, 2);
  if (!request.at_most(4) || !target.open(Use::kPrint, 3)) return false;
  if (!target.document.exists()) {
    request.reply().raw(target.path.is_legacy ? resp::kZero : resp::kEmptyArray);
    return true;
  }
  return reply_each(target, kAnyType, [&](const Value& value) {
    Printer printer(SIZE_MAX);
    printer.value(value);
    request.budget.spend(printer.text().size() / 4);
    request.reply().integer(std::ssize(printer.text()));
  });
}

std::span<const CommandSpec> read_commands() { return kReads; }

}  // namespace capstan::json
