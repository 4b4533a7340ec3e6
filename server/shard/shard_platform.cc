#include "server/shard/shard_platform.h"

#include <fstream>
#include <random>

#include "lmdb-store/backend/lmdb_environment.h"

namespace capstan {
namespace {

class SystemPlatform final : public ShardPlatform {
 public:
  lmdb_store::FileSystem& files() override { return lmdb_store::posix_file_system(); }

  Result<std::unique_ptr<lmdb_store::Store>> open_store(const std::string& directory) override {
    auto environment = lmdb_store::LmdbEnvironment::open(directory, {});
    if (!environment) return environment.error();
    return std::unique_ptr<lmdb_store::Store>(std::move(*environment));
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
};

}  // namespace

ShardPlatform& system_platform() {
  static SystemPlatform platform;
  return platform;
}

}  // namespace capstan
