// Decompresses gzip as a stream, in constant memory.
#pragma once

#include "formats/rdb/input.h"

namespace capstan::tools {

inline constexpr std::string_view kGzipMagic = "\x1f\x8b";

// Reads any number of gzip members, and the zeros that may pad them. The result throws rdb::FormatError if the data is
// damaged or truncated, and ends only after it has verified the last member's checksum.
rdb::Input::Source gzip_source(rdb::Input::Source compressed);

}  // namespace capstan::tools
