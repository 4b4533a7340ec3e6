// Empty files in a shard's directory whose existence is a flag.
#pragma once

#include <algorithm>
#include <string>
#include <utility>

#include "server/process/small_files.h"

namespace capstan {

class MarkerFile {
 public:
  // `name` is a literal. If the directory cannot be read, the marker counts as set.
  MarkerFile(lmdb_store::FileSystem& files, std::string directory, std::string_view name)
      : files_(files), directory_(std::move(directory)), name_(name) {
    const auto names = files_.list(directory_);
    is_set_ = !names || std::find(names->begin(), names->end(), name_) != names->end();
  }

  // Another marker in the same directory.
  MarkerFile beside(std::string_view name) const { return {files_, directory_, name}; }
  lmdb_store::FileSystem& files() const { return files_; }
  const std::string& directory() const { return directory_; }
  bool is_set() const { return is_set_; }
  // Durable when it returns.
  Result<> set() {
    if (is_set_) return {};
    Result<> created = replace_file(directory_, name_, "", files_);
    is_set_ = created.ok();
    return created;
  }
  // Not durable, so a marker that comes back must be harmless.
  void clear() {
    if (std::exchange(is_set_, false)) static_cast<void>(files_.unlink(path()));
  }

 private:
  std::string path() const { return directory_ + "/" + std::string(name_); }

  lmdb_store::FileSystem& files_;
  std::string directory_;
  std::string_view name_;
  bool is_set_ = false;
};

// Exists while a crash could lose writes that the replica has acknowledged to a quorum. A replica that finds it at its
// start counts towards no read quorum until it has caught up.
struct LossMarker : MarkerFile {
  LossMarker(lmdb_store::FileSystem& files, std::string directory)
      : MarkerFile(files, std::move(directory), "unsynced") {}
};

}  // namespace capstan
