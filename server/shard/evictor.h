// Keeps a shard within its share of maxmemory, by deleting keys with STRONG records. In a cluster only the leader does
// so, and the replicas tell each other which keys they have read:
//
//   reads 1 <shard> <sort keys, 8 bytes each>
//
// Belongs to the shard's worker.
#pragma once

#include <functional>

#include "server/shard/command_runner.h"

namespace capstan {

inline constexpr std::string_view kReadsMessage = "reads";

class Evictor {
 public:
  using ToNode = std::function<resp::OutputBuffer*(std::string_view node)>;

  // The references outlive the object.
  Evictor(ShardState& shard, CommandRunner& runner, const ToNode& to_node)
      : shard_(shard), runner_(runner), catalog_(runner.catalog()), to_node_(to_node) {}

  // Once per loop iteration. Returns true if there is more to do at once.
  bool turn(int64_t monotonic_ms);
  // The shard is over its limit, and this replica may write the next record.
  bool due() const;
  // Precondition: due(). Returns true if it wrote a record.
  bool evict_slice(int64_t now_ms);
  // Writes have outrun eviction and must wait.
  bool holds_writes() const { return lags() && !catalog_.out_of_memory() && runner_.room(); }

 private:
  bool leads() const { return !shard_.clustered || (shard_.member && shard_.member->serves()); }
  bool lags() const;
  bool awaits_confirmation();
  void share_reads(int64_t monotonic_ms);

  ShardState& shard_;
  CommandRunner& runner_;
  KeyCatalog& catalog_;
  const ToNode& to_node_;
  Dot last_slice_;
  int64_t kept_up_ms_ = 0;
  int64_t shared_ms_ = 0;
};

}  // namespace capstan
