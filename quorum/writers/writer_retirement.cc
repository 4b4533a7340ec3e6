#include "quorum/writers/writer_retirement.h"

#include <algorithm>

namespace capstan {

namespace {

constexpr int64_t kQuestionIntervalMs = 1000;
constexpr int64_t kSearchIntervalMs = 100;
constexpr int64_t kPauseMs = 20;

}  // namespace

bool WriterRetirement::is_void(const Dot& dot) const {
  const auto promise = promises_.find(dot.log);
  // The leader may have asked before it knew who had begun the log.
  if (promise != promises_.end() && dot.number > promise->second.end && exchange_.node_of(dot.log).empty()) return true;
  return retired_.is_void(dot);
}

void WriterRetirement::release_promises(const Clock& context) {
  for (const Dot& end : context) {
    if (is_void(end)) promises_.erase(end.log);
  }
}

void WriterRetirement::tick() {
  for (auto promise = promises_.begin(); promise != promises_.end();) {
    promise = --promise->second.ticks == 0 ? promises_.erase(promise) : std::next(promise);
  }
}

// ---- the leader

// One that no node writes any more, of which this one has applied all that it holds. Whoever is away may come back with
// its identity.
std::optional<Dot> WriterRetirement::find_gone_writer() const {
  if (!exchange_.all_heard()) return std::nullopt;
  Clock known = held().without_retired();
  // What a record waits for may have been lost whole, with a disk.
  for (const Dot& cause : records_.missing_causes()) {
    if (!cause.log.agreed() && known[cause.log] == 0) known.set(cause.log, cause.number);
  }
  for (const Dot& last : known) {
    const Dot end{last.log, held()[last.log]};
    const bool gone = !is_written(end.log) && !retired_.contains(end.log);
    // A round before all hold the same would stop the rest of the log from spreading, and delay other writers' rounds.
    const auto agrees = [&](const std::string& node) { return exchange_.held_by(node)[end.log] == end.number; };
    if (!gone || !std::all_of(exchange_.others().begin(), exchange_.others().end(), agrees)) continue;
    if (records_.applied().covers(end) && may_retire_(end.log)) return end;
  }
  return std::nullopt;
}

std::optional<Dot> WriterRetirement::find_end(int64_t now_ms) {
  const bool void_now = ending_ && (held()[ending_->end.log] != ending_->end.number ||  // more has come
                                    retired_.contains(ending_->end.log));
  if (void_now) {
    ending_.reset();
    next_question_ms_ = now_ms + kPauseMs;
  }
  if (ending_ && ending_->still.size() == exchange_.others().size()) {
    const bool all_still =
        std::all_of(ending_->still.begin(), ending_->still.end(), [](const auto& s) { return s.second; });
    if (ending_->before != 0 && all_still) {
      next_question_ms_ = now_ms + kPauseMs;  // until the record is applied
      return std::exchange(ending_, std::nullopt)->end;
    }
    ending_->before = std::exchange(ending_->round, std::max<uint64_t>(random_.next(), 1));
    ending_->still.clear();
    ask_for_end();
    next_question_ms_ = now_ms + kQuestionIntervalMs;
  }
  if (now_ms < next_question_ms_) return std::nullopt;
  next_question_ms_ = now_ms + kSearchIntervalMs;
  ending_.reset();  // somebody did not answer, or has more
  const std::optional<Dot> end = find_gone_writer();
  if (!end) return std::nullopt;
  next_question_ms_ = now_ms + kQuestionIntervalMs;
  ending_ = Ending{*end, std::max<uint64_t>(random_.next(), 1), 0, {}};
  promises_[end->log] = {end->number, ending_->round};
  ask_for_end();
  return std::nullopt;
}

void WriterRetirement::ask_for_end() {
  for (const std::string& node : exchange_.others()) {
    transport_.send(node, EndQuestion{ending_->round, ending_->before, ending_->end});
  }
}

void WriterRetirement::receive(std::string_view node, const EndAnswer& answer) {
  const auto& [round, end, still] = answer;
  if (!ending_ || ending_->round != round || ending_->end.log != end.log || end.number < ending_->end.number) return;
  if (end.number > ending_->end.number) {
    promises_.erase(end.log);  // first it has to come here
    ending_.reset();
    return;
  }
  if (std::ranges::contains(exchange_.others(), node)) ending_->still[std::string(node)] = still;
}

// ---- all others

void WriterRetirement::receive(std::string_view node, const EndQuestion& question) {
  const auto& [round, before, end] = question;
  if (!transport_.connected(node) || is_written(end.log)) return;
  const uint64_t holds = held()[end.log];
  bool still = false;
  if (holds <= end.number) {
    Promise& promise = promises_[end.log];
    still = holds == end.number && promise.end == end.number && before != 0 && promise.round == before;
    promise = {end.number, holds == end.number ? round : 0};
  }
  transport_.send(node, EndAnswer{round, {end.log, holds}, still});
}

}  // namespace capstan
