// Writes a directory of secrets completely or not at all.
#pragma once

#include <filesystem>
#include <map>
#include <string>

namespace capstan::tools::init {

using Files = std::map<std::filesystem::path, std::string>;  // contents by "file" or "folder/file"

// Only the owner can enter the result, and it is durable on return. Throws on failure, and if the path exists.
//
// With `original`, the result is a copy of that directory, in which `files` replace their namesakes. The copy keeps
// modes and symbolic links, and remains complete when the original is deleted.
void write_new_directory(std::filesystem::path path, const Files& files, const std::filesystem::path& original = {});

}  // namespace capstan::tools::init
