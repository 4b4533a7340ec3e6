#include "server/http/reply_json.h"

#include <absl/strings/numbers.h>

#include <algorithm>
#include <cmath>
#include <set>
#include <utility>

#include "formats/json/strings.h"
#include "resp/number.h"
#include "resp/reply.h"
#include "server/http/reply_reading.h"
#include "server/http/result_encoder.h"

namespace capstan::http {
namespace {

constexpr char kErrorTag[] = "$error";
constexpr char kJsonTextTag[] = "$json";
constexpr char kBase64StringTag[] = "$bytes";
constexpr char kDeferredTag[] = "$resp";
constexpr int kMaxReplyDepth = 64;

Json tagged(const char* tag, Json value) {
  Json object(Json::value_t::object);
  object.get_ref<Json::object_t&>().emplace(tag, std::move(value));
  return object;
}

// `Value` is Json or const Json.
template <typename Value>
Value* find_tagged(Value& value, std::string_view tag) {
  auto* const members =
      value.template get_ptr<std::conditional_t<std::is_const_v<Value>, const Json::object_t, Json::object_t>*>();
  if (members == nullptr || members->size() != 1 || members->begin()->first != tag) return nullptr;
  return &members->begin()->second;
}

Json decode_double(std::string_view text) {
  double number = 0;
  if (absl::SimpleAtod(std::string(text), &number) && std::isfinite(number)) return number;
  return tagged("$double", text == "-nan" ? "nan" : text);
}

std::string* find_tagged_string(Json& value, std::string_view tag) {
  Json* const found = find_tagged(value, tag);
  return found != nullptr ? found->get_ptr<std::string*>() : nullptr;
}

Json too_deep_error() {
  return error_reply("ERR the command was executed, but its reply has over " + std::to_string(kMaxReplyDepth) +
                     " levels");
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
    if (type == ':' || type == '(') return number ? Json(*number) : tagged(kIntegerTag, line);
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
    Json::array_t array;
    array.reserve(size);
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

// Takes one reply. `encode` gets its bytes, unless it is an error or null.
template <typename Encode>
Json take_result(std::string_view& rest, Encode encode) {
  const resp::Reply reply = take_value(rest);
  return reply.is_error() || reply.is_null ? decode_reply(reply.bytes) : encode(reply.bytes);
}

template <typename Encode>
Json results_of(std::string_view bytes, ReplyForm form, Encode encode) {
  if (form != ReplyForm::kTransaction || !bytes.starts_with('*') || bytes.starts_with("*-"))
    return take_result(bytes, encode);
  Json results = Json::array();
  for (int64_t left = resp::parse_integer(take_line(bytes)).value_or(0); left > 0; --left)
    results.push_back(take_result(bytes, encode));
  return results;
}

}  // namespace

Json decode_reply(std::string_view bytes) {
  ReplyDecoder decoder(bytes);
  Json reply = decoder.take(0);
  if (decoder.too_deep()) return too_deep_error();
  return reply;
}

std::optional<Json> decode_result(std::string_view bytes, ReplyForm form, size_t max_bytes) {
  size_t room = max_bytes;
  bool fits = true;
  Json result = results_of(bytes, form, [&](std::string_view reply) {
    std::string text;
    if (fits) ResultEncoder(reply).write(text, room);
    fits = fits && text.size() <= room;
    if (fits) room -= text.size();
    return json_text(std::move(text));
  });
  return fits ? std::optional(std::move(result)) : std::nullopt;
}

Json defer_result(std::string_view bytes, ReplyForm form) {
  return results_of(bytes, form, [](std::string_view reply) { return tagged(kDeferredTag, reply); });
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

std::string* find_deferred_result(Json& value) { return find_tagged_string(value, kDeferredTag); }

std::string dump_with_replacements(const Json& value) {
  return value.dump(-1, ' ', false, Json::error_handler_t::replace);
}

Json error_reply(std::string_view text) { return tagged(kErrorTag, text); }

bool is_error(const Json& reply) { return reply.contains(kErrorTag); }

std::string_view error_text(const Json& reply) { return reply.at(kErrorTag).get_ref<const std::string&>(); }

size_t serialized_size(const Json& value) {
  if (value.is_string()) return json::escaped_size(value.get_ref<const std::string&>()) + 2;
  if (const Json* const text = find_tagged(value, kJsonTextTag)) return text->get_ref<const std::string&>().size();
  if (value.is_primitive() || value.empty()) return value.dump().size();
  size_t size = value.size() + 1;  // brackets and commas
  for (auto item = value.begin(); item != value.end(); ++item)
    size += serialized_size(*item) + (value.is_object() ? json::escaped_size(item.key()) + 3 : 0);
  return size;
}

}  // namespace capstan::http
