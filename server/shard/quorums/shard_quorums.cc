#include "server/shard/quorums/shard_quorums.h"

#include <utility>

namespace capstan {
namespace {

// For so long after the start, commands wait for a node that has not connected yet. A link with TLS takes about
// seven round trips, and nothing is known of them before.
constexpr int64_t kStartupGraceMs = 3000;

}  // namespace

ShardQuorums::ShardQuorums(Services services, PreferenceList nodes, std::unique_ptr<HintStore> hints, int64_t now_ms)
    : services_(std::move(services)),
      hints_(std::move(hints)),
      role_seed_(services_.seed),
      shard_(services_.shard),
      links_{shard_.id(), std::move(nodes), services_.to_node},
      hint_sender_(links_.nodes,
                   {
                       [this](Dot first, uint64_t bytes) {
                         return home_ ? home_->read(first, bytes) : fallback_->read(first, bytes);
                       },
                       [this](NodeIndex node, const HintBatch& batch) { links_.send(node, "hints", batch); },
                   },
                   services_.seed),
      startup_ends_ms_(now_ms + kStartupGraceMs) {
  start_role();
  read_links();
}

void ShardQuorums::start_role() {
  home_.reset();
  fallback_.reset();
  const uint64_t seed = std::exchange(role_seed_, Random(role_seed_).next());
  if (links_.nodes.is_home(links_.nodes.self())) {
    home_.emplace(shard_, *services_.member, services_.journal, links_, settings_, services_.marker(), seed);
    return;
  }
  fallback_.emplace(links_, settings_, *hints_, seed);
  if (services_.member) services_.member->writers().set_retirement_check([](LogId) { return false; });
}

void ShardQuorums::read_links() {
  for (NodeIndex node = 0; node < links_.nodes.size(); ++node) {
    if (links_.to_node(links_.nodes.name(node)) != nullptr) links_.nodes.set_connected(node, true);
  }
  if (startup_ends_ms_ == INT64_MAX) links_.nodes.end_startup();
}

void ShardQuorums::set_nodes(PreferenceList nodes) {
  if (nodes.has_same_members(links_.nodes)) return;
  if (fallback_) fallback_->flush(boot_ns() / consensus::kMillisecond);  // answers the batches that it has taken
  const PreferenceList before = std::exchange(links_.nodes, std::move(nodes));
  read_links();
  hint_sender_.nodes_changed();
  if (links_.nodes.is_home(links_.nodes.self()) != home_.has_value()) return start_role();
  home_ ? home_->nodes_changed(before) : fallback_->nodes_changed();
}

bool ShardQuorums::counts_hints(const Quorum& quorum, uint32_t needed, Level level) const {
  const bool any_node_counts = quorum.kind != Quorum::Kind::kAll && !quorum.per_data_centre();
  return settings_.sloppy && level != Level::kStrong && any_node_counts && needed <= links_.nodes.homes();
}

// Counts the home replicas for which `counts` is true, and then the nodes that could take a hint for a new write.
QuorumTally ShardQuorums::tally_with_hints(const Quorum& quorum, Level level,
                                           absl::FunctionRef<bool(NodeIndex)> counts) const {
  QuorumTally tally = links_.nodes.tally(quorum, counts);
  if (!tally.met() && counts_hints(quorum, tally.needed, level))
    tally.count += (fallback_ ? 1 : 0) + hint_sender_.possible_acknowledgements(UINT64_MAX);
  return tally;
}

QuorumTally ShardQuorums::possible_acknowledgements(const Quorum& quorum, Level level) {
  return tally_with_hints(quorum, level, [this](NodeIndex node) { return home_ && coordinator().reachable(node); });
}

bool ShardQuorums::expects_acknowledgements(const Quorum& quorum, Level level) {
  const auto responds = [this](NodeIndex node) { return home_ && coordinator().responsive(node); };
  return tally_with_hints(quorum, level, responds).met();
}

QuorumRound ShardQuorums::begin_write() {
  ++report_.writes;
  return home_ ? coordinator().begin_write() : fallback_->next_round();
}

QuorumStatus ShardQuorums::check_write(QuorumRound round, const Quorum& quorum, Level level) {
  const PreferenceList& nodes = links_.nodes;
  const auto acknowledged = [&](NodeIndex node) { return home_ && coordinator().acknowledged(node, round); };
  WriteAcknowledgements write{nodes.tally(quorum, acknowledged)};
  if (write.homes.met()) return {QuorumStatus::State::kMet, write.homes};
  // Even a failure says that the write is kept, so it waits until this node has stored it.
  if (home_ ? !acknowledged(nodes.self()) : !fallback_->has_stored(round))
    return {QuorumStatus::State::kWaiting, write.homes};
  if (home_) {
    write.responsive_homes =
        nodes.tally(quorum, [&](NodeIndex node) { return acknowledged(node) || coordinator().responsive(node); }).count;
    write.reachable_homes =
        nodes.tally(quorum, [&](NodeIndex node) { return acknowledged(node) || coordinator().reachable(node); }).count;
  }
  if (counts_hints(quorum, write.homes.needed, level)) {
    const uint32_t own_hint = fallback_ ? 1 : 0;
    write.hints = own_hint + hint_sender_.acknowledgements(round);
    write.possible_hints = own_hint + hint_sender_.possible_acknowledgements(round);
  }
  return write_status(write);
}

FallbackNode* ShardQuorums::blind_writes() {
  return fallback_ && settings_.sloppy && all_homes_down() && notice_.databases() ? &*fallback_ : nullptr;
}

ReadTicket ShardQuorums::begin_read(std::span<const QuorumCoordinator::Key> keys) {
  ++report_.reads;
  return coordinator().begin_read(keys);
}

Result<> ShardQuorums::receive(std::string_view node, std::span<const std::string_view> words) {
  const std::optional<NodeIndex> from = links_.nodes.find(node);
  if (!from) return {};
  WordReader in(words.subspan(3));
  const std::string_view kind = in.next();
  if (kind == "stored") {
    const auto id = in.number<uint64_t>();
    const bool stored = in.number<unsigned>() != 0;
    if (in.ok()) hint_sender_.receive_result(*from, id, stored);
  } else if (kind == FallbackNotice::kMessageKind) {
    if (fallback_) notice_.receive(in);
  } else if (home_) {
    home_->receive(*from, kind, in);
    if (kind == "reply" && links_.nodes.is_home(*from)) {
      // Another site goes on standing in while the replica catches up after its transfer.
      const ReplicaState state = coordinator().reported_state(*from);
      if (state != ReplicaState::kRecovering)
        links_.nodes.set_transferring(*from, state == ReplicaState::kTransferring);
    }
    if (kind == "ping") notice_.send(*from);
  } else {
    fallback_->receive(*from, kind, in);
  }
  if (!in.ok()) return Error{ErrorCode::kInvalid, "a malformed quorum message"};
  return {};
}

void ShardQuorums::set_connected(std::string_view node, bool connected) {
  const std::optional<NodeIndex> index = links_.nodes.find(node);
  if (!index) return;
  links_.nodes.set_connected(*index, connected);
  hint_sender_.link_changed(*index);
  home_ ? home_->link_changed(*index) : fallback_->link_changed(*index);
}

void ShardQuorums::flush(int64_t now_ms) {
  if (now_ms >= startup_ends_ms_) {
    startup_ends_ms_ = INT64_MAX;
    links_.nodes.end_startup();
  }
  home_ ? notice_.follow_replica() : notice_.ask_if_unknown(now_ms);
  home_ ? home_->flush(now_ms) : fallback_->flush(now_ms);
  if (const uint32_t copies = hint_copies(); copies > 0) {
    hint_sender_.flush(copies, home_ ? home_->backlog() : fallback_->backlog(), now_ms);
  }
}

// One for each home replica that is away. A fallback node is itself one of the copies of its blind writes.
uint32_t ShardQuorums::hint_copies() {
  const PreferenceList& nodes = links_.nodes;
  if (!settings_.sloppy || nodes.size() == nodes.homes()) return 0;
  if (fallback_) return nodes.homes() - 1;
  uint32_t away = 0;
  for (NodeIndex node = 0; node < nodes.homes(); ++node) away += !coordinator().responsive(node);
  return away;
}

void ShardQuorums::close() {
  if (home_) home_->close();
}

QuorumReport ShardQuorums::report() {
  QuorumReport report = report_;
  if (home_) {
    report.read_repairs = coordinator().read_repairs();
    report.recovering = home_->recovering();
  } else {
    fallback_->describe(report);
  }
  return report;
}

}  // namespace capstan
