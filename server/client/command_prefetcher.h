// Loads into the CPU caches what the next commands will need of this worker's shards, so that their cache misses
// overlap.
#pragma once

#include <span>
#include <string_view>

#include "lmdb-store/keyspace/prefetcher.h"
#include "server/client/prefetch_guesses.h"
#include "server/shard/shard.h"
#include "server/table/key_positions.h"

namespace capstan {

// Such a write only passes through this node, and looks up no key here.
inline bool is_write_for_leader(const Shard& shard, uint32_t flags, Level level) {
  return (flags & kWrite) != 0 && level == Level::kStrong && shard.clustered() && !shard.replica().leads();
}

class CommandPrefetcher {
 public:
  // More would leave the caches again before their commands run.
  static constexpr size_t kMaxKeys = 64;

  void add_key(Shard& shard, std::string_view key, bool writes, std::string_view element = {}) {
    if (++keys_ <= kMaxKeys) prefetcher_.add(shard.keyspace(), key, writes, element);
  }
  // `shard_of(key)` returns the key's shard, or nullptr to skip it. The words must stay valid until run().
  template <typename ShardOf>
  void add_command(const CommandSpec& spec, std::span<const std::string_view> words, ShardOf shard_of) {
    const std::string_view element = named_element(spec, words);
    for_each_key(spec, words, [&](size_t key) {
      if (Shard* const shard = shard_of(words[key])) add_key(*shard, words[key], (spec.flags & kWrite) != 0, element);
    });
  }
  void run() {
    prefetcher_.run();
    keys_ = 0;
  }

 private:
  lmdb_store::Prefetcher prefetcher_;
  size_t keys_ = 0;
};

}  // namespace capstan
