#include "server/replication/history/catch_up.h"

#include <algorithm>
#include <utility>

#include "base/mutant.h"
#include "server/replication/peer_message.h"

namespace capstan {

bool CatchUp::send(std::string_view node, const auto&... fields) const {
  return send_fields(shard_.to_node(node), kCatchUpMessage, "1", shard_.shard, fields...);
}

Result<> CatchUp::receive(std::string_view node, std::span<const std::string_view> words, Time now) {
  Result<CatchUpMessage> message = CatchUpMessage::decode(words, shard_.log);
  const bool is_awaited = node == source_ && asked_at_;
  if (!message) {
    if (is_awaited && message.error().code == ErrorCode::kInvalid) drop_source();
    return message.error();
  }
  const std::string name(node);
  switch (message->kind) {
    case CatchUpMessage::Kind::kPosition:
      // A new replica has missed the reports so far.
      if (!history_.has_heard(name) && reported_) send(node, "at", *reported_);
      history_.note_position(node, std::move(message->clock));
      break;
    case CatchUpMessage::Kind::kQuestion:
      if (std::exchange(question_ids_[name], message->id) == message->id) break;
      questions_.erase(name);
      questions_.try_emplace(name, history_, std::move(message->clock));
      break;
    case CatchUpMessage::Kind::kBatch:
      if (is_awaited && message->id == static_cast<uint64_t>(*asked_at_)) take_batch(*message, now);
      break;
  }
  return {};
}

void CatchUp::link_changed(std::string_view node) {
  questions_.erase(std::string(node));
  question_ids_.erase(std::string(node));
  refused_.erase(std::string(node));
  if (node == source_) asked_at_.reset();
  if (reported_) send(node, "at", *reported_);
}

void CatchUp::drive(std::string_view leader, Time now) {
  driven_at_ = now;
  has_fed_ = awaits_source_ = false;
  answer_questions(now);
  if (is_mutant(CatchUpMutant::kUsesNoHistory)) return;
  report_position(now);
  const consensus::Group& group = shard_.replica.group();
  const bool follows = !group.leads() && !group.rebuilding();
  // The Raft log sorts last, after the records that its entries need.
  for (auto run = runs_.begin(); follows && run != runs_.end();) {
    if (!feed(run->first, run->second, now)) return drop_source();
    run = run->second.contains(held(run->first) + 1) ? std::next(run) : runs_.erase(run);
  }
  if (follows && !runs_.empty()) return;
  if (follows && (has_more_ || group.needs_rebuild() || shard_.writers.lacks_what_was_cut())) return ask(leader, now);
  if (is_active()) drop_source();
  refused_.clear();
  progress_.reset();
}

consensus::Time CatchUp::next_deadline(Time deadline) const {
  if (has_fed_) return 0;
  return history_.files().is_busy() ? std::min(deadline, driven_at_ + consensus::kMillisecond) : deadline;
}

// Reports come often enough that nobody writes history for a replica that keeps up. They wait for a sync, so that they
// hold after a power failure. A state transfer starts over then, so it reports each step at once.
void CatchUp::report_position(Time now) {
  constexpr Time kInterval = 500 * consensus::kMillisecond;
  const consensus::Log& entries = shard_.replica.group().log();
  if (counted_ < entries.base()) counted_bytes_ = shard_.log_bytes;
  for (counted_ = std::max(counted_, entries.base()); counted_ < shard_.replica.applied();)
    counted_bytes_ += entries.bytes_at(++counted_);
  const bool is_due = shard_.replica.group().rebuilding() || now - position_.taken_at >= kInterval;
  const Clock& applied = shard_.keyspace.meta().applied();
  if (!position_.awaited_sync) {
    if (!is_due && counted_bytes_ + shard_.writers.logs().bytes_above(position_.clock) < shard_.log_bytes / 16) return;
    if (reported_ && applied == position_.clock) return;
    position_ = {applied, now, shard_.replica.group().rebuilding() ? 0 : shard_.journal.end()};
    counted_bytes_ = 0;
  } else if (is_due) {
    position_.awaited_sync = 0;  // an idle journal may not be synced
  }
  if (shard_.journal.synced() < *position_.awaited_sync) return;
  position_.awaited_sync.reset();
  reported_ = shard_.retired.shorten(position_.clock);
  for (const std::string& node : shard_.others()) send(node, "at", *reported_);
}

// Its receiver has neither asked for more nor reported that it has the records.
bool CatchUp::is_large_answer_under_way(Time now) const {
  const std::string& node = large_answer_.node;
  return now < large_answer_.awaited_until && !questions_.contains(node) &&
         !history_.position_of(node).covers(large_answer_.to);
}

// Each answer is a copy of its records, so large ones go one at a time, and the nodes take turns.
void CatchUp::answer_questions(Time now) {
  constexpr size_t kLargeAnswerBytes = 4 << 20;
  constexpr Time kPatience = 1000 * consensus::kMillisecond;
  auto question = questions_.upper_bound(large_answer_.node);
  for (size_t left = questions_.size(); left > 0 && !is_large_answer_under_way(now); --left) {
    if (question == questions_.end()) question = questions_.begin();
    auto& [node, collector] = *question;
    if (!collector.collect()) {
      ++question;
      continue;
    }
    const auto is_large = [](const auto& run) { return run.second.bytes.size() > kLargeAnswerBytes; };
    if (std::ranges::any_of(collector.batch().runs, is_large))
      large_answer_ = {node, collector.batch().to, now + kPatience};
    answer(node, collector);
    question = questions_.erase(question);
  }
}

void CatchUp::answer(const std::string& node, RecordCollector& collector) const {
  constexpr size_t kWordsPerRun = 3;
  resp::OutputBuffer* const out = shard_.to_node(node);
  if (out == nullptr) return;
  std::map<LogId, EncodedRun> runs = collector.take_runs();
  {
    MessageWriter head(*out, kWordsPerRun * runs.size());
    write_fields(head, kCatchUpMessage, "1", shard_.shard, "batch", question_ids_.at(node),
                 shard_.replica.group().self(), shard_.replica.group().term(),
                 history_.bytes_above(collector.batch().to), collector.has_read_files());
  }
  resp::Writer writer(*out, resp::Protocol::kResp2);
  for (auto& [log, run] : runs) {
    writer.bulk(std::to_string(log.value));
    writer.bulk(std::to_string(run.first));
    if (run.bytes.size() >= kLargeBytes && shard_.to_node_sharing) {
      shard_.to_node_sharing(node).append_bulk(SharedBytes(std::move(run.bytes)));
    } else {
      writer.bulk(run.bytes);
    }
  }
}

// ---- the replica that lags

uint64_t CatchUp::memory_bytes() const {
  uint64_t bytes = 0;
  for (const auto& [log, run] : runs_) bytes += run.memory_bytes();
  return bytes;
}

uint64_t CatchUp::held(LogId log) const {
  return log == shard_.log ? shard_.replica.group().commit() : shard_.writers.held()[log];
}

// A hung source keeps its connection. The leader gets more time, because a state transfer would depend on it too.
void CatchUp::ask(std::string_view leader, Time now) {
  const Time timeout = (source_ == leader ? 60'000 : 5'000) * consensus::kMillisecond;
  constexpr Time kRepeatInterval = 200 * consensus::kMillisecond;
  // A new leader is asked at once. The source may be its predecessor, which hangs, and the shard may need this replica
  // for its majority. The source is asked again if the leader lacks the records.
  if (!leader.empty() && leader != last_leader_) {
    last_leader_ = leader;
    if (source_ != leader && !refused_.contains(last_leader_)) {
      source_.clear();
      asked_at_.reset();
    }
  }
  if (asked_at_ && now < repeat_at_) return;
  if (asked_at_ && now - *asked_at_ > timeout) drop_source();
  repeat_at_ = now + kRepeatInterval;
  Clock clock = shard_.keyspace.meta().applied();
  clock.merge(shard_.writers.held());
  clock.set(shard_.log, held(shard_.log));
  if (asked_at_ && send(source_, "ask", clock, *asked_at_)) return;
  asked_at_.reset();
  std::vector<std::string> nodes = shard_.others();
  // After a start or a cut, the links return one by one.
  constexpr Time kLinkDelay = 1000 * consensus::kMillisecond;
  const auto has_refused = [this](const std::string& node) { return refused_.contains(node); };
  awaits_source_ =
      now - last_asked_at_ < kLinkDelay && held(shard_.log) > 0 && !std::ranges::all_of(nodes, has_refused);
  std::erase_if(nodes, [this](const std::string& node) { return !history_.has_heard(node); });
  nodes.insert(nodes.begin(), {std::exchange(source_, {}), std::string(leader)});
  for (const std::string& node : nodes) {
    if (node.empty() || has_refused(node) || !send(node, "ask", clock, now)) continue;
    source_ = node;
    asked_at_ = last_asked_at_ = now;
    return;
  }
}

void CatchUp::drop_source() {
  refused_.insert(std::exchange(source_, {}));
  asked_at_.reset();
  runs_.clear();
  has_more_ = false;
}

void CatchUp::take_batch(CatchUpMessage& batch, Time now) {
  if (batch.runs.empty()) return drop_source();
  asked_at_.reset();
  source_peer_ = batch.peer;
  source_term_ = batch.term;
  has_more_ = batch.is_from_files;
  runs_ = std::move(batch.runs);
  refused_.clear();
  note_progress(batch.bytes, batch.bytes_left, now);
}

// The estimate follows how fast the gap shrinks, because clients keep writing.
void CatchUp::note_progress(uint64_t bytes, uint64_t bytes_left, Time now) {
  if (!progress_ || bytes_left >= most_left_) {
    most_left_ = bytes_left;
    most_left_at_ = now;
  }
  progress_ = CatchUpProgress{(progress_ ? progress_->received_bytes : 0) + bytes, bytes_left};
  if (bytes_left == most_left_) return;
  const double seconds = static_cast<double>(now - most_left_at_) / (1000 * consensus::kMillisecond);
  progress_->seconds_left = seconds * static_cast<double>(bytes_left) / static_cast<double>(most_left_ - bytes_left);
}

// One slice in each loop iteration. The rest waits, as it does while the replica refuses records.
bool CatchUp::feed(LogId log, const DecodedRun& run, Time now) {
  constexpr uint64_t kSliceBytes = 256 << 10;
  const uint64_t before = held(log);
  consensus::Message slice;
  for (uint64_t number = before + 1, bytes = 0; run.contains(number) && bytes < kSliceBytes; ++number)
    bytes += slice.entries.emplace_back(run.at(number)).record.size();
  if (log == shard_.log) {
    slice.kind = consensus::MessageKind::kCommitted;
    slice.term = source_term_;
    slice.previous = before;
    slice.commit = before + slice.entries.size();
    slice.to = shard_.replica.group().self();
    slice.from = source_peer_;
    shard_.replica.receive(slice, now);
  } else {
    std::vector<std::string_view> records;
    records.reserve(slice.entries.size());
    for (const consensus::Entry& entry : slice.entries) records.push_back(entry.record);
    const Result<bool> taken = shard_.writers.take_records(source_, {Asked::kNo, {log, before + 1}, records});
    if (!taken) return false;
    if (*taken) shard_.replica.group().gate_opened(now);
  }
  has_fed_ |= held(log) > before;
  return true;
}

}  // namespace capstan
