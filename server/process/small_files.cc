#include "server/process/small_files.h"

#include <algorithm>
#include <memory>
#include <vector>

namespace capstan {

Result<> replace_file(const std::string& directory, std::string_view name, const std::string& text,
                      lmdb_store::FileSystem& files) {
  const std::string path = directory + "/" + std::string(name);
  {
    Result<std::unique_ptr<lmdb_store::File>> file = files.open(path + ".new", lmdb_store::FileSystem::Open::kCreate);
    if (!file) return file.error();
    if (Result<> written = (*file)->pwrite(text, 0); !written) return written;
    if (Result<> synced = (*file)->datasync(); !synced) return synced;
  }
  if (Result<> renamed = files.rename(path + ".new", path); !renamed) return renamed;
  return files.sync_directory(directory);
}

Result<> replace_file_even_if_full(const std::string& directory, std::string_view name, const std::string& text) {
  constexpr uint64_t kRoomToGrow = 4096;
  lmdb_store::FileSystem& files = current_platform().files();
  const std::string path = directory + "/" + std::string(name);
  Result<> replaced = replace_file(directory, name, text, files);
  const bool is_full = !replaced && replaced.error().code == ErrorCode::kFull;
  if (is_full && files.sync_directory(directory) && files.replace_using_spare(path, text))
    replaced = files.sync_directory(directory);
  if (replaced) files.keep_spare(path, text.size() + kRoomToGrow);
  return replaced;
}

Result<std::optional<std::string>> read_file(const std::string& directory, std::string_view name) {
  const Result<std::vector<std::string>> names = current_platform().files().list(directory);
  if (!names) return names.error();
  if (std::find(names->begin(), names->end(), name) == names->end()) return std::optional<std::string>();
  const std::string path = directory + "/" + std::string(name);
  Result<std::unique_ptr<lmdb_store::File>> file =
      current_platform().files().open(path, lmdb_store::FileSystem::Open::kExisting);
  if (!file) return file.error();
  Result<uint64_t> size = (*file)->size();
  if (!size) return size.error();
  std::string text(std::min<uint64_t>(*size, 1 << 20), '\0');
  Result<size_t> bytes = (*file)->pread(text.data(), text.size(), 0);
  if (!bytes) return bytes.error();
  text.resize(*bytes);
  return std::optional(std::move(text));
}

}  // namespace capstan
