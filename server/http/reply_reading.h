// Takes the parts of a complete, well-formed RESP reply off the front of its bytes.
#pragma once

#include <algorithm>
#include <string_view>
#include <utility>

#include "base/check.h"
#include "resp/reply.h"

namespace capstan::http {

// Also drops the line end behind them.
inline std::string_view take_bytes(std::string_view& rest, size_t size) {
  return std::exchange(rest, rest.substr(size + 2)).substr(0, size);
}

// Returns the line without the byte of its type.
inline std::string_view take_line(std::string_view& rest) { return take_bytes(rest, rest.find("\r\n")).substr(1); }

inline std::string_view without_format(std::string_view verbatim) {
  return verbatim.substr(std::min(verbatim.size(), std::string_view("txt:").size()));
}

// Takes a whole value, without looking at its elements.
inline resp::Reply take_value(std::string_view& rest) {
  resp::Reply value;
  CHECK(resp::ReplyParser().next(rest, value) == resp::ReplyParser::Outcome::kReply);
  rest.remove_prefix(value.bytes.size());
  return value;
}

}  // namespace capstan::http
