#include "server/commands/admin/cluster/resharding.h"

#include "server/client/session.h"
#include "server/commands/admin/cluster/map_replies.h"
#include "server/commands/data/common/arguments.h"
#include "server/execution/executor.h"
#include "server/node/layout_keeper.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/shard/quorums/shard_quorums.h"

namespace capstan {
namespace {

bool is_standby_or_restoring(Shard& shard) {
  if (shard.quorums() != nullptr) return shard.quorums()->notice().read_only();
  const backup::FeedStats stats = shard.feed_stats();
  return stats.standby || stats.loading;
}

// On a read-only cluster, a new transfer would copy the slots and then wait for the promotion.
Outcome change_layout(Call& call, const LayoutKeeper::Edit& edit, bool begins_transfer = true) {
  const int64_t timeout_ms = call.session->host.settings().strong_timeout_ms;
  return on_first_worker(call, [edit, timeout_ms, begins_transfer](Node& node, const SendReply& send) {
    const auto done = [send](const Result<>& changed) { send_outcome(send, changed); };
    if (begins_transfer && is_standby_or_restoring(*node.worker(0).executor().shard(0)))
      return done(Error{ErrorCode::kInvalid, "ERR shards cannot be split or merged on a standby, or during a restore"});
    node.layouts().change(edit, timeout_ms, done);
  });
}

// Replies an error and returns nullopt unless the shard exists.
std::optional<ShardId> shard_argument(Call& call, size_t index) {
  const std::optional<int64_t> number = integer_argument(call, index);
  if (number && call.router->table().contains(*number)) return static_cast<ShardId>(*number);
  if (number) reply_error(call, "ERR there is no such shard");
  return std::nullopt;
}

// A new shard cannot be placed on a node that is down.
std::vector<std::string> awaited_nodes(const cluster::ClusterMap& map, const cluster::ProgressOf& progress_of) {
  const cluster::TransferPhase phase = map.layout.transfer->phase;
  if (phase > cluster::TransferPhase::kAcquired) return {};
  if (phase != cluster::TransferPhase::kPlanning) return nodes_behind_transfer(map, progress_of);
  std::vector<std::string> down;
  for (const cluster::MapNode& node : map.nodes) {
    if (progress_of(node.name) == nullptr) down.push_back(node.name);
  }
  return down;
}

// Of the time. A merge erases its source in one step.
double finished_share(const cluster::SlotTransfer& transfer, uint64_t source_keys, uint64_t target_keys) {
  using cluster::TransferPhase;
  const double copy_share = transfer.merges ? 0.95 : 0.65;
  const auto all = static_cast<double>(std::max<uint64_t>({source_keys, target_keys, 1}));
  if (transfer.phase == TransferPhase::kPlanning || transfer.phase == TransferPhase::kCancelling) return 0;
  if (transfer.phase == TransferPhase::kCopying) return copy_share * static_cast<double>(target_keys) / all;
  return transfer.phase != TransferPhase::kErasing ? copy_share
                                                   : 1 - (1 - copy_share) * static_cast<double>(source_keys) / all;
}

}  // namespace

Outcome capstan_split(Call& call) {
  const bool names_slot = call.args.size() == 5 && same_word(call.args[3], "at");
  if (call.args.size() > 3 && !names_slot) return reply_syntax_error(call);
  const std::optional<ShardId> shard = shard_argument(call, 2);
  if (!shard) return Outcome::kDone;
  std::optional<Slot> at;
  if (names_slot) {
    const std::optional<int64_t> number = integer_argument(call, 4);
    if (!number) return Outcome::kDone;
    at = static_cast<Slot>(std::clamp<int64_t>(*number, 0, kSlots));
  }
  return change_layout(call, [id = *shard, at](cluster::ShardLayout& layout) { return layout.begin_split(id, at); });
}

Outcome capstan_merge(Call& call) {
  const std::optional<ShardId> first = shard_argument(call, 2);
  const std::optional<ShardId> second = first ? shard_argument(call, 3) : std::nullopt;
  if (!second) return Outcome::kDone;
  return change_layout(call,
                       [a = *first, b = *second](cluster::ShardLayout& layout) { return layout.begin_merge(a, b); });
}

Outcome capstan_cancel(Call& call) {
  return change_layout(
      call, [](cluster::ShardLayout& layout) { return layout.cancel_transfer(); }, false);
}

// It has the fields of a replica's move first.
void write_transfer(const cluster::ShardLayout& layout, const cluster::ClusterMap* map,
                    const cluster::ProgressOf& progress_of, const cluster::TransferReport& own, int64_t age_ms,
                    resp::Writer& writer) {
  constexpr std::string_view kPhases[] = {"planning", "copying", "draining",  "releasing",
                                          "acquired", "erasing", "cancelling"};
  const cluster::SlotTransfer& transfer = *layout.transfer;
  const auto replicas_of = [map](ShardId id) {
    return map != nullptr && map->shards.contains(id) ? nodes_of(map->shards.at(id).replicas)
                                                      : std::vector<std::string>();
  };
  uint64_t keys = own.source_keys;
  uint64_t copied = own.target_keys;
  for (size_t i = 0; map != nullptr && i < map->nodes.size(); ++i) {
    const cluster::NodeProgress* const progress = progress_of(map->nodes[i].name);
    if (progress == nullptr) continue;
    keys = std::max(keys, progress->transfer.source_keys);
    copied = std::max(copied, progress->transfer.target_keys);
  }
  const SlotRange slots = transfer.slots;
  writer.map(12);
  write_entry(writer, "shard", transfer.source);
  write_entry(writer, "phase", kPhases[static_cast<size_t>(transfer.phase)]);
  write_entry(writer, "from", replicas_of(transfer.source));
  write_entry(writer, "to", replicas_of(transfer.target));
  write_entry(writer, "keys-copied", copied);
  write_entry(writer, "keys", std::max(keys, copied));
  write_entry(writer, "waiting-for", map != nullptr ? awaited_nodes(*map, progress_of) : std::vector<std::string>());
  write_entry(writer, "kind", transfer.merges ? "merge" : "split");
  write_entry(writer, "into", transfer.target);
  write_entry(writer, "slots",
              slots.size() == 0 ? "" : std::to_string(slots.first) + '-' + std::to_string(slots.last()));
  const double done = finished_share(transfer, keys, copied);
  write_entry(writer, "percent", static_cast<uint64_t>(100 * done));
  writer.bulk("seconds-left");
  if (done < 0.02) return writer.null();
  writer.integer(static_cast<int64_t>(static_cast<double>(age_ms) / 1000 * (1 - done) / done) + 1);
}

}  // namespace capstan
