#include "server/http/reply_json.h"

#include <absl/strings/escaping.h>
#include <absl/strings/numbers.h>

#include <bit>
#include <cmath>
#include <set>
#include <utility>

#include "resp/number.h"
#include "server/json/scanner.h"

namespace capstan::http {
namespace {

constexpr char kErrorTag[] = "$error";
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

size_t quoted_size(std::string_view text) {
  size_t size = text.size() + 2;
  for (const char byte : text) {
    const bool has_short_escape = byte == '"' || byte == '\\' || (byte >= '\b' && byte <= '\r' && byte != '\v');
    size += has_short_escape ? 1 : static_cast<uint8_t>(byte) < ' ' ? 5 : 0;
  }
  return size;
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
  ReplyDecoder(std::string_view bytes, ReplyForm form) : rest_(bytes), portable_(form == ReplyForm::kPortable) {}

  bool too_deep() const { return too_deep_; }

  Json take(int depth) {
    too_deep_ |= depth > kMaxReplyDepth;
    if (too_deep_) return nullptr;
    const char type = rest_.at(0);
    const std::string_view line = take_bytes(rest_.find("\r\n")).substr(1);
    if (type == '_') return nullptr;
    if (type == '#') return line == "t";
    if (type == '-') return error_reply(line);
    if (type == '+') return text(line);
    if (type == ',') return decode_double(line);
    const std::optional<int64_t> number = resp::parse_integer(line);
    if (type == ':' || type == '(') return number && is_exact(*number) ? Json(*number) : tagged("$integer", line);
    if (number.value_or(-1) < 0) return nullptr;  // STRONG ID may repeat a reply that was written in RESP2
    return take_sized(type, static_cast<size_t>(*number), depth);
  }

 private:
  Json take_sized(char type, size_t size, int depth) {
    if (type == '$') return text(take_bytes(size));
    if (type == '!') return error_reply(take_bytes(size));
    if (type == '=') return text(take_bytes(size).substr(std::min(size, std::string_view("txt:").size())));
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

  // Also drops the line end behind them.
  std::string_view take_bytes(size_t size) { return std::exchange(rest_, rest_.substr(size + 2)).substr(0, size); }

  Json text(std::string_view bytes) const {
    return !portable_ || json::is_utf8(bytes) ? Json(bytes)
                                              : tagged(kBase64Tag, absl::Base64Escape(std::string(bytes)));
  }

  bool is_exact(int64_t number) const {
    return !portable_ || (number >= -kMaxPortableInteger && number <= kMaxPortableInteger);
  }

  std::string_view rest_;
  const bool portable_;
  bool too_deep_ = false;
};

}  // namespace

Json decode_reply(std::string_view bytes, ReplyForm form) {
  ReplyDecoder decoder(bytes, form);
  Json reply = decoder.take(0);
  if (!decoder.too_deep()) return reply;
  return error_reply("ERR the command was executed, but its reply has over " + std::to_string(kMaxReplyDepth) +
                     " levels");
}

Json error_reply(std::string_view text) { return tagged(kErrorTag, text); }

bool is_error(const Json& reply) { return reply.contains(kErrorTag); }

std::string_view error_text(const Json& reply) { return reply.at(kErrorTag).get_ref<const std::string&>(); }

size_t serialized_size(const Json& value) {
  if (value.is_string()) return quoted_size(value.get_ref<const std::string&>());
  if (value.is_primitive() || value.empty()) return value.dump().size();
  size_t size = value.size() + 1;  // brackets and commas
  for (auto item = value.begin(); item != value.end(); ++item)
    size += serialized_size(*item) + (value.is_object() ? quoted_size(item.key()) + 1 : 0);
  return size;
}

}  // namespace capstan::http
