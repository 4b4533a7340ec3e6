#include "formats/json/parser.h"

#include <absl/container/inlined_vector.h>

#include <algorithm>
#include <charconv>
#include <nlohmann/json.hpp>

#include "base/hash.h"
#include "base/number_text.h"
#include "formats/json/printer.h"
#include "quorum/model/record.h"

namespace capstan::json {
namespace {

void drop_repeated_names(Object& object) {
  const MemberIndex index(object);
  std::vector<char> repeated;
  for (size_t i = 1; i < object.size(); ++i) {
    const size_t first = index.find(object[i].name).value_or(i);
    if (first == i) continue;
    object[first].value = std::move(object[i].value);
    repeated.resize(object.size());
    repeated[i] = 1;
  }
  if (!repeated.empty()) std::erase_if(object, [&](const Member& member) { return repeated[&member - object.data()]; });
}

Error syntax_error_at(size_t position) { return invalid("ERR invalid JSON at byte " + std::to_string(position)); }

// Implements nlohmann-json's SAX interface.
class ValueBuilder {
 public:
  ValueBuilder(Size& total, unsigned depth) : total_(total), depth_(depth) {}

  bool null() { return add(Value()); }
  bool boolean(bool value) { return add(Value::of(value)); }
  bool number_integer(int64_t value) { return add(Value::of(value)); }
  bool number_unsigned(uint64_t value) {
    return value > INT64_MAX ? add(Value::of(value)) : number_integer(static_cast<int64_t>(value));
  }
  bool number_float(double value, const std::string& /*text*/) { return add(Value::of(value)); }
  bool string(std::string& value) { return add(Value::of(value)); }
  bool binary(nlohmann::json::binary_t& /*value*/) { return false; }  // JSON text has none
  bool start_array(size_t /*size*/) { return open(Value::of(Array())); }
  bool start_object(size_t /*size*/) { return open(Value::of(Object())); }
  bool key(std::string& name) {
    open_.back().as<Object>()->push_back({name, {}});
    return true;
  }
  bool end_array() { return close(); }
  bool end_object() {
    drop_repeated_names(*open_.back().as<Object>());
    return close();
  }
  bool parse_error(size_t position, const std::string& /*token*/, const nlohmann::json::exception& /*error*/) {
    return fail(syntax_error_at(position));
  }

  Result<Value> finish() { return error_ ? Result<Value>(*error_) : Result<Value>(std::move(root_)); }

 private:
  bool fail(Error error) {
    error_ = std::move(error);
    return false;
  }
  bool open(Value container) {
    open_.push_back(std::move(container));
    return depth_ + open_.size() <= kMaxDepth || fail(invalid(kTooDeep));
  }
  bool close() {
    Value container = std::move(open_.back());
    open_.pop_back();
    return add(std::move(container));
  }
  bool add(Value value) {
    if (open_.empty()) {
      root_ = std::move(value);
    } else if (Array* const array = open_.back().as<Array>()) {
      array->push_back(std::move(value));
    } else {
      open_.back().as<Object>()->back().value = std::move(value);
    }
    return total_.add({1, 0}) || fail(invalid(kTooLarge));
  }

  Size& total_;
  unsigned depth_;
  Array open_;
  Value root_;
  std::optional<Error> error_;
};

// Implements the same interface, and prints what it reads. It stops at an error or a repeated name.
class TextCopier {
 public:
  explicit TextCopier(unsigned depth) : depth_(depth) {}

  bool null() { return add(Value()); }
  bool boolean(bool value) { return add(Value::of(value)); }
  bool number_integer(int64_t value) { return add(Value::of(value)); }
  bool number_unsigned(uint64_t value) { return add(Value::of(value)); }
  bool number_float(double value, const std::string& /*text*/) { return add(Value::of(value)); }
  bool string(std::string& value) { return add(Value::of(value)); }
  bool binary(nlohmann::json::binary_t& /*value*/) { return false; }
  bool start_array(size_t /*size*/) { return open("["); }
  bool start_object(size_t /*size*/) { return open("{"); }
  bool key(std::string& name) {
    names_.back().push_back(hash64(name));
    printer_.member(name);
    return true;
  }
  bool end_array() { return close("]"); }
  bool end_object() { return close("}"); }
  bool parse_error(size_t /*position*/, const std::string& /*token*/, const nlohmann::json::exception& /*error*/) {
    return false;
  }

  bool copy(std::string_view text) {
    printer_.text().reserve(text.size());
    return !text.contains('\0') && nlohmann::json::sax_parse(text.begin(), text.end(), this);
  }
  NewValue finish() { return {std::move(printer_.text()), deepest_, values_}; }

 private:
  void begin_value() {
    ++values_;
    if (!names_.empty() && names_.back().empty()) printer_.element();
  }
  bool add(const Value& value) {
    begin_value();
    printer_.value(value);
    return !printer_.overflowed();
  }
  bool open(std::string_view bracket) {
    begin_value();
    printer_.open(bracket);
    names_.emplace_back();
    deepest_ = std::max(deepest_, static_cast<unsigned>(names_.size()));
    return depth_ + names_.size() <= kMaxDepth;
  }
  bool close(std::string_view bracket) {
    printer_.close(bracket);
    std::ranges::sort(names_.back());
    const bool repeats = std::ranges::adjacent_find(names_.back()) != names_.back().end();
    names_.pop_back();
    return !repeats && !printer_.overflowed();
  }

  unsigned depth_;
  unsigned deepest_ = 0;
  size_t values_ = 0;
  Printer printer_{kMaxValueBytes};
  absl::InlinedVector<absl::InlinedVector<uint64_t, 8>, 4> names_;  // hashed, for each open container
};

Value parse_stored(std::string_view text) {
  Size size;
  Result<Value> value = parse(text, size);
  if (!value) reject(value.error().message == kTooLarge ? kTooLarge : kDamagedText);
  return std::move(*value);
}

}  // namespace

Result<Value> parse(std::string_view text, Size& total, unsigned depth) {
  if (!total.add({0, text.size()})) return invalid(kTooLarge);
  // The library would take a zero byte for the end of the text.
  if (const size_t zero = text.find('\0'); zero != std::string_view::npos) return syntax_error_at(zero + 1);
  ValueBuilder builder(total, depth);
  if (const std::optional<int64_t> integer = parse_integer(text)) {
    builder.number_integer(*integer);
  } else {
    nlohmann::json::sax_parse(text.begin(), text.end(), &builder);
  }
  return builder.finish();
}

Result<std::string> canonical_text(std::string_view text, unsigned depth) {
  if (TextCopier copier(depth); copier.copy(text)) return copier.finish().text;
  Size size;
  const Result<Value> value = parse(text, size, depth);
  return value ? print(*value) : value.error();
}

NewValue NewValue::of(const Value& value) {
  Result<std::string> text = print(value);
  if (!text) reject(text.error().message);
  return {std::move(*text), depth_of(value), count_values(value)};
}

NewValue NewValue::read(std::string_view text, Size& total) {
  if (TextCopier copier(0); text.size() <= kMaxBytes && !parse_integer(text) && copier.copy(text)) {
    NewValue value = copier.finish();
    if (!total.add({value.values, text.size()})) reject(kTooLarge);
    return value;
  }
  const Result<Value> value = parse(text, total);
  if (!value) reject(value.error().message);
  return of(*value);
}

Value stored_scalar(std::string_view text) {
  if (text.size() >= 2 && text[0] == '"') return Value::of(unescaped(text.substr(1, text.size() - 2)));
  if (text == "true" || text == "false") return Value::of(text == "true");
  if (text == "null") return {};
  if (double real = 0; text.find('.') != std::string_view::npos &&
                       std::from_chars(text.data(), text.data() + text.size(), real).ec == std::errc())
    return Value::of(real);
  return parse_stored(text);
}

std::string unescaped(std::string_view text) {
  if (!text.contains('\\')) return std::string(text);
  return std::move(*parse_stored('"' + std::string(text) + '"').as<std::string>());
}

}  // namespace capstan::json
