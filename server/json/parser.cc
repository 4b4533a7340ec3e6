#include "server/json/parser.h"

#include <cstring>
#include <nlohmann/json.hpp>

#include "base/number_text.h"
#include "server/json/scanner.h"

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

// --- the quick check

// Skips ASCII that needs no escape, mostly eight bytes at a time.
void skip_plain_bytes(Scanner& in) {
  constexpr uint64_t kOnes = 0x0101010101010101;
  for (uint64_t word = 0; in.rest.size() >= sizeof word; in.rest.remove_prefix(sizeof word)) {
    std::memcpy(&word, in.rest.data(), sizeof word);
    const uint64_t borrows = (word - kOnes * ' ') | ((word ^ kOnes * '"') - kOnes) | ((word ^ kOnes * '\\') - kOnes);
    if (((word | borrows) & kOnes * 0x80) != 0) break;
  }
  in.take_while([](char c) { return (c & 0x80) == 0 && !needs_escape(c); });
}

bool skip_string(Scanner& in) {
  if (!in.take('"')) return false;
  for (skip_plain_bytes(in); !in.take('"'); skip_plain_bytes(in)) {
    if (in.take('\\') && std::string_view("\"\\bfnrt").find(in.peek()) == std::string_view::npos) return false;
    if (in.take_code_point().value_or(0) < ' ') return false;
  }
  return true;
}

// The lengths keep the number within the range of a double.
bool skip_number(Scanner& in) {
  const auto digits = [&](size_t most) {
    const size_t count = in.take_while([](char c) { return is_digit(c); }).size();
    return count > 0 && count <= most;
  };
  in.take('-');
  if (!(in.take('0') || digits(20)) || (in.take('.') && !digits(30))) return false;
  if (!in.take('e')) return true;
  in.take('-');
  return digits(2);
}

bool skip_scalar(Scanner& in) {
  if (in.peek() == '"') return skip_string(in);
  if (in.peek() == '-' || is_digit(in.peek())) return skip_number(in);
  return in.take("true") || in.take("false") || in.take("null");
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

[[gnu::flatten]] bool is_compact(std::string_view text, unsigned depth) {
  Scanner in{text};
  char closers[kMaxDepth];
  size_t open = 0;
  while (true) {
    if (open > 0 && closers[open - 1] == '}' && !(skip_string(in) && in.take(':'))) return false;
    if (const bool is_object = in.take('{'); is_object || in.take('[')) {
      if (depth + open >= kMaxDepth) return false;
      closers[open++] = is_object ? '}' : ']';
      if (in.peek() != closers[open - 1]) continue;
    } else if (!skip_scalar(in)) {
      return false;
    }
    while (open > 0 && in.take(closers[open - 1])) --open;
    if (open == 0) return in.at_end();
    if (!in.take(',')) return false;
  }
}

}  // namespace capstan::json
