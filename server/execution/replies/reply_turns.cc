#include "server/execution/replies/reply_turns.h"

#include <algorithm>

#include "server/execution/replies/reply_bound.h"

namespace capstan {
namespace {

// How long an expected size, a reservation, a pause and another node's report last.
constexpr int64_t kTurnMemoryMs = 2000;

}  // namespace

// Each worker assumes that the others have as many turns, and as much in transit. A client may hold its part twice:
// on the way, and at its connection.
ShareState ReplyTurns::state_of(unsigned node, const Destination& destination) const {
  const uint64_t workers = turn_.settings().io_threads;
  ShareState share{limit_, reserved_, turns_.size() * workers};
  if (node == kThisNode) {
    share.used += unsent_bytes() + window_.in_transit_to_workers();
    share.holders += 2 * holders();
    return share;
  }
  share.used += window_.in_transit({node, true}) * workers;
  if (destination.unsent_bytes != 0 && turn_.monotonic_now_ms() < destination.reported_ms + kTurnMemoryMs) {
    share.used += destination.unsent_bytes;
    share.holders += 2 * destination.holders;
  }
  return share;
}

void ReplyTurns::set_full(unsigned node, uint64_t percent) {
  Destination& destination = destinations_[node];
  destination.unsent_bytes = limit_ * percent / 100;
  destination.reported_ms = turn_.monotonic_now_ms();
}

// Other states may hold locks.
bool ReplyTurns::may_wait(const Task& task) {
  return !task.is_internal() && (!task.state || task.has_blocked() || task.invokes_script());
}

bool ReplyTurns::has_waited(const Task& task) const {
  const auto destination = destinations_.find(node_of(task));
  return destination != destinations_.end() && destination->second.turns.line().wanted_by(ClientShard(task)) != 0;
}

uint64_t ReplyTurns::predict(const Task& task, Shard* shard) {
  const uint64_t usual = sizes_.expected(task.reply_to.client, task.spec);
  if (usual < ReplyWindow::kLargeReplyBytes || shard == nullptr) return usual;
  const uint64_t bound = reply_bound(task, *shard);
  if (bound >= usual) return usual;
  sizes_.introduce(task.reply_to.client, task.spec, bound);
  return bound;
}

bool ReplyTurns::take_turn(Task& task, Shard* shard) {
  const ClientShard key(task);
  const bool is_paused = paused_.contains(key.client);
  if ((!is_paused && !sizes_.follows(task.spec)) || !may_wait(task) || turns_.contains(turn_key(task))) return true;
  const unsigned node = node_of(task);
  Destination& destination = destinations_[node];
  const uint64_t listed_bytes = destination.turns.line().wanted_by(key);
  const uint64_t predicted = predict(task, shard);
  const uint64_t expected = std::max(predicted, listed_bytes);
  if (!is_paused && expected < ReplyWindow::kLargeReplyBytes) return true;
  bool goes = is_running_out_of_time(task, is_paused || listed_bytes != 0);
  if (goes || is_paused) {
    destination.turns.leave(key);
    if (!goes) paused_.wait(key);
  } else {
    // A turn runs the client's whole queue, so the replies that it has produced so far count too.
    const uint64_t wanted = std::max(predicted + window_.bytes_of(key.client), listed_bytes);
    goes = destination.turns.admit(key, wanted, state_of(node, destination), turn_.monotonic_now_ms());
  }
  if (goes) reserve(task, expected);
  count_waiting();
  return goes;
}

// The wait does not count towards a default timeout, and takes at most half of an explicit one. A command that has
// blocked has no timeout while it waits.
bool ReplyTurns::is_running_out_of_time(Task& task, bool has_waited) {
  if (task.consistency.has_default_timeout && has_waited) timeouts_.note_progress(task, turn_.monotonic_now_ms());
  return turn_.settings().cluster && !task.has_blocked() && timeouts_.left_ms(task) < task.deadline.timeout_ms / 2;
}

void ReplyTurns::reserve(const Task& task, uint64_t bytes) {
  Turn& turn = turns_[turn_key(task)];
  const uint64_t on_all_workers = std::max(turn.bytes, bytes * turn_.settings().io_threads);
  reserved_ += on_all_workers - turn.bytes;
  turn = {on_all_workers, turn_.monotonic_now_ms()};
}

uint64_t ReplyTurns::release(const Task& task) {
  const auto ended = turns_.extract(turn_key(task));
  const uint64_t bytes = ended ? ended.mapped().bytes : 0;
  reserved_ -= bytes;
  return bytes;
}

// Until a reply shows the real size, four such tasks fill the share.
bool ReplyTurns::expect_large(const Task& task) {
  const auto turn = turns_.find(turn_key(task));
  if (turn != turns_.end() && turn->second.bytes >= ReplyWindow::kLargeReplyBytes) return false;
  release(task);
  if (sizes_.expected(task.reply_to.client, task.spec) < ReplyWindow::kLargeReplyBytes)
    note_large(task, limit_ / 4 / turn_.settings().io_threads, state_of(node_of(task), destinations_[node_of(task)]));
  return true;
}

// The read with the largest turn continues, unless finished replies alone fill the share. A turn doubles when it is
// outgrown, so a read restarts only a few times.
bool ReplyTurns::continues_long_read(const Task& task, uint64_t bytes) {
  // An existing turn is only renewed here. The expected size may have risen because of other reads.
  turns_.contains(turn_key(task)) ? reserve(task, 0) : grant(task);
  const uint64_t reserved = turns_.at(turn_key(task)).bytes;
  if (bytes * turn_.settings().io_threads <= reserved || task.is_internal()) return true;
  const ShareState share = state_of(node_of(task), destinations_[node_of(task)]);
  note_large(task, 2 * bytes, share);
  const bool is_largest = std::ranges::none_of(turns_, [&](const auto& each) { return each.second.bytes > reserved; });
  const bool has_priority = is_largest && share.used - reserved_ < limit_;
  const bool continues = has_priority || !share.is_full() || bytes < share.fair_part();
  if (continues) {
    grant(task);
  } else {
    release(task);
  }
  return continues;
}

// Sizes are followed only once replies are a notable part of the share, so that other traffic does not pay for it.
void ReplyTurns::end_turn(const Task& task, size_t bytes) {
  if (!turns_.empty()) release(task);
  if (task.is_internal()) return;
  if (bytes < ReplyWindow::kLargeReplyBytes) return sizes_.note_small(task.reply_to.client, task.spec, bytes);
  const unsigned node = node_of(task);
  const ShareState share = state_of(node, destinations_[node]);
  if (sizes_.follows(task.spec) || share.is_full() || bytes >= limit_ / 128) note_large(task, bytes, share);
}

void ReplyTurns::note_large(const Task& task, uint64_t bytes, const ShareState& share) {
  const uint64_t client = task.reply_to.client;
  // Clients that were expected to get little are overfilling the share.
  if (share.used > 2 * limit_ && bytes > share.fair_part() && sizes_.expected(client, task.spec) < share.fair_part())
    sizes_.forget_clients(task.spec);
  sizes_.note_large(client, task.spec, bytes, turn_.monotonic_now_ms());
}

void ReplyTurns::count_waiting() {
  waiting_ = 0;
  for (const auto& [node, destination] : destinations_) waiting_ += destination.turns.line().size();
}

void ReplyTurns::resume(absl::FunctionRef<void(const ClientShard&)> run) {
  if (sizes_.empty() && turns_.empty() && paused_.empty() && !paused_.has_resumed()) return;
  if (turn_.monotonic_now_ms() >= next_check_ms_) forget_old();
  for (const ClientShard& key : paused_.take_resumed()) run(key);
  if (waiting_ == 0) return;
  for (auto& each : destinations_)
    each.second.turns.resume([&] { return state_of(each.first, each.second); }, turn_.monotonic_now_ms(), run);
  count_waiting();
}

// A task may wait for a lock or a majority with its turn, or leave this worker without a reply.
void ReplyTurns::forget_old() {
  const int64_t oldest_ms = turn_.monotonic_now_ms() - kTurnMemoryMs;
  next_check_ms_ = turn_.monotonic_now_ms() + kTurnMemoryMs / 10;
  if (waiting_ == 0) sizes_.forget_before(oldest_ms);
  paused_.end_pauses_before(oldest_ms);
  absl::erase_if(turns_, [oldest_ms](const auto& each) { return each.second.at_ms < oldest_ms; });
  reserved_ = 0;
  for (const auto& [task, turn] : turns_) reserved_ += turn.bytes;
}

int64_t ReplyTurns::next_resume_ms() const {
  constexpr int64_t kPollMs = 2;
  if (paused_.has_resumed()) return 0;
  if (waiting_ == 0) return INT64_MAX;
  int64_t due_ms = turn_.monotonic_now_ms() + kPollMs;
  for (const auto& [node, destination] : destinations_)
    due_ms = std::min(due_ms, destination.turns.next_turn_ms(state_of(node, destination)));
  return due_ms;
}

}  // namespace capstan
