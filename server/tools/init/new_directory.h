// Writes a directory of secrets completely or not at all.
#pragma once

#include <filesystem>
#include <map>
#include <string>

namespace capstan::tools::init {

using Files = std::map<std::filesystem::path, std::string>;  // contents by "file" or "folder/file"

// Only the owner can read the result, and it is durable on return. Throws on failure, and if the path exists.
void write_new_directory(std::filesystem::path path, const Files& files);

}  // namespace capstan::tools::init
