// The files, stores and randomness that a shard takes from its machine. The simulator replaces them; clocks are
// replaced in base/clock.h. The path of a command makes no call here.
#pragma once

#include <memory>
#include <string>

#include "lmdb-store/backend/store.h"
#include "lmdb-store/io/file.h"

namespace capstan {

class ShardPlatform {
 public:
  virtual ~ShardPlatform() = default;

  virtual lmdb_store::FileSystem& files() = 0;
  // Creates the directory and the store if they do not exist.
  virtual Result<std::unique_ptr<lmdb_store::Store>> open_store(const std::string& directory) = 0;
  virtual uint64_t random_word() = 0;
  // Changes with every boot of the system, which tells a crash of the system from a crash of the process.
  virtual std::string boot_identity() = 0;
};

// POSIX files, LMDB and the system's entropy. Any thread.
ShardPlatform& system_platform();

}  // namespace capstan
