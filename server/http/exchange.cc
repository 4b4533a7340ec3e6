#include "server/http/exchange.h"

#include <algorithm>

#include "formats/protocol/error_table.h"
#include "resp/writer.h"
#include "server/http/json_strings.h"

namespace capstan::http {
namespace {

void set_bytes(Json& object, const char* name, const char* encoding_name, std::string bytes) {
  const bool is_binary = !json::is_utf8(bytes);
  if (is_binary) object[encoding_name] = "base64";
  object[name] = is_binary ? base64_string(std::move(bytes)) : Json(std::move(bytes));
}

}  // namespace

void Exchange::add(const Words& command, const Words& level) {
  ++command_count;
  resp::Writer writer(commands, resp::Protocol::kResp2);
  writer.array(level.size() + command.size());
  for (const std::string& word : level) writer.bulk(word);
  for (const std::string& word : command) writer.bulk(word);
}

Exchange Exchange::answering(Response response) {
  return {.respond = [ready = std::move(response)](Json&) mutable { return std::move(ready); }};
}

Response ApiResult::response() && { return {status, ResponseBody::of_json(std::move(body))}; }

ApiResult api_error(int status, std::string_view code, std::string_view message, const Json& applied) {
  return {status, {{"code", code}, {"error", message}, {"applied", applied}}};
}

ApiResult api_error(const Json& reply) {
  std::string_view text = error_text(reply);
  if (classify_error(without_exec_abort(text)).is_unavailability()) text = without_exec_abort(text);
  const std::string_view code = text.substr(0, text.find(' '));
  const std::string_view message = text.substr(std::min(code.size() + 1, text.size()));
  const ErrorClass& error = classify_error(text);
  const int status = text.starts_with(kReadTooLarge) ? 413 : error.http_status;
  const Json applied =
      error.effect == ErrorClass::Effect::kUnknown ? Json() : Json(error.effect == ErrorClass::Effect::kApplied);
  const bool is_bad_request = status == 400 && error.reason != ErrorClass::Reason::kMissingScript;
  return api_error(status, is_bad_request ? "BAD_REQUEST" : status == 413 ? "TOO_LARGE" : code, message, applied);
}

void set_key(Json& object, std::string key) { set_bytes(object, "key", "key_encoding", std::move(key)); }

void set_value(Json& object, std::string value) { set_bytes(object, "value", "encoding", std::move(value)); }

}  // namespace capstan::http
