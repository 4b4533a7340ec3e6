#include "server/shard/quorums/fallback_node.h"

#include <algorithm>

#include "server/process/log.h"
#include "server/replication/message_limits.h"
#include "server/replication/writers/writer_logs.h"

namespace capstan {

FallbackNode::FallbackNode(const QuorumLinks& links, const QuorumSettings& settings, HintStore& hints, uint64_t seed)
    : links_(links),
      settings_(settings),
      hints_(&hints),
      delivery_(links.nodes, {
                                 [this] { return hints_->ends(); },
                                 [this](Dot first, uint64_t max_bytes) { return read(first, max_bytes); },
                                 [this](NodeIndex node, const Clock& stored) { links_.send(node, "offer", stored); },
                                 [this](NodeIndex node, const RecordRun& run) { deliver(node, run); },
                             }),
      random_(seed) {}

uint64_t FallbackNode::room() const {
  return hints_->failing() ? 0 : settings_.hint_bytes - std::min(settings_.hint_bytes, hints_->bytes());
}

Result<Dot> FallbackNode::write(int64_t wall_ms, absl::FunctionRef<Result<>(Evaluation&)> evaluate) {
  constexpr uint64_t kMaxWriterMemoryBytes = 16 << 20;
  if (hints_->failing()) return Error{ErrorCode::kFull, "MISCONF hints cannot be written to the disk"};
  if (!writer_ || writer_->memory_bytes() > kMaxWriterMemoryBytes) {
    writer_ = std::make_unique<BlindWriter>(LogId{std::max<uint64_t>(random_.next() & ~LogId::kAgreedBit, 2)}, clock_);
  }
  if (const Result<> evaluated = evaluate(writer_->begin(wall_ms)); !evaluated) return evaluated.error();
  std::optional<RecordRun> run = writer_->commit(std::min(room(), kMaxForwardedBytes - kHintBatchBytes));
  if (!run)
    return Error{ErrorCode::kFull, "OVERLOADED no home replica is reachable and this node has reached hint-limit"};
  if (!run->records.empty()) {
    written_.set(run->first.log, run->last());
    hints_->stage(std::move(*run));
  }
  return writer_->last();
}

void FallbackNode::receive(NodeIndex from, std::string_view kind, WordReader& in) {
  if (links_.nodes.is_home(from)) home_heard(from);
  if (kind == "hints") {
    auto batch = in.value<HintBatch>();
    if (in.ok()) receive_hints(from, std::move(batch));
  } else if (kind == "position" && links_.nodes.is_home(from)) {
    const auto position = in.value<HomePosition>();
    if (!in.ok()) return;
    settled_.merge(position.settled);
    delivery_.receive_position(from, position.held);
  } else if (kind == "poll") {
    const auto poll = in.number<uint64_t>();
    const LogId log{in.number<uint64_t>()};
    const bool writes_it = writer_ && writer_->last().log == log;
    if (in.ok() && !writes_it && !hints_->contains(log)) links_.send(from, "absent", poll, log.value);
  }
}

void FallbackNode::receive_hints(NodeIndex from, HintBatch batch) {
  settled_.merge(batch.settled);
  uint64_t bytes = 0;
  for (const RecordRun& run : batch.runs) bytes += run.bytes();
  if (bytes > room()) return links_.send(from, "stored", batch.id, false);
  for (RecordRun& run : batch.runs) hints_->stage(std::move(run));
  unanswered_.emplace_back(from, batch.id);
}

// As the records of a writer log (writer_logs.h).
void FallbackNode::deliver(NodeIndex node, const RecordRun& run) const {
  resp::OutputBuffer* const out = links_.to_node(links_.nodes.name(node));
  if (out == nullptr) return;
  MessageWriter message(*out);
  write_fields(message, kWritersMessage, kWritersVersion, links_.shard, "records", 0u, run.first.log.value,
               run.first.number);
  for (const std::string& record : run.records) message.word(record);
}

// Once the home replicas have this writer's records, they may delete the values that its increments would build on.
void FallbackNode::home_heard(NodeIndex node) {
  homes_.heard(node);
  writer_.reset();
}

void FallbackNode::link_changed(NodeIndex node) {
  if (!links_.nodes.is_home(node)) return;
  delivery_.link_changed(node);
  if (links_.nodes.connected(node)) home_heard(node);
}

void FallbackNode::nodes_changed() {
  delivery_.nodes_changed();
  homes_.nodes_changed();
  unanswered_.clear();
  writer_.reset();
}

void FallbackNode::flush(int64_t now_ms) {
  constexpr int64_t kCleanupIntervalMs = 100;
  homes_.flush(now_ms, [this](NodeIndex node) { links_.send(node, "ping"); });
  const bool cleans = now_ms >= next_cleanup_ms_;
  if (cleans) next_cleanup_ms_ = now_ms + kCleanupIntervalMs;
  const bool was_failing = hints_->failing();
  if (was_failing && !cleans) return;
  const Result<> committed = hints_->commit(cleans ? obsolete_hints() : Clock());
  if (committed) {
    ++durable_round_;
    written_.intersect(hints_->ends());
  } else if (hints_->failing() && !was_failing) {
    log_warning("shard " + std::to_string(links_.shard) + ": cannot store hints: " + committed.error().message);
  }
  for (const auto& [node, id] : std::exchange(unanswered_, {})) links_.send(node, "stored", id, committed.ok());
  if (hints_->records() > 0) delivery_.flush(now_ms);
}

// An unsettled hint may be the only copy on a disk, even when all home replicas hold the record. Settled hints only
// speed up a returning replica, so they give way when space is short.
Clock FallbackNode::obsolete_hints() {
  settled_.intersect(hints_->ends());
  Clock obsolete = settled_;
  if (hints_->bytes() <= settings_.hint_bytes / 2) obsolete.intersect(delivery_.delivered());
  return obsolete;
}

void FallbackNode::describe(QuorumReport& report) const {
  report.hints = hints_->records();
  report.hint_bytes = hints_->bytes();
  for (NodeIndex node = 0; node < links_.nodes.homes(); ++node) {
    if (!delivery_.held_by(node).covers(hints_->ends())) report.hints_wait_for.push_back(links_.nodes.name(node));
  }
}

}  // namespace capstan
