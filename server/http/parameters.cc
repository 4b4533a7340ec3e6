#include "server/http/parameters.h"

#include <absl/strings/escaping.h>
#include <absl/time/time.h>

#include <algorithm>
#include <cmath>

#include "base/text.h"
#include "server/http/json_body.h"

namespace capstan::http {
namespace {

// curl -d sends the form type, whatever the body is. A body that looks like an envelope must then be a valid one, so
// that a typing error is not stored as the value.
bool has_envelope(const Request& request) {
  constexpr std::string_view kFormType = "application/x-www-form-urlencoded";
  const std::string_view type = request.header("content-type");
  if (same_word(type.substr(0, type.find_first_of("; ")), "application/json")) return true;
  if (!type.empty() && !same_word(type.substr(0, kFormType.size()), kFormType)) return false;
  const std::string_view body = request.body;
  if (body.starts_with(std::string_view("\xFF\xFE{\0", 4))) return true;  // UTF-16, as PowerShell writes it
  const size_t first = body.find_first_not_of(" \t\r\n\xEF\xBB\xBF");
  return first != std::string::npos && body[first] == '{' && body.contains("\"value\"");
}

}  // namespace

std::string number_text(const Json& number) {
  if (number.is_number_integer()) return number.dump();
  const auto value = number.get<double>();
  // From 2^53 on, a double may be a rounded integer.
  if (std::abs(value) >= 0x1p53) throw Refusal("send the number " + number.dump() + " as a string, to keep its digits");
  return value == std::trunc(value) ? std::to_string(static_cast<int64_t>(value)) : number.dump();
}

void Parameters::add(const std::string& name, Json value) {
  if (!values_.emplace(name, std::move(value)).second) throw given_twice(name);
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
  auto& members = object.get_ref<Json::object_t&>();
  while (!members.empty()) {
    auto member = members.extract(members.begin());
    const std::string& name = member.key();
    const Json& value = member.mapped();
    // A null is an omitted member, except where that would drop a condition.
    if (value.is_null() && name == "if-version") throw Refusal("'if-version' is null; 'none' requires a missing key");
    if (value.is_null() && name == "if") throw Refusal("'if' is null; omit it for a request without conditions");
    if (value.is_null()) continue;
    if (const auto added = values_.insert(std::move(member)); !added.inserted) throw given_twice(added.node.key());
  }
}

void Parameters::add_value_body(const Request& request) {
  if (!has_envelope(request)) return add("value", request.body);
  Json envelope = parse_json_body(request);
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
  Json value = take_json(name);
  if (value.is_null()) return std::nullopt;
  if (value.is_number()) return number_text(value);
  if (!value.is_string()) throw Refusal(in_quotes(name) + " must be a string or a number");
  return std::move(value.get_ref<std::string&>());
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
