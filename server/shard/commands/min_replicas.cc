#include "server/shard/commands/min_replicas.h"

#include <absl/container/inlined_vector.h>

#include <algorithm>

#include "base/clock.h"
#include "server/process/log.h"
#include "server/shard/old_data.h"

namespace capstan {
namespace {

// Followers hear each other only during elections. While they have a leader, they rely on gossip instead.
bool is_good_replica(const GroupMember& member, consensus::PeerId peer, consensus::Time heard_since) {
  const consensus::Group& group = member.group();
  if (!group.leads()) return group.heard_at() >= heard_since || member.has_heard(peer, heard_since);
  const consensus::Progress* const progress = group.progress(peer);
  return progress != nullptr && progress->heard_at() >= heard_since &&
         progress->state() != consensus::Progress::State::kRebuild;
}

}  // namespace

void MinReplicas::refresh(absl::FunctionRef<bool(std::string_view node)> is_alive) {
  const bool unconfirmed = awaits_confirmation();
  shard_.stats.good_replicas = options_.enabled() ? count_good_replicas(is_alive) : 0;
  refuses_ = options_.enabled() && !unconfirmed && shard_.stats.good_replicas < options_.replicas;
}

// The log's identity counts too, because the shard may have no records, or no replica on this node.
bool MinReplicas::awaits_confirmation() {
  const auto is_old = [this] {
    return (shard_.log != LogId{} && generation_of(shard_.log.value) < Generation::kMinReplicas) ||
           data_generation(*shard_.keyspace) < Generation::kMinReplicas;
  };
  const bool awaits = options_.enabled() && !options_.enforces_on_old_data && is_old();
  if (awaits && shard_.stats.min_replicas_unconfirmed == 0) {
    log_warning("shard " + std::to_string(shard_.id) +
                " has data of a release that ignored min-replicas-to-write, so it takes writes with fewer replicas "
                "too. To refuse them, set min-replicas-enforce-old-data yes");
  }
  shard_.stats.min_replicas_unconfirmed = awaits;
  return awaits;
}

// While a disk is replaced, the group has two members on one node.
uint32_t MinReplicas::count_good_replicas(absl::FunctionRef<bool(std::string_view node)> is_alive) const {
  if (!shard_.member) return 0;
  const consensus::Group& group = shard_.member->group();
  const consensus::Time heard_since = boot_ns() - options_.max_lag_s * 1000 * consensus::kMillisecond;
  absl::InlinedVector<std::string_view, 8> nodes;
  for (const consensus::Member& member : group.configuration().members()) {
    if (member.id != group.self() && is_good_replica(*shard_.member, member.id, heard_since) && is_alive(member.node) &&
        !std::ranges::contains(nodes, member.node))
      nodes.push_back(member.node);
  }
  return static_cast<uint32_t>(nodes.size());
}

}  // namespace capstan
