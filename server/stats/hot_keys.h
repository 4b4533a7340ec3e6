// Estimates how often one worker's clients have used each key in the last minute, in bounded memory.
//
// The first commands of each second are counted exactly, and later ones are sampled. A full table drops its colder
// half, so a rare key may be missed or undercounted, but a frequent one stays.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <array>
#include <string>
#include <vector>

#include "base/ids.h"
#include "base/random.h"

namespace capstan {

struct HotKey {
  static constexpr size_t kMaxNameBytes = 256;

  uint64_t id = 0;  // a hash of the database and the whole name
  Database database = 0;
  Slot slot = 0;
  std::string name;  // its first kMaxNameBytes
  uint64_t reads = 0;
  uint64_t writes = 0;
  uint64_t samples = 0;

  uint64_t uses() const { return reads + writes; }
};

class HotKeys {
 public:
  static constexpr size_t kKeysPerWindow = 512;
  static constexpr uint32_t kExactPerSecond = 200;

  explicit HotKeys(uint64_t seed) : random_(seed) {}

  // Samples one command in `interval`; 0 turns the counting off.
  void set_sampling(uint32_t interval);
  // Several times a second.
  void tick(int64_t now_ms);

  // Call it for every command. If it returns true, call take_sample(), and add() with that weight for each key.
  bool is_sample() { return --until_sample_ == 0; }
  uint64_t take_sample();
  void add(Database database, std::string_view name, bool is_write, uint64_t weight);

  // The most used first. A key that was sampled only once is left out, because that says nothing of its rate.
  std::vector<HotKey> top(size_t count) const;
  void clear();

 private:
  using Table = absl::flat_hash_map<uint64_t, HotKey>;
  static constexpr int64_t kWindowSeconds = 10;

  void begin_second();

  uint64_t until_sample_ = UINT64_MAX;
  uint32_t interval_ = 0;
  uint32_t exact_left_ = 0;
  int64_t second_ = 0;
  Random random_;
  std::array<Table, 6> windows_;  // the current one first
};

}  // namespace capstan
