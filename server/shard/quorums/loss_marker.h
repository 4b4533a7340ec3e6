// Empty files in a shard's directory whose existence is a flag.
#pragma once

#include <algorithm>
#include <chrono>
#include <future>
#include <string>
#include <utility>

#include "server/process/platform.h"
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

 protected:
  lmdb_store::FileSystem& files_;
  std::string directory_;
  std::string_view name_;
  bool is_set_ = false;

 private:
  std::string path() const { return directory_ + "/" + std::string(name_); }
};

// Exists while a crash could lose writes that the replica has acknowledged to a quorum. A replica that finds it at its
// start counts towards no read quorum until it has caught up.
class LossMarker : public MarkerFile {
 public:
  LossMarker(lmdb_store::FileSystem& files, std::string directory)
      : MarkerFile(files, std::move(directory), "unsynced") {}

  // set() for a worker, which must not wait for a slow disk. Returns is_set(). Call poll() while is_being_set().
  bool set_in_background(int64_t now_ms) {
    constexpr std::chrono::milliseconds kPatience{2};
    if (is_set_ || is_being_set() || now_ms < retry_ms_) return is_set_;
    if (!current_platform().has_threads()) return set().ok();
    setting_ = std::async(std::launch::async, [copy = MarkerFile(*this)]() mutable { return copy.set().ok(); });
    poll(now_ms, kPatience);
    return is_set_;
  }
  bool is_being_set() const { return setting_.valid(); }
  void poll(int64_t now_ms, std::chrono::milliseconds patience = {}) {
    constexpr int64_t kRetryMs = 100;
    if (!is_being_set() || setting_.wait_for(patience) != std::future_status::ready) return;
    is_set_ = setting_.get();
    if (!is_set_) retry_ms_ = now_ms + kRetryMs;
  }
  void finish_setting() {
    if (is_being_set()) is_set_ = setting_.get();
  }

 private:
  std::future<bool> setting_;
  int64_t retry_ms_ = 0;
};

}  // namespace capstan
