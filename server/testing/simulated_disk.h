// A machine's disk in memory: files that lose unsynced writes with the power, and stores that outlive the process.
#pragma once

#include <map>
#include <memory>
#include <string>

#include "lmdb-store/backend/memory_store.h"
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
    for (auto& [directory, store] : stores_) store.fail_commits(after, ErrorCode::kFull, count);
  }

  lmdb_store::FaultFileSystem& files() override { return journals_.files; }
  Result<std::unique_ptr<lmdb_store::Store>> open_store(const std::string& directory) override {
    if (Result<> made = files().make_directory(directory); !made) return made.error();
    // The data directory's manifest looks for this file.
    if (!files().exists(directory + "/data.mdb")) {
      if (Result<> made = replace_file(directory, "data.mdb", "in memory", files()); !made) return made.error();
    }
    return std::unique_ptr<lmdb_store::Store>(std::make_unique<OpenStore>(stores_[directory]));
  }
  Result<bool> keep_store(const std::string& directory) override {
    if (files().exists(directory + kPreviousDataFile)) return true;
    copy_store(directory, directory + kPreviousDataFile);
    if (Result<> made = replace_file(directory, kPreviousDataFile + 1, "in memory", files()); !made)
      return made.error();
    return false;
  }
  Result<> restore_store(const std::string& directory) override {
    copy_store(directory + kPreviousDataFile, directory);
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
  uint64_t random_word() override { return random_.next(); }
  std::string boot_identity() override { return std::to_string(boots_); }

 private:
  class OpenStore final : public lmdb_store::Store {
   public:
    explicit OpenStore(Store& store) : store_(store) {}
    Result<std::unique_ptr<lmdb_store::ReadView>> read() override { return store_.read(); }
    Result<std::unique_ptr<lmdb_store::WriteBatch>> write(uint64_t bytes) override { return store_.write(bytes); }
    bool needs_growth() const override { return store_.needs_growth(); }
    uint64_t size_bytes() const override { return store_.size_bytes(); }

   private:
    Store& store_;
  };

  void copy_store(const std::string& from, const std::string& to) {
    lmdb_store::MemoryStore& target = stores_[to];
    target.fail_commits(0, ErrorCode::kFull, 0);
    const auto source = stores_.at(from).read(), old = target.read();
    const auto batch = target.write();
    for (unsigned i = 0; i < lmdb_store::kTables; ++i) {
      const auto table = static_cast<lmdb_store::Table>(i);
      auto cursor = (*old)->cursor(table);
      for (bool found = cursor->seek({}); found; found = cursor->next())
        CHECK((*batch)->erase(table, cursor->key()).ok());
      cursor = (*source)->cursor(table);
      for (bool found = cursor->seek({}); found; found = cursor->next())
        CHECK((*batch)->put(table, cursor->key(), cursor->value()).ok());
    }
    CHECK((*batch)->commit().ok());
  }

  Random random_;
  lmdb_store::TestNode journals_;
  std::map<std::string, lmdb_store::MemoryStore> stores_;  // by directory
  uint64_t boots_ = 0;
  uint64_t restored_stores_ = 0;
};

}  // namespace capstan
