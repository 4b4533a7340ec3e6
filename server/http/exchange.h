// An endpoint answers a request with an Exchange: RESP commands, and a function that turns their replies into the
// response. This file also converts errors and bytes to JSON.
#pragma once

#include <functional>
#include <set>
#include <span>

#include "base/ids.h"
#include "resp/output_buffer.h"
#include "server/http/message.h"
#include "server/http/reply_json.h"

namespace capstan::http {

using Words = std::vector<std::string>;

// See idempotency.h.
struct KeyClaim {
  std::string key;
  uint64_t digest = 0;
  int64_t timeout_ms = -1;
  std::set<ShardId> shards;
};

struct Exchange {
  // Without commands.
  static Exchange answering(Response response);
  // `level`: a CONSISTENCY prefix, or nothing.
  void add(const Words& command, const Words& level = {});

  resp::OutputBuffer commands;
  size_t command_count = 0;
  KeyClaim claim;  // in place of commands: each shard gives one reply, in their order
  Header header;   // for the response, if this is an endpoint's first exchange
  // Gets an array with the reply of each command, and may move from it.
  std::move_only_function<Response(Json& replies)> respond;
  // In place of `respond`, for a response with status 200 that can begin before the last reply. Gets the replies since
  // its last call, and returns the next part of the body.
  std::move_only_function<ResponseBody(Json& replies, bool is_last)> respond_in_parts;
  // In place of `respond`: returns the request's next exchange, or throws a Refusal.
  std::move_only_function<Exchange(const Json& replies)> proceed;
  ReplyForm form = ReplyForm::kInternal;
  size_t max_reply_bytes = SIZE_MAX;  // of all replies together; an error replaces each that does not fit
  // The indexes of the replies of commands that may write. These do not count towards max_reply_bytes.
  std::set<size_t> writes;
  bool may_block = false;
  bool waits_for_memory = false;  // it has no commands, and proceeds after a pause
  bool must_respond = false;      // even if the server closes the Connection
};

// A status with its JSON body: the response to a request, or the result of one operation of a batch.
struct ApiResult {  // NOLINT(bugprone-exception-escape): a null Json is constructed without throwing
  int status = 200;
  Json body;

  Response response() &&;
};

// Begins the error that replaces a reply of a GET request, if the node could not hold its copies.
inline constexpr std::string_view kReadTooLarge = "ERR response too large:";

// `applied` is null if that is unknown.
ApiResult api_error(int status, std::string_view code, std::string_view message, const Json& applied = false);
// Precondition: is_error(reply).
ApiResult api_error(const Json& reply);

// These store text as it is, and other bytes in base64 with the member "key_encoding" or "encoding".
void set_key(Json& object, std::string key);
void set_value(Json& object, std::string value);

}  // namespace capstan::http
