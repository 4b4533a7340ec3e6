// The files, stores and randomness that the server takes from its machine. The simulator replaces them, as it replaces
// the clocks of base/clock.h. The path of a command makes no call here. Any thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <string>

#include "lmdb-store/backend/store.h"
#include "lmdb-store/io/file.h"

namespace capstan {

inline constexpr const char* kPreviousDataFile = "/previous.mdb";

class Platform {
 public:
  // Its destructor waits until the work has ended.
  class Thread {
   public:
    virtual ~Thread() = default;
  };

  virtual ~Platform() = default;

  virtual lmdb_store::FileSystem& files() = 0;
  // The space and the time of the disk that holds the data directory.
  virtual const std::shared_ptr<lmdb_store::Disk>& disk() = 0;
  // Returns nullopt if there is no such file or directory.
  virtual std::optional<uint64_t> size_of(const std::string& path) = 0;
  virtual void remove_tree(const std::string& path) = 0;
  virtual Result<lmdb_store::DirectoryLock> lock(const std::string& directory) = 0;
  // Creates the directory and the store if they do not exist.
  virtual Result<std::unique_ptr<lmdb_store::Store>> open_store(const std::string& directory) = 0;
  // Durably gives the store's file the second name kPreviousDataFile, unless that exists. Returns whether the store has
  // had a new file since.
  virtual Result<bool> keep_store(const std::string& directory) = 0;
  // The next open_store() opens that file.
  virtual Result<> restore_store(const std::string& directory) = 0;
  virtual uint64_t random_word() = 0;
  // Changes with every boot of the system, which tells a crash of the system from a crash of the process.
  virtual std::string boot_identity() = 0;
  // False: the caller does its background work itself.
  virtual bool has_threads() const = 0;
  // Without threads, the simulator decides when the work runs.
  virtual std::unique_ptr<Thread> start_thread(std::move_only_function<void()> work) = 0;
};

// POSIX files, LMDB and the system's entropy, unless they are replaced.
Platform& current_platform();
// For the whole process, which must have one thread. nullptr selects the system's.
void replace_platform(Platform* platform);

}  // namespace capstan
