#include "server/http/exchange.h"

#include <absl/strings/escaping.h>

#include <algorithm>

#include "resp/writer.h"
#include "server/json/scanner.h"

namespace capstan::http {
namespace {

void set_bytes(Json& object, const char* name, const char* encoding_name, std::string bytes) {
  if (!json::is_utf8(bytes)) {
    bytes = absl::Base64Escape(bytes);
    object[encoding_name] = "base64";
  }
  object[name] = std::move(bytes);
}

constexpr std::pair<std::string_view, int> kErrorStatuses[] = {
    {"ERR", 400},    {"EXECABORT", 400}, {"NOAUTH", 401},    {"WRONGPASS", 401}, {"DENIED", 403},
    {"NOPERM", 403}, {"CONFLICT", 409},  {"WRONGTYPE", 409}, {"MISMATCH", 412},  {"UNCERTAIN", 504},
};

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

// An error message may quote bytes that are not UTF-8.
Response ApiResult::response() const {
  return {status, body.dump(-1, ' ', false, Json::error_handler_t::replace) + "\n"};
}

ApiResult api_error(int status, std::string_view code, std::string_view message, const Json& applied) {
  return {status, {{"code", code}, {"error", message}, {"applied", applied}}};
}

ApiResult api_error(const Json& reply) {
  constexpr std::string_view kAborted = "EXECABORT Transaction discarded because of: NOREPLICAS";
  std::string_view text = error_text(reply);
  if (text.starts_with(kAborted)) text.remove_prefix(kAborted.rfind(' ') + 1);
  const std::string_view code = text.substr(0, text.find(' '));
  const std::string_view message = text.substr(std::min(code.size() + 1, text.size()));
  // Proxies and clients retry a 503, so it is only for requests that had no effect.
  if (code == "NOREPLICAS" && message.find("acknowledged") != std::string_view::npos)
    return api_error(504, code, message, true);
  if (message.starts_with("the command was executed")) return api_error(413, "TOO_LARGE", message, true);
  int status = 503;
  for (const auto& [known, its_status] : kErrorStatuses) {
    if (code == known) status = its_status;
  }
  return api_error(status, status == 400 ? "BAD_REQUEST" : code, message, status == 504 ? Json() : Json(false));
}

void set_key(Json& object, std::string key) { set_bytes(object, "key", "key_encoding", std::move(key)); }

void set_value(Json& object, std::string value) { set_bytes(object, "value", "encoding", std::move(value)); }

}  // namespace capstan::http
