// A file in a shard's directory that exists while a crash could lose writes that the replica has acknowledged to a
// quorum. A replica that finds it at its start counts towards no read quorum until it has caught up.
#pragma once

#include <algorithm>
#include <string>
#include <utility>

#include "server/process/small_files.h"

namespace capstan {

class LossMarker {
 public:
  LossMarker(lmdb_store::FileSystem& files, std::string directory) : files_(files), directory_(std::move(directory)) {
    const auto names = files_.list(directory_);
    is_set_ = !names || std::find(names->begin(), names->end(), kFileName) != names->end();
  }

  bool is_set() const { return is_set_; }
  // Durable when it returns.
  Result<> set() {
    if (is_set_) return {};
    Result<> created = replace_file(directory_, kFileName, "", files_);
    is_set_ = created.ok();
    return created;
  }
  // Not durable: a marker that comes back costs only a catch-up.
  void clear() {
    if (std::exchange(is_set_, false)) static_cast<void>(files_.unlink(path()));
  }

 private:
  static constexpr std::string_view kFileName = "unsynced";
  std::string path() const { return directory_ + "/" + std::string(kFileName); }

  lmdb_store::FileSystem& files_;
  std::string directory_;
  bool is_set_ = false;
};

}  // namespace capstan
