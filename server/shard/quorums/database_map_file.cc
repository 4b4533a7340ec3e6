#include "server/shard/quorums/database_map_file.h"

#include <utility>

#include "server/process/small_files.h"

namespace capstan {
namespace {

constexpr std::string_view kMapFileName = "databases";

}  // namespace

DatabaseMapFile::DatabaseMapFile(lmdb_store::FileSystem& files, std::string directory)
    : files_(files), directory_(std::move(directory)) {
  const auto file = files_.open(path(), lmdb_store::FileSystem::Open::kExisting);
  std::string text(kUserDatabases, '\0');
  if (file && (*file)->pread(text.data(), text.size(), 0)) stored_ = DatabaseMap::parse(text);
}

std::string DatabaseMapFile::path() const { return directory_ + "/" + std::string(kMapFileName); }

void DatabaseMapFile::store(std::optional<DatabaseMap> map) {
  if (std::exchange(stored_, map) == map) return;
  if (map && replace_file(directory_, kMapFileName, map->text(), files_)) return;
  stored_.reset();
  if (files_.unlink(path())) static_cast<void>(files_.sync_directory(directory_));
}

}  // namespace capstan
