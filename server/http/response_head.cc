#include "server/http/response_head.h"

#include <absl/time/time.h>

#include <boost/beast/http/status.hpp>
#include <ctime>

#include "base/number_text.h"

namespace capstan::http {
namespace {

// Formatting it takes longer than all other headers.
std::string_view current_date() {
  thread_local time_t formatted = -1;
  thread_local std::string text;
  if (const time_t now = time(nullptr); std::exchange(formatted, now) != now)
    text = absl::FormatTime("%a, %d %b %Y %H:%M:%S GMT", absl::FromTimeT(now), absl::UTCTimeZone());
  return text;
}

}  // namespace

void append_head(std::string& out, const Response& response, Framing framing) {
  namespace beast_http = boost::beast::http;
  const auto reason = beast_http::obsolete_reason(static_cast<beast_http::status>(response.status));
  capstan::append_integer(out += framing.is_http_1_0 ? "HTTP/1.0 " : "HTTP/1.1 ", response.status);
  out.append(" ").append(reason.data(), reason.size());
  out.append("\r\nContent-Type: ").append(response.content_type);
  if (response.is_complete)
    capstan::append_integer(out += "\r\nContent-Length: ", static_cast<int64_t>(response.body.size()));
  if (framing.is_chunked) out += "\r\nTransfer-Encoding: chunked";
  out +=
      "\r\nCache-Control: no-store"
      "\r\nX-Content-Type-Options: nosniff"
      "\r\nCross-Origin-Resource-Policy: same-origin"
      "\r\nDate: ";
  out += current_date();
  if (response.challenge != nullptr) out.append("\r\nWWW-Authenticate: ").append(response.challenge);
  if (response.header.name != nullptr)
    out.append("\r\n").append(response.header.name).append(": ").append(response.header.value);
  if (framing.closes) {
    out += "\r\nConnection: close";
  } else if (framing.is_http_1_0) {
    out += "\r\nConnection: keep-alive";
  }
  out += "\r\n\r\n";
}

}  // namespace capstan::http
