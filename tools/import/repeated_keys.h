// Finds a key that a snapshot has twice. Redis refuses such a file, and loading it would mix the two values.
//
// The names are partitioned by their hash into a temporary file, so that only one partition at a time is in memory. If
// that file cannot be written, they stay in memory.
#pragma once

#include <cstdint>
#include <cstdio>
#include <memory>
#include <optional>
#include <string>
#include <vector>

namespace capstan::tools {

// $TMPDIR, or else /var/tmp.
std::string temporary_directory();

class RepeatedKeys {
 public:
  // Precondition: the database is below 256.
  void add(uint64_t database, std::string_view name);
  std::optional<std::string> find() const;

 private:
  struct Partition {
    std::vector<int64_t> blocks;  // offsets in the file
    std::string tail;
  };

  void spill(Partition& partition);
  std::string contents_of(const Partition& partition) const;

  std::vector<Partition> partitions_ = std::vector<Partition>(256);
  std::unique_ptr<FILE, int (*)(FILE*)> file_{nullptr, std::fclose};
  int64_t file_bytes_ = 0;
  bool can_spill_ = true;
};

}  // namespace capstan::tools
