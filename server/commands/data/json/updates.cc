// Commands that change JSON numbers, booleans, strings and arrays in place. They change all matches of their type. A
// JSONPath gets an array with null for the other matches, and a legacy path gets the last result.
#include <algorithm>
#include <cmath>

#include "formats/json/numbers.h"
#include "formats/json/text.h"
#include "server/commands/data/json/request.h"
#include "server/commands/data/json/stored_document.h"
#include "server/commands/data/json/value_reply.h"

namespace capstan::json {
namespace {

struct Subject {
  bool (*accepts)(Type);
  std::string_view complaint;  // ends the error for a legacy path without such a match
};
constexpr Subject kNumbers{is_number, " or not a number"};
constexpr Subject kBooleans{[](Type type) { return type == Type::kBoolean; }, " or not a bool"};
constexpr Subject kStrings{[](Type type) { return type == Type::kString; }, " or not a string"};
constexpr Subject kArrays{[](Type type) { return type == Type::kArray; }, " or not an array"};

// Changes one match, and sets its result.
using Update = absl::FunctionRef<bool(Node& match, Value& result)>;

bool apply_update(Target& target, const Subject& subject, Update update, Value& outcome) {
  if (!target.document.exists()) return target.request.fail(kMissingKey);
  Array results(target.matches.size());
  size_t end = 0;  // behind the last accepted match
  for (const size_t i : deepest_first(target.matches)) {
    Node& match = *target.matches[i];
    if (!subject.accepts(target.tree.type(match))) continue;
    if (!update(match, results[i])) return false;
    end = std::max(end, i + 1);
  }
  if (target.path.is_legacy && end == 0) return target.request.fail_missing(target.path, subject.complaint);
  outcome = target.path.is_legacy ? std::move(results[end - 1]) : Value::of(std::move(results));
  return true;
}

void reply_outcome(resp::Writer& reply, const Value& outcome) {
  if (outcome.is_null()) return reply.null();
  if (outcome.is<int64_t>()) return reply.integer(*outcome.as<int64_t>());
  if (outcome.is<double>()) return reply_double(reply, *outcome.as<double>());
  if (outcome.is<std::string>()) return reply.bulk(*outcome.as<std::string>());
  reply.array(outcome.child_count());
  for (size_t i = 0; i < outcome.child_count(); ++i) reply_outcome(reply, outcome.child(i));
}

bool run_update(Target& target, const Subject& subject, std::string_view event, Update update) {
  Value outcome;
  if (!apply_update(target, subject, update, outcome)) return false;
  reply_outcome(target.request.reply(), outcome);
  return target.document.save(event);
}

bool set_to_text(Request& request, const Value& value, Value& out) {
  std::string text;
  if (!request.take(print(value), text)) return false;
  out = Value::of(std::move(text));
  return true;
}

// --- scalars

// Returns nullopt if the stored sum would differ: it saturates where `sum` has become a float, and may lose the sign
// of a zero.
std::optional<Number> stored_addend(const Value& before, const Value& addend, const Value& sum) {
  if (sum.is<int64_t>() && addend.is<int64_t>()) return Number::integer(*addend.as<int64_t>());
  if (before.is<int64_t>() && addend.is<int64_t>()) return std::nullopt;
  if (sum.number() == 0 && std::signbit(sum.number().value())) return std::nullopt;
  return Number::real(static_cast<double>(addend.number().value()));
}

bool update_numbers(Request& request, Arithmetic operation, std::string_view event) {
  Value operand, outcome;
  if (!request.value_at(3, operand)) return false;
  if (!operand.number()) return request.fail("ERR bad input number");
  Target target(request);
  if (!target.open()) return false;
  if (request.is_resp3()) target.path.is_legacy = false;  // both kinds of path get an array
  const auto update = [&](Node& match, Value& result) {
    const Value before = scalar_of(target.tree, match);
    if (!before.number()) return request.fail(kDamagedText);
    const std::optional<Value> number = calculate(operation, before, operand);
    if (!number) return request.fail("ERR result is not a number");
    const auto addend = operation == Arithmetic::kAdd ? stored_addend(before, operand, *number) : std::nullopt;
    result = *number;
    Editor& editor = target.editor();
    addend ? editor.increment(match, *addend, NewValue::of(result)) : editor.assign(match, NewValue::of(result));
    return true;
  };
  if (!apply_update(target, kNumbers, update, outcome)) return false;
  if (!request.is_resp3() && !set_to_text(request, outcome, outcome)) return false;
  reply_outcome(request.reply(), outcome);
  return target.document.save(event);
}

bool increment(Request& request) { return update_numbers(request, Arithmetic::kAdd, "json.numincrby"); }
bool multiply(Request& request) { return update_numbers(request, Arithmetic::kMultiply, "json.nummultby"); }
bool raise_to_power(Request& request) { return update_numbers(request, Arithmetic::kRaise, "json.numpowby"); }

bool toggle(Request& request) {
  Target target(request);
  if (!target.open()) return false;
  return run_update(target, kBooleans, "json.toggle", [&](Node& match, Value& result) {
    const bool flag = match.value.text != "true";
    target.editor().assign(match, NewValue::of(Value::of(flag)));
    result = target.path.is_legacy ? Value::of<std::string>(flag ? "true" : "false") : Value::of<int64_t>(flag);
    return true;
  });
}

bool string_append(Request& request) {
  const size_t words = request.call.args.size();
  Value suffix;
  if (!request.at_most(4) || !request.value_at(words - 1, suffix)) return false;
  if (!suffix.is<std::string>()) return request.fail("ERR the value to append is not a JSON string");
  Target target(request);
  if (!target.open(words == 4 ? 2 : words)) return false;
  return run_update(target, kStrings, "json.strappend", [&](Node& match, Value& result) {
    Value text = scalar_of(target.tree, match);
    result = Value::of<int64_t>(std::ssize(text.as<std::string>()->append(*suffix.as<std::string>())));
    target.editor().assign(match, NewValue::of(text));
    return true;
  });
}

// --- arrays

int64_t length_of(Target& target, Node& array) { return static_cast<int64_t>(target.tree.child_count(array)); }

// Inserts the arguments from `first` on. Without an index they go to the end.
bool insert_arguments(Request& request, size_t first, std::optional<int64_t> index, std::string_view event) {
  std::vector<NewValue> values;
  for (size_t i = first; i < request.call.args.size(); ++i) values.push_back(request.text_at(i));
  Target target(request);
  if (!target.open()) return false;
  return run_update(target, kArrays, event, [&](Node& match, Value& result) {
    const int64_t size = length_of(target, match), at = index.value_or(size);
    if (at < -size || at > size) return request.fail("ERR index out of bounds");
    target.editor().insert(match, static_cast<size_t>(at < 0 ? at + size : at), values);
    result = Value::of<int64_t>(size + std::ssize(values));
    return true;
  });
}

bool array_append(Request& request) { return insert_arguments(request, 3, std::nullopt, "json.arrappend"); }

bool array_insert(Request& request) {
  int64_t index = 0;
  return request.integer_at(3, index) && insert_arguments(request, 4, index, "json.arrinsert");
}

// Precondition: the array is not empty.
int64_t nearest_index(int64_t size, int64_t index) {
  return std::clamp<int64_t>(index < 0 ? index + size : index, 0, size - 1);
}

void reply_popped(Request& request, const Array& texts, Shape shape) {
  request.reply().array(texts.size());
  for (const Value& text : texts) {
    TextDocument popped(text.is_null() ? "null" : *text.as<std::string>(), request.budget);
    reply_value(request, popped.tree(), popped.value(), shape);
  }
}

bool array_pop(Request& request) {
  const std::optional<Shape> option = shape_option(request, 2, "STRINGS");
  const Shape shape = option.value_or(Shape::kText);
  const size_t path_index = option ? 4 : 2;
  int64_t index = -1;
  Target target(request);
  if (!request.at_most(path_index + 2) || !request.integer_at(path_index + 1, index) || !target.open(path_index))
    return false;
  if (shape != Shape::kText && target.path.is_legacy)
    return request.fail("ERR Legacy paths are supported only with FORMAT STRINGS");
  const auto pop = [&](Node& match, Value& result) {
    const int64_t size = length_of(target, match);
    if (size == 0) return true;
    Node item = target.tree.item(match, static_cast<size_t>(nearest_index(size, index)));
    result = Value::of(text_of(target.tree, item));
    target.editor().remove(item);
    return true;
  };
  Value outcome;
  if (!apply_update(target, kArrays, pop, outcome)) return false;
  shape == Shape::kText ? reply_outcome(request.reply(), outcome) : reply_popped(request, *outcome.as<Array>(), shape);
  return target.document.save("json.arrpop");
}

bool array_trim(Request& request) {
  int64_t start = 0, stop = 0;
  Target target(request);
  if (!request.integer_at(3, start) || !request.integer_at(4, stop) || !target.open()) return false;
  return run_update(target, kArrays, "json.arrtrim", [&](Node& match, Value& result) {
    const int64_t size = length_of(target, match);
    const int64_t end = size == 0 ? 0 : nearest_index(size, stop) + 1;
    const int64_t first = size == 0 ? 0 : std::min(end, start < 0 ? nearest_index(size, start) : start);
    target.editor().trim(match, static_cast<size_t>(first), static_cast<size_t>(end));
    result = Value::of(end - first);
    return true;
  });
}

constexpr uint32_t kGrows = kWrite | kDenyOom;

constexpr CommandSpec kCommands[] = {
    {.name = "json.arrappend",
     .arity = -4,
     .flags = kGrows,
     .run = run_request<array_append>,
     .key_use = "RW ACCESS INSERT",
     .since = "8.0.0",
     .summary = "Adds values to the end of JSON arrays",
     .syntax = "<key:key> <path:string> <value:string>…"},
    {.name = "json.arrinsert",
     .arity = -5,
     .flags = kGrows,
     .run = run_request<array_insert>,
     .key_use = "RW ACCESS INSERT",
     .since = "8.0.0",
     .summary = "Adds values to JSON arrays before an index",
     .syntax = "<key:key> <path:string> <index:integer> <value:string>…"},
    {.name = "json.arrpop",
     .arity = -2,
     .flags = kWrite,
     .run = run_request<array_pop>,
     .key_use = "RW ACCESS DELETE",
     .since = "8.0.0",
     .summary = "Takes one element out of JSON arrays",
     .syntax = "<key:key> [FORMAT <format:string>] [<path:string> [<index:integer>]]"},
    {.name = "json.arrtrim",
     .arity = 5,
     .flags = kWrite,
     .run = run_request<array_trim>,
     .key_use = "RW ACCESS DELETE",
     .since = "8.0.0",
     .summary = "Keeps only a range of JSON arrays",
     .syntax = "<key:key> <path:string> <start:integer> <stop:integer>"},
    {.name = "json.numincrby",
     .arity = 4,
     .flags = kGrows,
     .run = run_request<increment>,
     .key_use = "RW ACCESS UPDATE",
     .since = "8.0.0",
     .summary = "Adds to JSON numbers",
     .syntax = "<key:key> <path:string> <value:double>"},
    {.name = "json.nummultby",
     .arity = 4,
     .flags = kGrows,
     .run = run_request<multiply>,
     .key_use = "RW ACCESS UPDATE",
     .since = "8.0.0",
     .summary = "Multiplies JSON numbers",
     .syntax = "<key:key> <path:string> <value:double>"},
    {.name = "json.numpowby",
     .arity = 4,
     .flags = kGrows,
     .run = run_request<raise_to_power>,
     .key_use = "RW ACCESS UPDATE",
     .since = "8.0.0",
     .summary = "Raises JSON numbers to a power",
     .syntax = "<key:key> <path:string> <value:double>"},
    {.name = "json.strappend",
     .arity = -3,
     .flags = kGrows,
     .run = run_request<string_append>,
     .key_use = "RW ACCESS INSERT",
     .since = "8.0.0",
     .summary = "Appends to JSON strings",
     .syntax = "<key:key> [<path:string>] <value:string>"},
    {.name = "json.toggle",
     .arity = 3,
     .flags = kGrows,
     .run = run_request<toggle>,
     .key_use = "RW ACCESS UPDATE",
     .since = "8.0.0",
     .summary = "Negates JSON booleans",
     .syntax = "<key:key> <path:string>"},
};

}  // namespace

}  // namespace capstan::json

namespace capstan {

CommandFamily json_update_commands() { return {json::kCommands, json::kJsonDefaults}; }

}  // namespace capstan
