// An endpoint answers a request with an Exchange: RESP commands, and a function that turns their replies into the
// response. This file also converts replies, errors and bytes to JSON.
#pragma once

#include <absl/functional/any_invocable.h>

#include <nlohmann/json.hpp>
#include <span>

#include "resp/output_buffer.h"
#include "server/http/message.h"

namespace capstan::http {

using Json = nlohmann::json;
using Words = std::vector<std::string>;

struct Exchange {
  // `level`: a CONSISTENCY prefix, or nothing.
  void add(const Words& command, const Words& level = {});

  resp::OutputBuffer commands;
  size_t command_count = 0;
  // Gets an array with the reply of each command, and may move from it.
  absl::AnyInvocable<Response(Json& replies)> respond;
};

// Converts a complete RESP3 reply. Strings keep their bytes, which need not be UTF-8.
Json decode_reply(std::string_view bytes);
bool is_error(const Json& reply);

// A status with its JSON body: the response to a request, or the result of one operation of a batch.
struct ApiResult {  // NOLINT(bugprone-exception-escape): a null Json is constructed without throwing
  int status = 200;
  Json body;

  Response response() const;
};

// `applied` is null if that is unknown.
ApiResult api_error(int status, std::string_view code, std::string_view message, const Json& applied = false);
// Precondition: is_error(reply).
ApiResult api_error(const Json& reply);

// These store text as it is, and other bytes in base64 with the member "key_encoding" or "encoding".
void set_key(Json& object, std::string key);
void set_value(Json& object, std::string value);

}  // namespace capstan::http
