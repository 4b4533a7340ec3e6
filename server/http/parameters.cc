#include "server/http/parameters.h"

#include <absl/strings/escaping.h>
#include <absl/time/time.h>

#include <algorithm>
#include <cmath>
#include <set>

#include "base/text.h"

namespace capstan::http {
namespace {

constexpr size_t kMaxJsonDepth = 8;
constexpr size_t kMaxJsonTokens = 20'000;
// The parser's error message repeats line breaks and tabs, with eight bytes for each.
constexpr ptrdiff_t kMaxJsonControlBytes = 500'000;

// curl -d sends the form type, whatever the body is. A body that looks like an envelope must then be a valid one, so
// that a typing error is not stored as the value.
bool has_envelope(const Request& request) {
  const std::string type = lower(request.header("content-type"));
  if (type.substr(0, type.find_first_of("; ")) == "application/json") return true;
  if (!type.empty() && !type.starts_with("application/x-www-form-urlencoded")) return false;
  const std::string_view body = request.body;
  if (body.starts_with(std::string_view("\xFF\xFE{\0", 4))) return true;  // UTF-16, as PowerShell writes it
  const size_t first = body.find_first_not_of(" \t\r\n\xEF\xBB\xBF");
  return first != std::string::npos && body[first] == '{' && body.contains("\"value\"");
}

}  // namespace

Json parse_json_object(std::string_view text) {
  std::array<std::set<std::string>, kMaxJsonDepth + 2> members;  // of the open objects, by depth
  size_t tokens = 0;
  const auto check = [&](int signed_depth, Json::parse_event_t event, const Json& parsed) {
    const auto depth = static_cast<size_t>(signed_depth);
    if (depth > kMaxJsonDepth) throw Refusal("the JSON body is nested too deeply");
    if (++tokens > kMaxJsonTokens) throw Refusal(413, "TOO_LARGE", "the JSON body has too many elements");
    if (event == Json::parse_event_t::object_start) members[depth + 1].clear();
    if (event == Json::parse_event_t::key && !members[depth].insert(parsed.get<std::string>()).second)
      throw Refusal(in_quotes(parsed.get<std::string>()) + " is given twice");
    return true;
  };
  // The parser would take a zero byte for the end.
  if (text.contains('\0')) throw Refusal("the JSON body has a zero byte; send it as UTF-8");
  if (std::ranges::count_if(text, [](char c) { return c == '\n' || c == '\r' || c == '\t'; }) > kMaxJsonControlBytes)
    throw Refusal(413, "TOO_LARGE", "the JSON body has too many line breaks and tabs");
  try {
    Json body = Json::parse(text, check);
    if (!body.is_object()) throw Refusal("the body must be a JSON object");
    return body;
  } catch (const Json::exception& error) {
    const std::string_view reason = error.what();
    throw Refusal("the body is not valid JSON:" + std::string(reason.substr(reason.find(']') + 1, 256)));
  }
}

std::string number_text(const Json& number) {
  if (number.is_number_integer()) return number.dump();
  const auto value = number.get<double>();
  // From 2^53 on, a double may be a rounded integer.
  if (std::abs(value) >= 0x1p53) throw Refusal("send the number " + number.dump() + " as a string, to keep its digits");
  return value == std::trunc(value) ? std::to_string(static_cast<int64_t>(value)) : number.dump();
}

void Parameters::add(const std::string& name, Json value) {
  if (!values_.emplace(name, std::move(value)).second) throw Refusal(in_quotes(name) + " is given twice");
}

void Parameters::add_query(std::string_view query) {
  while (!query.empty()) {
    const std::string_view pair = query.substr(0, query.find('&'));
    query.remove_prefix(std::min(pair.size() + 1, query.size()));
    if (pair.empty()) continue;
    const std::string_view name = pair.substr(0, pair.find('='));
    add(percent_decode(name, true), percent_decode(pair.substr(std::min(name.size() + 1, pair.size())), true));
  }
}

void Parameters::add_members(Json object) {
  if (!object.is_object()) throw Refusal("a JSON object is required");
  for (auto& [name, value] : object.get_ref<Json::object_t&>()) {
    // A null is an omitted member, except where that would drop a condition.
    if (value.is_null() && name == "if-version") throw Refusal("'if-version' is null; 'none' requires a missing key");
    if (value.is_null() && name == "if") throw Refusal("'if' is null; omit it for a request without conditions");
    if (!value.is_null()) add(name, std::move(value));
  }
}

void Parameters::add_value_body(const Request& request) {
  if (!has_envelope(request)) return add("value", request.body);
  Json envelope = parse_json_object(request.body);
  if (!envelope["value"].is_string()) {
    throw Refusal("'value' must be a string; to store the body itself, send Content-Type: application/octet-stream");
  }
  add_members(std::move(envelope));
}

Json Parameters::take_json(std::string_view name) {
  const auto found = values_.find(name);
  return found == values_.end() ? Json() : std::move(values_.extract(found).mapped());
}

std::optional<std::string> Parameters::take(std::string_view name) {
  const Json value = take_json(name);
  if (value.is_null()) return std::nullopt;
  if (value.is_number()) return number_text(value);
  if (!value.is_string()) throw Refusal(in_quotes(name) + " must be a string or a number");
  return value.get<std::string>();
}

std::optional<bool> Parameters::take_boolean(std::string_view name) {
  const Json value = take_json(name);
  if (value.is_null()) return std::nullopt;
  if (value.is_boolean()) return value.get<bool>();
  if (value != "true" && value != "false") throw Refusal(in_quotes(name) + " must be true or false");
  return value == "true";
}

std::optional<int64_t> Parameters::take_milliseconds(std::string_view name, std::string_view default_unit) {
  std::optional<std::string> text = take(name);
  if (!text) return std::nullopt;
  if (text->find_first_not_of("0123456789.") == std::string::npos) text->append(default_unit);
  absl::Duration time;
  if (!absl::ParseDuration(*text, &time) || time < absl::Milliseconds(1) || time > absl::Hours(24 * 365 * 100)) {
    throw Refusal(in_quotes(name) + " must be a duration from 1 ms to 100 years, such as 500ms, 30s or 2h");
  }
  return absl::ToInt64Milliseconds(time);
}

std::string Parameters::take_bytes(std::string_view name, std::string_view encoding_name) {
  Json value = take_json(name);
  if (!value.is_string()) throw Refusal(in_quotes(name) + (value.is_null() ? " is missing" : " must be a string"));
  auto& text = value.get_ref<std::string&>();
  const std::optional<std::string> encoding = take(encoding_name);
  if (!encoding) return std::move(text);
  if (*encoding != "base64") throw Refusal(in_quotes(encoding_name) + " can only be base64");
  std::string bytes;
  if (!absl::Base64Unescape(text, &bytes)) throw Refusal(in_quotes(name) + " is not valid base64");
  return bytes;
}

void Parameters::finish() const {
  if (!values_.empty()) throw Refusal("this request does not take " + in_quotes(values_.begin()->first));
}

}  // namespace capstan::http
