#include "server/http/exchange.h"

#include <absl/strings/escaping.h>

#include <algorithm>

#include "resp/number.h"
#include "resp/writer.h"

namespace capstan::http {
namespace {

constexpr char kErrorMember[] = "-";

Json take_reply(std::string_view& bytes) {
  const char type = bytes.at(0);
  const std::string_view line = bytes.substr(1, bytes.find('\r') - 1);
  bytes = bytes.substr(line.size() + 3);
  if (type == '_') return nullptr;
  if (type == '#') return line == "t";
  if (type == '-') return Json::object({{kErrorMember, line}});
  if (type == '+' || type == ',') return line;
  const int64_t number = resp::parse_integer(line).value();
  if (type == ':') return number;
  const auto size = static_cast<size_t>(number);
  if (type == '$' || type == '=') {
    const std::string_view text = std::exchange(bytes, bytes.substr(size + 2)).substr(0, size);
    return type == '=' ? text.substr(text.find(':') + 1) : text;
  }
  Json aggregate = type == '%' ? Json::object() : Json::array();
  for (size_t i = 0; i < size; ++i) {
    Json element = take_reply(bytes);
    if (type == '%') {
      aggregate[element.get<std::string>()] = take_reply(bytes);
    } else {
      aggregate.push_back(std::move(element));
    }
  }
  return aggregate;
}

bool is_utf8(const std::string& bytes) {
  if (std::all_of(bytes.begin(), bytes.end(), [](unsigned char byte) { return byte < 0x80; })) return true;
  try {
    return !Json(bytes).dump().empty();
  } catch (const Json::type_error&) {
    return false;
  }
}

void set_bytes(Json& object, const char* name, const char* encoding_name, std::string bytes) {
  if (!is_utf8(bytes)) {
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

Json decode_reply(std::string_view bytes) { return take_reply(bytes); }

bool is_error(const Json& reply) { return reply.contains(kErrorMember); }

// An error message may quote bytes that are not UTF-8.
Response ApiResult::response() const {
  return {status, body.dump(-1, ' ', false, Json::error_handler_t::replace) + "\n"};
}

ApiResult api_error(int status, std::string_view code, std::string_view message, const Json& applied) {
  return {status, {{"code", code}, {"error", message}, {"applied", applied}}};
}

ApiResult api_error(const Json& reply) {
  constexpr std::string_view kAborted = "EXECABORT Transaction discarded because of: NOREPLICAS";
  std::string_view text = reply.at(kErrorMember).get_ref<const std::string&>();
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
