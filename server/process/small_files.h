// Small files in the data directory that are read and replaced whole.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "base/result.h"
#include "server/process/platform.h"

namespace capstan {

// Atomic, and durable when it returns.
Result<> replace_file(const std::string& directory, std::string_view name, const std::string& text,
                      lmdb_store::FileSystem& files = current_platform().files());
// The same for a file that must change to free disk space. It keeps a spare file, which it uses when the disk is full.
Result<> replace_file_even_if_full(const std::string& directory, std::string_view name, const std::string& text);
// Returns nullopt if the file does not exist. Reads at most 1 MiB.
Result<std::optional<std::string>> read_file(const std::string& directory, std::string_view name);

}  // namespace capstan
