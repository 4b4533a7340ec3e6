#include "server/node/membership/map_agent.h"

#include <algorithm>
#include <utility>

#include "cluster/net/words.h"
#include "server/execution/executor.h"
#include "server/execution/resharding/transfer_driver.h"
#include "server/execution/shard_set.h"
#include "server/shard/commands/shard_transaction.h"

namespace capstan {

using cluster::ClusterMap;

namespace {

constexpr std::string_view kMapKey = "";  // in slot 0
constexpr int64_t kMapRetryMs = 250;
// Half of what read_file() takes: moves make the map grow.
constexpr size_t kMaxProposedMapBytes = 512 << 10;

Error other_cluster_error() {
  return {ErrorCode::kInvalid, "it belongs to another cluster; start the wrong node with an empty directory"};
}

// One STRONG record that shows in no statistics or notifications. Returns false if the disk is full or the row damaged.
bool evaluate_on_leader(Shard& shard, bool writes, absl::FunctionRef<void(Evaluation&)> evaluate) {
  ShardTransaction transaction = shard.transaction(Level::kStrong);
  if (!transaction.begin(wall_ms(), writes)) return false;
  try {
    evaluate(transaction.evaluation());
    transaction.evaluation().lookups().take();
    return transaction.commit().ok();
  } catch (const lmdb_store::DamagedData&) {
    transaction.discard();
    return false;
  }
}

}  // namespace

MapAgent::MapAgent(Executor& executor, std::string me, consensus::PeerId disk, Host host, uint64_t seed)
    : shards_(executor.shards()),
      transfers_(executor.transfer_driver()),
      me_(std::move(me)),
      disk_(disk),
      host_(std::move(host)),
      random_(seed) {}

void MapAgent::set_own_progress(cluster::NodeProgress progress) {
  progress.transfer = progress_.transfer;
  progress_ = std::move(progress);
}

Result<> MapAgent::set_layout(ClusterMap& map, const cluster::ShardLayout& layout) const {
  return cluster::set_layout(map, layout,
                             [this](std::string_view node) { return node == me_ ? disk_ : disk_of(node); });
}

void MapAgent::tick() {
  if (newest_ != map_ && monotonic_ms() - adopted_ms_ >= kMapRetryMs) adopt_newest();
  const bool leads = leads_with_latest_map();
  while (!requests_.empty()) {
    const std::optional<Result<>> outcome = advance(requests_.front());
    if (!outcome) break;
    for (const Done& done : requests_.front().waiters) done(*outcome);
    requests_.pop_front();
  }
  if (!map_) return;
  if (!shards_[0].replica().can_propose()) transfers_.stop();
  if (leads && written_index_ == 0) advance_map();
  spread_map();
  spread_status();
}

Result<> MapAgent::offer(ClusterMap offered) {
  if (newest_ && offered.cluster_id != newest_->cluster_id) return other_cluster_error();
  if (newest_ && offered.epoch <= newest_->epoch) return {};
  newest_ = std::make_shared<const ClusterMap>(std::move(offered));
  adopt_newest();
  return {};
}

bool MapAgent::has_latest_map() {
  if (leads_with_latest_map()) return true;
  const Peer* const leader = reporting_peer(shards_.leader_of(0));
  return leader != nullptr && leader->progress.epoch <= map_->epoch;
}

void MapAgent::adopt_newest() {
  // Changes requested before this node knew the cluster were not checked against its ACL users.
  if (!map_ && newest_->epoch > cluster::kFirstEpoch) {
    for (Request& request : requests_) request.deadline_ms = 0;
  }
  if (host_.adopt(newest_)) map_ = newest_;
  adopted_ms_ = monotonic_ms();
  if (map_ && map_->epoch > cluster::kFirstEpoch) spread_status();
}

ClusterMap MapAgent::successor() const {
  ClusterMap next = *map_;
  ++next.epoch;
  return next;
}

// ---- the leader of shard 0

// A serving leader has applied all that it inherited, so only its own write can be uncommitted.
bool MapAgent::leads_with_latest_map() {
  Shard& shard = shards_[0];
  if (!map_ || !shard.replica().can_propose()) return false;
  const consensus::Term term = shard.replica().raft().term();
  if (term == read_term_ && shard.replica().applied_index() < written_index_) return false;
  if ((term != read_term_ || written_index_ != 0) && shard.keyspace().slots().at(kSystemDatabase, 0).keys > 0) {
    Result<ClusterMap> stored = Error{};
    const auto read = [&](Evaluation& in) {
      stored = ClusterMap::decode(in.strings().get(KeyRef(kSystemDatabase, kMapKey)).value);
    };
    if (!evaluate_on_leader(shard, false, read) || !stored || !offer(std::move(*stored))) return false;
  }
  read_term_ = term;
  written_index_ = 0;
  return newest_ == map_;
}

// Commands may be waiting for a transfer, so it does not pause as moves do.
void MapAgent::advance_map() {
  ClusterMap next;
  if (!map_->layout.is_initial() && advance_transfer(next)) return write(next);
  if (monotonic_ms() < moves_paused_until_ms_ || !map_->has_work()) return;
  next = successor();
  if (cluster::advance_moves(next, [this](std::string_view node) { return progress_of(node); })) write(next);
}

bool MapAgent::advance_transfer(ClusterMap& next) {
  TransferDriver::Conditions conditions{.round_trip_ms =
                                            shards_[0].replica().raft().round_trip() / consensus::kMillisecond};
  if (const std::optional<cluster::SlotTransfer>& transfer = map_->layout.transfer) {
    conditions.phase_completed =
        nodes_behind_transfer(*map_, [this](std::string_view node) { return progress_of(node); }).empty();
    for (const ShardId id : {transfer->source, transfer->target})
      conditions.replicas_move |= map_->shards.contains(id) && !map_->shards.at(id).at_target();
  }
  const std::optional<cluster::ShardLayout> layout = transfers_.tick(map_->layout, conditions);
  if (!layout) return false;
  next = successor();
  return set_layout(next, *layout).ok();
}

// Moves pause for a proposal that came too late, or a distant node might never get its turn.
void MapAgent::consider(const ClusterMap& proposal) {
  constexpr int64_t kPauseMs = 1000;
  const bool follows =
      leads_with_latest_map() && proposal.cluster_id == map_->cluster_id && proposal.epoch == map_->epoch + 1;
  moves_paused_until_ms_ = follows ? 0 : monotonic_ms() + kPauseMs;
  if (follows) write(proposal);
}

// A write that finds no room is made again at a later tick.
void MapAgent::write(const ClusterMap& next) {
  Shard& shard = shards_[0];
  const auto set = [&](Evaluation& in) { in.strings().set(KeyRef(kSystemDatabase, kMapKey), in.keep(next.encode())); };
  if (evaluate_on_leader(shard, true, set)) written_index_ = shard.replica().raft().log().last();
}

// ---- this node's changes

void MapAgent::change(Edit edit, int64_t timeout_ms, Done done, std::string identity) {
  constexpr size_t kMaxRequests = 64;
  constexpr int64_t kLeastTimeoutMs = 500;  // or a cluster-wide strong-timeout of 0 could never be changed
  for (Request& request : requests_) {
    // The first one may have committed already, or be reporting its outcome.
    if (&request != &requests_.front() && !identity.empty() && request.identity == identity)
      return request.waiters.push_back(std::move(done));
  }
  if (requests_.size() >= kMaxRequests)
    return done(Error{ErrorCode::kFull, "OVERLOADED too many changes of the cluster map are waiting"});
  requests_.push_back({random_.next(),
                       std::move(edit),
                       std::move(identity),
                       {std::move(done)},
                       monotonic_ms() + std::max(timeout_ms, kLeastTimeoutMs)});
}

std::optional<Result<>> MapAgent::advance(Request& request) {
  constexpr int64_t kSpreadingMs = 2000;
  const int64_t now_ms = monotonic_ms();
  if (request.committed == 0 && map_ &&
      std::count(map_->recent_requests.begin(), map_->recent_requests.end(), request.id) > 0) {
    request.committed = map_->epoch;
    request.deadline_ms = now_ms + kSpreadingMs;
  }
  if (request.committed != 0) {
    const bool spread = std::all_of(map_->nodes.begin(), map_->nodes.end(), [&](const cluster::MapNode& node) {
      const cluster::NodeProgress* const progress = progress_of(node.name);
      return progress != nullptr ? progress->epoch >= request.committed : !peers_.contains(node.name);
    });
    const bool shuts_down = map_->find(me_) == nullptr;
    return spread || shuts_down || now_ms >= request.deadline_ms ? std::optional(Result<>()) : std::nullopt;
  }
  if (now_ms >= request.deadline_ms) {
    if (!map_)
      return Error{ErrorCode::kInvalid,
                   "CLUSTERDOWN the cluster map cannot change until all initial nodes have connected"};
    return Error{ErrorCode::kIo,
                 request.proposed != 0
                     ? "UNCERTAIN no majority of shard 0 confirmed the change in time: it may still take effect"
                     : "CLUSTERDOWN no leader for shard 0: changing the cluster map needs its majority"};
  }
  if (!map_ || (request.proposed > map_->epoch && now_ms < request.retry_ms)) return std::nullopt;
  const Result<> proposed = propose(request);
  // An earlier proposal for this epoch may still commit.
  if (proposed || request.proposed > map_->epoch) return std::nullopt;
  return Error{ErrorCode::kInvalid, "ERR " + proposed.error().message};
}

Result<> MapAgent::propose(Request& request) {
  constexpr size_t kRememberedRequests = 32;
  ClusterMap next = successor();
  const auto is_up = [this](std::string_view node) { return node == me_ || peers_.contains(node); };
  if (Result<> edited = request.edit(next, is_up); !edited) return edited;
  if (next.encode().size() > kMaxProposedMapBytes)
    return Error{ErrorCode::kFull, "the cluster map would exceed 512 KiB"};
  if (next.recent_requests.size() >= kRememberedRequests) next.recent_requests.erase(next.recent_requests.begin());
  next.recent_requests.push_back(request.id);
  const std::string leader(shards_.leader_of(0));
  if (!is_up(leader)) return {};
  request.proposed = next.epoch;
  request.retry_ms = monotonic_ms() + kMapRetryMs;
  leader == me_ ? consider(next) : send_map(leader, "propose", next);
  return {};
}

// ---- other nodes

const MapAgent::Peer* MapAgent::reporting_peer(std::string_view node) const {
  const auto peer = peers_.find(node);
  const cluster::MapNode* const member = map_ ? map_->find(node) : nullptr;
  return peer != peers_.end() && member != nullptr && member->joined == peer->second.joined ? &peer->second : nullptr;
}

const cluster::NodeProgress* MapAgent::progress_of(std::string_view node) const {
  if (node == me_) return &progress_;
  const Peer* const peer = reporting_peer(node);
  return peer != nullptr ? &peer->progress : nullptr;
}

consensus::PeerId MapAgent::disk_of(std::string_view node) const {
  const Peer* const peer = reporting_peer(node);
  return peer != nullptr ? peer->disk : consensus::kNoPeer;
}

// The map goes first, so that a node with an empty directory does not begin with the first one. The status follows,
// because the peer ignores this node's replicas until then.
void MapAgent::peer_connected(const std::string& node) {
  peers_[node] = {.sent_epoch = map_ ? map_->epoch : cluster::kFirstEpoch};
  if (map_ && map_->epoch > cluster::kFirstEpoch) send_map(node, "is", *map_);
  if (map_) spread_status();
}

Result<> MapAgent::receive(const std::string& node, std::span<const std::string_view> words) {
  WordReader in(words.subspan(2));
  const std::string_view kind = in.next();
  if (kind == "is" || kind == "propose") {
    Result<ClusterMap> received = ClusterMap::decode(in.next());
    if (!received) return received.error();
    if (kind == "is") return offer(std::move(*received));
    consider(*received);
  } else if (kind == "status") {
    const auto cluster_id = in.number<uint64_t>();
    if (in.ok() && map_ && cluster_id != map_->cluster_id) return other_cluster_error();
    Peer& peer = peers_[node];
    peer.joined = in.number<cluster::Epoch>();
    peer.disk = in.number<consensus::PeerId>();
    peer.progress = in.value<cluster::NodeProgress>();
  }
  return in.ok() ? Result<>() : Error{ErrorCode::kInvalid, "a malformed map message"};
}

void MapAgent::send_map(const std::string& node, std::string_view kind, const ClusterMap& sent) const {
  resp::OutputBuffer out;
  {
    MessageWriter message(out);
    for (const std::string_view word : {kMapMessage, kMapMessageVersion, kind}) message.word(word);
    message.word(sent.encode());
  }
  host_.send(node, out.view());
}

// The leader sends a new map at once. The others send it only to nodes that still lack it a moment later.
void MapAgent::spread_map() {
  if (!shards_.leads(0) && monotonic_ms() - adopted_ms_ < kMapRetryMs) return;
  for (auto& [node, peer] : peers_) {
    if (std::max(peer.sent_epoch, peer.progress.epoch) >= map_->epoch) continue;
    peer.sent_epoch = map_->epoch;
    send_map(node, "is", *map_);
  }
}

// Key counts change all the time, and are only for display.
void MapAgent::spread_status() {
  const cluster::MapNode* const self = map_->find(me_);
  if (self == nullptr) return;
  const bool urgent = progress_.epoch != reported_.epoch || progress_.completed != reported_.completed ||
                      progress_.transfer.completed() != reported_.transfer.completed();
  const bool changed = progress_ != reported_ && (urgent || monotonic_ms() - reported_ms_ >= kMapRetryMs);
  if (changed) {
    reported_ = progress_;
    reported_ms_ = monotonic_ms();
  }
  resp::OutputBuffer out;
  for (auto& [node, peer] : peers_) {
    if (std::exchange(peer.has_our_status, true) && !changed) continue;
    if (out.empty()) {
      MessageWriter message(out);
      for (const std::string_view word : {kMapMessage, kMapMessageVersion, std::string_view("status")})
        message.word(word);
      for (const uint64_t number : {map_->cluster_id, self->joined, disk_}) message.number(number);
      message.value(reported_);
    }
    host_.send(node, out.view());
  }
}

}  // namespace capstan
