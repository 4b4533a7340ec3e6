// Converts the CBOR that RedisJSON stores to JSON text: RFC 8949 with definite lengths, and the little-endian typed
// arrays of RFC 8746.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>

#include "formats/rdb/steps.h"

namespace capstan::rdb {

// The last step sets `text`. A float of any width becomes the double of the same value. The caller has to check the
// text for invalid UTF-8 and repeated names. Throws FormatError, also if the text exceeds `max_bytes`.
Steps cbor_to_json(std::string_view cbor, uint64_t max_bytes, std::string& text);

}  // namespace capstan::rdb
