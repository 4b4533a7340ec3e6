#include "server/execution/reply_turns.h"

namespace capstan {
namespace {

// How long an expected size, a reservation and another node's notice last.
constexpr int64_t kTurnMemoryMs = 2000;

}  // namespace

uint64_t ReplyTurns::load(unsigned node, const Line& line) const {
  if (node == kThisNode) return reserved_ + unsent();
  const size_t reported = turn_.monotonic_now_ms() < line.unsent.at_ms + kTurnMemoryMs ? line.unsent.bytes : 0;
  return reserved_ + window_.in_transit({node, true}) * turn_.settings().io_threads + reported;
}

void ReplyTurns::set_full(unsigned node, uint64_t percent) {
  lines_[node].unsent = {share_.bytes * percent / 100, turn_.monotonic_now_ms()};
}

bool ReplyTurns::may_wait(const Task& task) {
  if (task.is_internal() || (task.flags() & kBlocking) != 0) return false;
  return !task.state || task.invokes_script();  // other states may hold locks
}

// The wait does not count towards a default timeout, and takes at most half of an explicit one.
bool ReplyTurns::take_turn(Task& task) {
  if (!expected_.contains(task.spec) || !may_wait(task) || has_turn(task)) return true;
  const ClientShard key(task);
  const auto needed = turns_needed_.find(Caller(key.client, task.spec));
  if (needed != turns_needed_.end() && needed->second == 0) return true;
  const bool is_resumed = resumed_ == key;
  if (task.consistency.has_default_timeout && (is_resumed || listed_.contains(key)))
    timeouts_.note_progress(task, turn_.monotonic_now_ms());
  const bool is_urgent = turn_.settings().cluster && timeouts_.left_ms(task) < task.deadline.timeout_ms / 2;
  Line& line = lines_[node_of(task)];
  if (is_resumed || is_urgent || (line.waiters.empty() && has_room(node_of(task), line))) {
    resumed_.reset();
    line.last_turn_ms = turn_.monotonic_now_ms();
    grant(task);
    return true;
  }
  if (listed_.insert(key).second) line.waiters.push_back({key, needed != turns_needed_.end(), ++arrivals_});
  return false;
}

// Each worker assumes that the others reserve as much.
void ReplyTurns::grant(const Task& task) {
  const auto expected = expected_.find(task.spec);
  const size_t bytes = expected != expected_.end() ? expected->second.bytes : 0;
  const Size size{share_.counted(bytes * turn_.settings().io_threads), turn_.monotonic_now_ms()};
  if (turns_.try_emplace({ClientShard(task), task.reply_to.place}, size).second) reserved_ += size.bytes;
}

void ReplyTurns::expect_large(const Task& task) {
  expected_.try_emplace(task.spec, Size{share_.bytes / 4 / turn_.settings().io_threads, turn_.monotonic_now_ms()});
  if (!has_turn(task)) turns_needed_.erase(Caller(task.reply_to.client, task.spec));
}

void ReplyTurns::end_turn(const Task& task, size_t bytes) {
  constexpr unsigned kTurnsAfterLargeReply = 4;
  const auto ended = turns_.extract({ClientShard(task), task.reply_to.place});
  if (ended) reserved_ -= ended.mapped().bytes;
  if ((!ended && bytes < ReplyWindow::kLargeReplyBytes) || task.is_internal()) return;
  Line& line = lines_[node_of(task)];
  const bool is_crowded = !line.waiters.empty() || load(node_of(task), line) >= share_.bytes;
  const Caller caller(task.reply_to.client, task.spec);
  if (bytes < ReplyWindow::kLargeReplyBytes) {
    if (unsigned& needed = turns_needed_[caller]; needed > 0) --needed;
  } else if (is_crowded || (ended && expected_.contains(task.spec)) || bytes >= share_.bytes / 64) {
    expected_[task.spec] = {bytes, turn_.monotonic_now_ms()};
    turns_needed_[caller] = kTurnsAfterLargeReply;
    if (line.tried_client == caller.first) line.tries_after = arrivals_;
  }
}

// Every second turn goes to a recent arrival, so that it need not wait for a crowd that may not read. Unknown clients
// come first, because their replies may be small. Once such a reply is large, those who came with it keep their order.
ClientShard ReplyTurns::take_next(Line& line) {
  auto& waiters = line.waiters;
  auto newest = waiters.rend();
  line.serves_newest = !line.serves_newest;
  if (line.serves_newest) {
    newest = std::find_if(waiters.rbegin(), waiters.rend(),
                          [&](const Waiter& each) { return !each.is_known && each.arrival > line.tries_after; });
    line.tried_client = newest != waiters.rend() ? newest->key.client : 0;
    if (newest == waiters.rend()) newest = std::find_if(waiters.rbegin(), newest, std::mem_fn(&Waiter::is_known));
  }
  const auto next = newest != waiters.rend() ? std::prev(newest.base()) : waiters.begin();
  const ClientShard key = next->key;
  waiters.erase(next);
  return key;
}

void ReplyTurns::resume(absl::FunctionRef<void(const ClientShard&)> run) {
  if (expected_.empty() && turns_.empty()) return;
  for (auto& [node, line] : lines_) {
    for (size_t left = line.waiters.size(); left > 0 && has_room(node, line); --left) {
      const ClientShard key = take_next(line);
      listed_.erase(key);
      resumed_ = key;
      run(key);
      resumed_.reset();
    }
  }
  if (turn_.monotonic_now_ms() >= next_check_ms_) forget_old();
}

// A task may wait for a lock or a majority with its turn, or leave this worker without a reply.
void ReplyTurns::forget_old() {
  constexpr size_t kMaxCallers = 65536;
  const int64_t now_ms = turn_.monotonic_now_ms();
  next_check_ms_ = now_ms + kTurnMemoryMs / 10;
  const auto is_old = [now_ms](const auto& each) { return now_ms - each.second.at_ms > kTurnMemoryMs; };
  if (listed_.empty()) absl::erase_if(expected_, is_old);
  absl::erase_if(turns_, is_old);
  reserved_ = 0;
  for (const auto& [task, size] : turns_) reserved_ += size.bytes;
  if (expected_.empty() || turns_needed_.size() > kMaxCallers) turns_needed_.clear();
}

int64_t ReplyTurns::next_resume_ms() const {
  if (listed_.empty()) return INT64_MAX;
  const auto is_due = [this](const auto& at) { return !at.second.waiters.empty() && has_room(at.first, at.second); };
  return std::ranges::any_of(lines_, is_due) ? 0 : turn_.monotonic_now_ms() + 2;
}

}  // namespace capstan
