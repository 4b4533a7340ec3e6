// A machine's disk in memory: files that lose unsynced writes with the power, and stores that outlive the process. They
// share a volume, whose size files().set_volume_size() can limit. Background threads run when the test says so.
#pragma once

#include <algorithm>
#include <deque>
#include <map>
#include <memory>
#include <string>

#include "lmdb-store/backend/memory_store.h"
#include "lmdb-store/io/disk.h"
#include "lmdb-store/testing/journal_testing.h"
#include "server/process/small_files.h"

namespace capstan {

class SimulatedDisk final : public Platform {
 public:
  explicit SimulatedDisk(uint64_t seed) : random_(seed), journals_(random_.next()) {
    journals_.options.segment_bytes = uint64_t{256} << 10;
  }

  lmdb_store::TestNode& journals() { return journals_; }
  void lose_power() {
    files().lose_power();
    ++boots_;
  }
  // In each store, `count` commits after the next `after` find the disk full.
  void fail_commits(uint64_t after, uint64_t count) {
    for (auto& [directory, store] : stores_) store->fail_commits(after, ErrorCode::kFull, count);
  }
  bool has_waiting_thread() const { return !waiting_threads_.empty(); }
  // From its start to its end. Precondition: has_waiting_thread().
  void run_next_thread() { waiting_threads_.front()->run(); }

  lmdb_store::FaultFileSystem& files() override { return journals_.files; }
  const std::shared_ptr<lmdb_store::Disk>& disk() override { return disk_; }
  Result<std::unique_ptr<lmdb_store::Store>> open_store(const std::string& directory) override {
    if (Result<> made = files().make_directory(directory); !made) return made.error();
    // The data directory's manifest looks for this file.
    if (!files().exists(directory + "/data.mdb")) {
      if (Result<> made = replace_file(directory, "data.mdb", "in memory", files()); !made) return made.error();
    }
    std::shared_ptr<lmdb_store::MemoryDirectory>& content = stores_[directory];
    const auto allocate = [this](int64_t bytes) { return files().allocate(bytes); };
    if (!content) content = std::make_shared<lmdb_store::MemoryDirectory>(allocate);
    return std::unique_ptr<lmdb_store::Store>(std::make_unique<lmdb_store::MemoryStore>(content, directory, disk_));
  }
  Result<bool> keep_store(const std::string& directory) override {
    const std::string path = directory + kPreviousDataFile;
    if (!files().exists(path)) {
      kept_files_[path] = stores_.at(directory)->file();
      if (Result<> made = replace_file(directory, kPreviousDataFile + 1, "in memory", files()); !made)
        return made.error();
    }
    return kept_files_.at(path) != stores_.at(directory)->file();
  }
  Result<> restore_store(const std::string& directory) override {
    stores_.at(directory)->replace_file(kept_files_.at(directory + kPreviousDataFile));
    ++restored_stores_;
    return files().rename(directory + kPreviousDataFile, directory + "/data.mdb");
  }
  uint64_t restored_stores() const { return restored_stores_; }
  std::optional<uint64_t> size_of(const std::string& path) override {
    if (!files().exists(path)) return std::nullopt;
    const auto file = files().open(path, lmdb_store::FileSystem::Open::kExisting);
    return file ? (*file)->size().value() : 0;
  }
  void remove_tree(const std::string& path) override {
    const Result<std::vector<std::string>> names = files().list(path);
    for (const std::string& name : names ? *names : std::vector<std::string>()) remove_tree(path + '/' + name);
    CHECK((names ? files().remove_directory(path) : files().unlink(path)).ok());
    stores_.erase(path);
  }
  Result<lmdb_store::DirectoryLock> lock(const std::string&) override { return lmdb_store::DirectoryLock(); }
  bool has_threads() const override { return false; }
  std::unique_ptr<Thread> start_thread(std::move_only_function<void()> work) override {
    return std::make_unique<WaitingThread>(*this, std::move(work));
  }
  uint64_t random_word() override { return random_.next(); }
  std::string boot_identity() override { return std::to_string(boots_); }

 private:
  class WaitingThread final : public Thread {
   public:
    WaitingThread(SimulatedDisk& disk, std::move_only_function<void()> work) : disk_(disk), work_(std::move(work)) {
      disk_.waiting_threads_.push_back(this);
    }
    ~WaitingThread() override { run(); }
    void run() {
      if (std::erase(disk_.waiting_threads_, this) > 0) std::exchange(work_, nullptr)();
    }

   private:
    SimulatedDisk& disk_;
    std::move_only_function<void()> work_;
  };

  Random random_;
  lmdb_store::TestNode journals_;
  const std::shared_ptr<lmdb_store::Disk> disk_ = std::make_shared<lmdb_store::Disk>(journals_.files);
  std::map<std::string, std::shared_ptr<lmdb_store::MemoryDirectory>> stores_;  // by directory
  // By path. Each keeps its space until the next one replaces it, so tests of small disks should make none.
  std::map<std::string, std::shared_ptr<lmdb_store::MemoryFile>> kept_files_;
  std::deque<WaitingThread*> waiting_threads_;
  uint64_t boots_ = 0;
  uint64_t restored_stores_ = 0;
};

}  // namespace capstan
