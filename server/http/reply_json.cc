#include "server/http/reply_json.h"

#include <absl/strings/numbers.h>

#include <algorithm>
#include <cmath>
#include <set>
#include <utility>

#include "base/check.h"
#include "resp/number.h"
#include "resp/reply.h"
#include "server/http/json_strings.h"

namespace capstan::http {
namespace {

constexpr char kErrorTag[] = "$error";
constexpr char kJsonTextTag[] = "$json";
constexpr char kBase64StringTag[] = "$bytes";
constexpr int kMaxReplyDepth = 64;
constexpr int64_t kMaxPortableInteger = (int64_t{1} << 53) - 1;

Json tagged(const char* tag, Json value) {
  Json object;
  object[tag] = std::move(value);
  return object;
}

Json decode_double(std::string_view text) {
  double number = 0;
  if (absl::SimpleAtod(std::string(text), &number) && std::isfinite(number)) return number;
  return tagged("$double", text == "-nan" ? "nan" : text);
}

std::string* find_tagged_string(Json& value, const char* tag) {
  const auto found = value.size() == 1 ? value.find(tag) : value.end();
  return found != value.end() ? found->get_ptr<std::string*>() : nullptr;
}

Json too_deep_error() {
  return error_reply("ERR the command was executed, but its reply has over " + std::to_string(kMaxReplyDepth) +
                     " levels");
}

// Also drops the line end behind them.
std::string_view take_bytes(std::string_view& rest, size_t size) {
  return std::exchange(rest, rest.substr(size + 2)).substr(0, size);
}

// Returns the line without the byte of its type.
std::string_view take_line(std::string_view& rest) { return take_bytes(rest, rest.find("\r\n")).substr(1); }

std::string_view without_format(std::string_view verbatim) {
  return verbatim.substr(std::min(verbatim.size(), std::string_view("txt:").size()));
}

// Takes a whole value, without looking at its elements.
resp::Reply take_value(std::string_view& rest) {
  resp::Reply value;
  CHECK(resp::ReplyParser().next(rest, value) == resp::ReplyParser::Outcome::kReply);
  rest.remove_prefix(value.bytes.size());
  return value;
}

size_t count_values(const Json& value) {
  size_t count = 1;
  if (value.is_primitive()) return count;
  for (const Json& child : value) count += count_values(child);
  return count;
}

bool has_plain_keys(const Json& pairs) {
  std::set<std::string_view> seen;
  for (const Json& pair : pairs) {
    const auto* const key = pair[0].get_ptr<const std::string*>();
    if (key == nullptr || key->starts_with('$') || !seen.insert(*key).second) return false;
  }
  return true;
}

class ReplyDecoder {
 public:
  explicit ReplyDecoder(std::string_view bytes) : rest_(bytes) {}

  bool too_deep() const { return too_deep_; }

  Json take(int depth) {
    too_deep_ |= depth > kMaxReplyDepth;
    if (too_deep_) return nullptr;
    const char type = rest_.at(0);
    const std::string_view line = take_line(rest_);
    if (type == '_') return nullptr;
    if (type == '#') return line == "t";
    if (type == '-') return error_reply(line);
    if (type == '+') return line;
    if (type == ',') return decode_double(line);
    const std::optional<int64_t> number = resp::parse_integer(line);
    if (type == ':' || type == '(') return number ? Json(*number) : tagged("$integer", line);
    if (number.value_or(-1) < 0) return nullptr;  // STRONG ID may repeat a reply that was written in RESP2
    return take_sized(type, static_cast<size_t>(*number), depth);
  }

 private:
  Json take_sized(char type, size_t size, int depth) {
    if (type == '$') return take_bytes(rest_, size);
    if (type == '!') return error_reply(take_bytes(rest_, size));
    if (type == '=') return without_format(take_bytes(rest_, size));
    if (type == '%') return take_map(size, depth);
    if (type != '|') return take_array(size, depth);
    take_map(size, depth);  // attributes
    return take(depth + 1);
  }

  Json take_array(size_t size, int depth) {
    Json array = Json::array();
    for (size_t i = 0; i < size; ++i) array.push_back(take(depth + 1));
    return array;
  }

  Json take_map(size_t size, int depth) {
    Json pairs = Json::array();
    for (size_t i = 0; i < size; ++i) pairs.push_back(take_array(2, depth));
    if (!has_plain_keys(pairs)) return tagged("$map", std::move(pairs));
    Json object = Json::object();
    for (Json& pair : pairs) object[pair[0].get<std::string>()] = std::move(pair[1]);
    return object;
  }

  std::string_view rest_;
  bool too_deep_ = false;
};

// Writes replies as JSON text, without a tree. It stops as soon as it has failed.
class ResultWriter {
 public:
  ResultWriter(std::string_view bytes, size_t max_bytes) : rest_(bytes), room_(max_bytes) {}

  bool too_deep() const { return too_deep_; }
  bool too_long() const { return too_long_; }

  Json take_result(int depth) {
    while (rest_.at(0) == '|') skip_pairs(static_cast<size_t>(resp::parse_integer(take_line(rest_)).value_or(0)));
    if (rest_[0] == '-' || rest_[0] == '!') return decode_reply(take_value(rest_).bytes);
    write_value(depth);
    std::string text = std::exchange(text_, {});
    return text == "null" ? Json() : json_text(std::move(text));
  }

  Json take_transaction() {
    if (!rest_.starts_with('*') || rest_.starts_with("*-")) return take_result(0);
    Json results = Json::array();
    for (int64_t left = resp::parse_integer(take_line(rest_)).value_or(0); left > 0 && !has_failed(); --left)
      results.push_back(take_result(1));
    return results;
  }

 private:
  struct Member {
    std::string_view name;
    std::string_view value;  // in RESP
  };

  bool has_failed() const { return too_deep_ || too_long_; }

  bool take_room(size_t bytes) {
    too_long_ |= bytes > room_;
    if (!too_long_) room_ -= bytes;
    return !too_long_;
  }

  void write(std::string_view text) {
    if (take_room(text.size())) text_ += text;
  }

  void write_tree(const Json& value) {
    too_long_ |= serialized_size(value) > room_;
    if (!too_long_) write(value.dump(-1, ' ', false, Json::error_handler_t::replace));
  }

  void write_value(int depth) {
    too_deep_ |= depth > kMaxReplyDepth;
    if (has_failed()) return;
    const char type = rest_.at(0);
    if (type == '-' || type == '!') return write_tree(decode_reply(take_value(rest_).bytes));
    const std::string_view line = take_line(rest_);
    if (type == '#') return write(line == "t" ? "true" : "false");
    if (type == '+') return write_string(line);
    if (type == ',') return write_tree(decode_double(line));
    const std::optional<int64_t> number = resp::parse_integer(line);
    if (type == ':' || type == '(') {
      const bool is_exact = number && *number >= -kMaxPortableInteger && *number <= kMaxPortableInteger;
      return is_exact ? write(std::to_string(*number)) : write_tree(tagged("$integer", line));
    }
    if (number.value_or(-1) < 0) return write("null");  // STRONG ID may repeat a reply that was written in RESP2
    write_sized(type, static_cast<size_t>(*number), depth);
  }

  void write_sized(char type, size_t size, int depth) {
    if (type == '$') return write_string(take_bytes(rest_, size));
    if (type == '=') return write_string(without_format(take_bytes(rest_, size)));
    if (type == '%') return write_map(size, depth);
    if (type != '|') return write_array(size, depth);
    skip_pairs(size);  // attributes
    write_value(depth + 1);
  }

  void skip_pairs(size_t pairs) {
    for (size_t i = 0; i < 2 * pairs; ++i) take_value(rest_);
  }

  void write_string(std::string_view bytes) {
    if (is_text(bytes)) {
      write("\"");
      if (take_room(escaped_size(bytes))) append_escaped(text_, bytes);
      return write("\"");
    }
    write(std::string("{\"") + kBase64Tag + "\":\"");
    if (take_room(base64_size(bytes))) append_base64(text_, bytes);
    write("\"}");
  }

  void write_array(size_t size, int depth) {
    write("[");
    for (size_t i = 0; i < size && !has_failed(); ++i) {
      if (i > 0) write(",");
      write_value(depth + 1);
    }
    write("]");
  }

  void write_map(size_t size, int depth) {
    if (const std::optional<std::vector<Member>> members = take_plain_members(size))
      return write_object(*members, depth);
    write(R"({"$map":[)");
    for (size_t i = 0; i < size && !has_failed(); ++i) {
      if (i > 0) write(",");
      write_array(2, depth);
    }
    write("]}");
  }

  // Returns them sorted by name. Takes nothing if the map cannot be an object.
  std::optional<std::vector<Member>> take_plain_members(size_t size) {
    std::vector<Member> members;
    members.reserve(size);
    std::string_view rest = rest_;
    while (members.size() < size) {
      const resp::Reply key = take_value(rest);
      const std::string_view name = key.type == '=' ? without_format(key.text) : key.text;
      const bool is_string = !key.is_null && (key.type == '$' || key.type == '+' || key.type == '=');
      if (!is_string || name.starts_with('$') || !is_text(name)) return std::nullopt;
      members.push_back({name, take_value(rest).bytes});
    }
    std::ranges::sort(members, {}, &Member::name);
    if (std::ranges::adjacent_find(members, {}, &Member::name) != members.end()) return std::nullopt;
    rest_ = rest;
    return members;
  }

  void write_object(const std::vector<Member>& members, int depth) {
    const std::string_view after_map = rest_;
    write("{");
    for (size_t i = 0; i < members.size() && !has_failed(); ++i) {
      if (i > 0) write(",");
      write_string(members[i].name);
      write(":");
      rest_ = members[i].value;
      write_value(depth + 1);
    }
    write("}");
    rest_ = after_map;
  }

  std::string_view rest_;
  size_t room_;
  std::string text_;
  bool too_deep_ = false;
  bool too_long_ = false;
};

}  // namespace

Json decode_reply(std::string_view bytes) {
  ReplyDecoder decoder(bytes);
  Json reply = decoder.take(0);
  if (decoder.too_deep()) return too_deep_error();
  return reply;
}

std::optional<Json> decode_result(std::string_view bytes, ReplyForm form, size_t max_bytes) {
  ResultWriter writer(bytes, max_bytes);
  Json result = form == ReplyForm::kTransaction ? writer.take_transaction() : writer.take_result(0);
  if (writer.too_deep()) return too_deep_error();
  if (writer.too_long()) return std::nullopt;
  return result;
}

// The result becomes a tree only as far as the expected value is one.
bool result_equals(const Json& result, const Json& expected) {
  if (!result.contains(kJsonTextTag)) return result == expected;
  using Event = Json::parse_event_t;
  struct TooManyValues {};
  size_t values_left = count_values(expected);
  const auto count = [&values_left](int, Event event, const Json&) {
    const bool begins_value = event == Event::value || event == Event::array_start || event == Event::object_start;
    if (begins_value && values_left-- == 0) throw TooManyValues();
    return true;
  };
  try {
    return Json::parse(result[kJsonTextTag].get_ref<const std::string&>(), count) == expected;
  } catch (const TooManyValues&) {
    return false;
  }
}

Json json_text(std::string text) { return tagged(kJsonTextTag, std::move(text)); }

Json base64_string(std::string bytes) { return tagged(kBase64StringTag, std::move(bytes)); }

std::string* find_json_text(Json& value) { return find_tagged_string(value, kJsonTextTag); }

std::string* find_base64_string(Json& value) { return find_tagged_string(value, kBase64StringTag); }

Json error_reply(std::string_view text) { return tagged(kErrorTag, text); }

bool is_error(const Json& reply) { return reply.contains(kErrorTag); }

std::string_view error_text(const Json& reply) { return reply.at(kErrorTag).get_ref<const std::string&>(); }

size_t serialized_size(const Json& value) {
  if (value.is_string()) return escaped_size(value.get_ref<const std::string&>()) + 2;
  if (value.contains(kJsonTextTag)) return value[kJsonTextTag].get_ref<const std::string&>().size();
  if (value.is_primitive() || value.empty()) return value.dump().size();
  size_t size = value.size() + 1;  // brackets and commas
  for (auto item = value.begin(); item != value.end(); ++item)
    size += serialized_size(*item) + (value.is_object() ? escaped_size(item.key()) + 3 : 0);
  return size;
}

}  // namespace capstan::http
