// Converts RESP3 replies to JSON. A value that JSON cannot express becomes an object with one member whose name starts
// with a dollar sign (docs/reference/http.md, "Results"). A map with such a key is a "$map", so data never passes for a
// tag.
#pragma once

#include <nlohmann/json.hpp>
#include <string_view>

namespace capstan::http {

using Json = nlohmann::json;

inline constexpr char kBase64Tag[] = "$base64";

enum class ReplyForm : uint8_t {
  kInternal,  // strings keep their bytes, which need not be UTF-8, and integers have 64 bits
  kPortable,  // any JSON parser reads it without loss
};

// Precondition: the reply is complete. One that is nested too deeply becomes an error.
Json decode_reply(std::string_view bytes, ReplyForm form = ReplyForm::kInternal);
// `text` begins with the error's code.
Json error_reply(std::string_view text);
bool is_error(const Json& reply);
// Precondition: is_error(reply).
std::string_view error_text(const Json& reply);

// The length of value.dump(), without building that text.
size_t serialized_size(const Json& value);

}  // namespace capstan::http
