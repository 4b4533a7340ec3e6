// Converts RESP3 replies to JSON. A value that JSON cannot express becomes an object with one member whose name starts
// with a dollar sign (docs/reference/http.md, "Results"). A map with such a key is a "$map", so data never passes for a
// tag.
#pragma once

#include <nlohmann/json.hpp>
#include <optional>
#include <string_view>

namespace capstan::http {

using Json = nlohmann::json;

inline constexpr char kBase64Tag[] = "$base64";
inline constexpr char kIntegerTag[] = "$integer";

enum class ReplyForm : uint8_t {
  kInternal,     // as decode_reply() returns it
  kResult,       // json_text() that any JSON parser reads without loss, unless the reply is an error or null
  kTransaction,  // the same, but an array stays an array of such results
};

// Strings keep their bytes, which need not be UTF-8, and integers have 64 bits. A reply that is nested too deeply
// becomes an error. Precondition: the reply is complete.
Json decode_reply(std::string_view bytes);
// For the replies of arbitrary commands, whose trees could take thirty times their size. Returns nullopt if the text
// would exceed `max_bytes`. Precondition: the form is not kInternal.
std::optional<Json> decode_result(std::string_view bytes, ReplyForm form, size_t max_bytes);
// The same for a reply of any size. Each result keeps its RESP bytes until ResponseBody encodes it.
Json defer_result(std::string_view bytes, ReplyForm form);
// Compares a result of decode_result() with an ordinary value.
bool result_equals(const Json& result, const Json& expected);

// `text` begins with the error's code.
Json error_reply(std::string_view text);
bool is_error(const Json& reply);
// Precondition: is_error(reply).
std::string_view error_text(const Json& reply);

// These two values stand for finished JSON, and for a string in base64, until ResponseBody writes them.
Json json_text(std::string text);
Json base64_string(std::string bytes);
// These return nullptr for any other value.
std::string* find_json_text(Json& value);
std::string* find_base64_string(Json& value);
std::string* find_deferred_result(Json& value);

// For values with an error message, which may quote bytes that are not UTF-8.
std::string dump_with_replacements(const Json& value);

// The length of the value as JSON, without building that text. Precondition: it contains no base64_string().
size_t serialized_size(const Json& value);

}  // namespace capstan::http
