// Parses the JSON body of a request.
#pragma once

#include "server/http/message.h"
#include "server/http/reply_json.h"

namespace capstan::http {

// Returns an object. Throws a Refusal for any other body, for a repeated member, and beyond the limits on depth and
// elements.
Json parse_json_body(const Request& request);

}  // namespace capstan::http
