// A file in a shard's directory that exists while a crash could lose writes that the replica has acknowledged to a
// quorum. A replica that finds it at its start counts towards no read quorum until it has caught up.
#pragma once

#include <filesystem>
#include <string>
#include <utility>

#include "server/small_files.h"

namespace capstan {

class LossMarker {
 public:
  explicit LossMarker(std::string directory) : directory_(std::move(directory)) {
    std::error_code error;
    is_set_ = std::filesystem::exists(path(), error) || error;
  }

  bool is_set() const { return is_set_; }
  // Durable when it returns.
  Result<> set() {
    if (is_set_) return {};
    Result<> created = replace_file(directory_, kFileName, "");
    is_set_ = created.ok();
    return created;
  }
  // Not durable: a marker that comes back costs only a catch-up.
  void clear() {
    std::error_code ignored;
    if (std::exchange(is_set_, false)) std::filesystem::remove(path(), ignored);
  }

 private:
  static constexpr std::string_view kFileName = "unsynced";
  std::filesystem::path path() const { return std::filesystem::path(directory_) / kFileName; }

  const std::string directory_;
  bool is_set_ = false;
};

}  // namespace capstan
