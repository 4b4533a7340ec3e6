// Writes the status line and the headers of a response.
#pragma once

#include "server/http/message.h"

namespace capstan::http {

// How the client finds the end of the body, and whether the connection stays open behind it.
struct Framing {
  bool is_http_1_0 = false;
  bool is_chunked = false;
  bool closes = false;
};

void append_head(std::string& out, const Response& response, Framing framing);

}  // namespace capstan::http
