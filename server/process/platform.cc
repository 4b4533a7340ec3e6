#include "server/process/platform.h"

#include <sys/stat.h>

#include <filesystem>
#include <fstream>
#include <random>
#include <thread>

#include "lmdb-store/backend/lmdb_environment.h"
#include "lmdb-store/io/disk.h"

namespace capstan {
namespace {

class SystemThread final : public Platform::Thread {
 public:
  explicit SystemThread(std::move_only_function<void()> work) : thread_(std::move(work)) {}
  ~SystemThread() override { thread_.join(); }

 private:
  std::thread thread_;
};

class SystemPlatform final : public Platform {
 public:
  lmdb_store::FileSystem& files() override { return lmdb_store::posix_file_system(); }
  const std::shared_ptr<lmdb_store::Disk>& disk() override { return disk_; }

  std::optional<uint64_t> size_of(const std::string& path) override {
    struct stat status {};
    return ::stat(path.c_str(), &status) == 0 ? std::optional<uint64_t>(status.st_size) : std::nullopt;
  }

  void remove_tree(const std::string& path) override {
    std::error_code ignored;
    std::filesystem::remove_all(path, ignored);
  }

  Result<lmdb_store::DirectoryLock> lock(const std::string& path) override { return lmdb_store::lock_directory(path); }
  bool has_threads() const override { return true; }
  std::unique_ptr<Thread> start_thread(std::move_only_function<void()> work) override {
    return std::make_unique<SystemThread>(std::move(work));
  }

  Result<std::unique_ptr<lmdb_store::Store>> open_store(const std::string& directory) override {
    auto environment = lmdb_store::LmdbEnvironment::open(directory, {.disk = disk_});
    if (!environment) return environment.error();
    return std::unique_ptr<lmdb_store::Store>(std::move(*environment));
  }

  Result<bool> keep_store(const std::string& directory) override {
    const std::string live = directory + lmdb_store::kDataFile, kept = directory + kPreviousDataFile;
    std::error_code error;
    if (!size_of(kept)) {
      std::filesystem::create_hard_link(live, kept, error);
      if (Result<> synced = files().sync_directory(directory); !synced) return synced.error();
    }
    const bool is_apart = !error && !std::filesystem::equivalent(live, kept, error);
    return error ? system_error(error.value(), "cannot link " + kept) : Result<bool>(is_apart);
  }

  Result<> restore_store(const std::string& directory) override {
    return files().rename(directory + kPreviousDataFile, directory + lmdb_store::kDataFile);
  }

  uint64_t random_word() override {
    std::random_device source;
    return uint64_t{source()} << 32 | source();
  }

  // Where the system has no boot id, every start counts as a boot.
  std::string boot_identity() override {
    std::ifstream file("/proc/sys/kernel/random/boot_id");
    std::string line;
    if (!std::getline(file, line) || line.empty()) line = std::to_string(random_word());
    return line;
  }

 private:
  const std::shared_ptr<lmdb_store::Disk> disk_ = std::make_shared<lmdb_store::Disk>(lmdb_store::posix_file_system());
};

Platform* replacement_platform = nullptr;

}  // namespace

void replace_platform(Platform* platform) { replacement_platform = platform; }

Platform& current_platform() {
  static SystemPlatform platform;
  return replacement_platform != nullptr ? *replacement_platform : platform;
}

}  // namespace capstan
