// Writes a directory of secrets, or some of its files, completely or not at all.
#pragma once

#include <filesystem>
#include <functional>
#include <map>
#include <string>

namespace capstan::tools::init {

using Files = std::map<std::filesystem::path, std::string>;  // contents by "file" or "folder/file"

// Only the owner can enter the result, and it is durable on return. Throws on failure, and if the path exists.
//
// With `original`, the result is a copy of that directory, in which `files` replace their namesakes. The copy keeps
// modes and symbolic links, and remains complete when the original is deleted.
void write_new_directory(std::filesystem::path path, const Files& files, const std::filesystem::path& original = {});

// Replaces existing files of the directory, and then calls `last_step`. If that throws, the files get their previous
// contents back. Signals wait meanwhile. After `kill -9` or a power failure, each file is either old or new, and the
// last step is done only if all are new. Modes, owners and symbolic links stay.
void replace_files(const std::filesystem::path& directory, const Files& files, const std::function<void()>& last_step);

// Durable on return.
void rename_folder(const std::filesystem::path& from, const std::filesystem::path& to);

}  // namespace capstan::tools::init
