// The file in a shard's directory in which a node without a replica keeps the shard's DatabaseMap.
#pragma once

#include <optional>
#include <string>

#include "base/database_map.h"
#include "lmdb-store/io/file.h"

namespace capstan {

class DatabaseMapFile {
 public:
  // `files` outlives the object.
  DatabaseMapFile(lmdb_store::FileSystem& files, std::string directory);

  // nullopt: the file is missing or unreadable.
  std::optional<DatabaseMap> stored() const { return stored_; }
  // Removes the file for nullopt, and if it cannot be written. So it never holds an earlier map.
  void store(std::optional<DatabaseMap> map);

 private:
  std::string path() const;

  lmdb_store::FileSystem& files_;
  const std::string directory_;
  std::optional<DatabaseMap> stored_;
};

}  // namespace capstan
