// The named inputs of a request, from its query string and from the members of a JSON object. An endpoint takes those
// that it knows, and finish() refuses the rest. Every function here throws a Refusal for bad input.
#pragma once

#include <optional>

#include "server/http/exchange.h"

namespace capstan::http {

// The shortest text of a JSON number, so 60.0 is "60". Throws a Refusal if parsing may have rounded an integer.
std::string number_text(const Json& number);

class Parameters {
 public:
  void add(const std::string& name, Json value);
  void add_query(std::string_view query);
  void add_members(Json object);
  // A JSON envelope gives its members; any other body is the parameter "value".
  void add_value_body(const Request& request);

  // Returns null if the parameter is missing.
  Json take_json(std::string_view name);
  // Takes a string or a number.
  std::optional<std::string> take(std::string_view name);
  std::optional<bool> take_boolean(std::string_view name);
  // Takes "250ms", "1.5s" and the like, or a number of `default_unit`s.
  std::optional<int64_t> take_milliseconds(std::string_view name, std::string_view default_unit);
  // Both are required, and may be in base64.
  std::string take_key() { return take_bytes("key", "key_encoding"); }
  std::string take_value() { return take_bytes("value", "encoding"); }
  void finish() const;

 private:
  std::string take_bytes(std::string_view name, std::string_view encoding_name);

  Json::object_t values_;
};

}  // namespace capstan::http
