// HTTP requests and responses as plain values.
#pragma once

#include <span>
#include <stdexcept>
#include <string>
#include <string_view>
#include <utility>

#include "server/http/response_body.h"

namespace capstan::http {

using HeaderView = std::pair<std::string_view, std::string_view>;

// The views are valid until the response is sent, and the body until an endpoint has taken it.
struct Request {
  // This many bytes can be read behind a body that is not empty, and the first is zero. simdjson reads whole blocks.
  static constexpr size_t kBodyPadding = 64;

  std::string_view method;  // empty: one that no endpoint takes
  std::string_view target;
  std::span<const HeaderView> headers;
  std::string_view body;

  // Both are still percent-encoded.
  std::string_view path() const { return target.substr(0, target.find('?')); }
  std::string_view query() const;
  // Returns an empty value if the header is missing.
  std::string_view header(std::string_view name) const;
  bool only_reads() const { return method == "GET" || method == "HEAD"; }
};

struct Header {
  const char* name = nullptr;
  std::string value;  // never text from a client
};

struct Response {
  int status = 200;
  ResponseBody body;
  const char* content_type = "application/json";
  Header header;                    // besides the usual ones
  bool is_complete = true;          // otherwise `body` is only the first part
  const char* challenge = nullptr;  // WWW-Authenticate
};

// Thrown for a request that is refused before any of its commands has run. It does not leave this folder.
struct Refusal : std::runtime_error {
  explicit Refusal(const std::string& message) : Refusal(400, "BAD_REQUEST", message) {}
  Refusal(int http_status, const char* error_code, const std::string& message, Header its_header = {})
      : std::runtime_error(message), status(http_status), code(error_code), header(std::move(its_header)) {}

  int status;
  const char* code;
  Header header;
};

// Throws a Refusal for a malformed escape.
std::string percent_decode(std::string_view text, bool plus_is_space);
// A client's text in quotes, shortened for an error message.
std::string in_quotes(std::string_view text);
// For a parameter, or a member of an object.
Refusal given_twice(std::string_view name);

}  // namespace capstan::http
