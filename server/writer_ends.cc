// How the leader finds out where the log of a writer that is gone ends (model, "Identities": retire). Every node that
// holds the shard is asked to take no more of it than the leader has. When all have promised that, they are asked once
// more: who has kept the promise since says so, so there was a moment in which all held it together, and nobody had
// more. A promise is only in memory: who forgot it in a restart says that, too, and another round begins.
#include <algorithm>
#include <utility>

#include "base/check.h"
#include "server/writer_logs.h"

namespace capstan {

namespace {

constexpr std::string_view kEnd = "end";
constexpr std::string_view kEnds = "ends";

constexpr consensus::Time kQuestionInterval = 1000 * consensus::kMillisecond;
constexpr consensus::Time kSearchInterval = 100 * consensus::kMillisecond;
constexpr consensus::Time kPause = 20 * consensus::kMillisecond;

}  // namespace

// Beyond the end of its log, as far as that is known here.
bool WriterLogs::is_void(const Dot& dot) const {
  const auto promise = promises_.find(dot.log);
  // The leader may have asked before it knew who had begun the log.
  if (promise != promises_.end() && dot.number > promise->second.end && node_of(dot.log).empty()) return true;
  return services_.retired.is_void(dot);
}

// ---- the leader

// One that no node writes any more, of which this one has applied all that it holds. Whoever is away may come back with
// its identity.
std::optional<Dot> WriterLogs::find_gone_writer() const {
  for (const std::string& node : others_) {
    const auto peer = peers_.find(node);
    if (peer == peers_.end() || !peer->second.heard || services_.to_node(node) == nullptr) return std::nullopt;
  }
  Clock known = held().without_retired();
  // What a record waits for may have been lost whole, with a disk.
  for (const Dot& cause : logs_.missing_causes(services_.keyspace.applied(), services_.retired)) {
    if (!cause.log.agreed() && known[cause.log] == 0) known.set(cause.log, cause.number);
  }
  for (const Dot& last : known) {
    const Dot end{last.log, held()[last.log]};
    const bool gone = end.log != identity_.log && node_of(end.log).empty() && !services_.retired.contains(end.log);
    // A round before all hold the same would stop the rest of the log from spreading, and delay other writers' rounds.
    const auto agrees = [&](const std::string& node) { return held_by(node)[end.log] == end.number; };
    if (!gone || !std::all_of(others_.begin(), others_.end(), agrees)) continue;
    if (services_.keyspace.applied().covers(end) && may_retire_(end.log)) return end;
  }
  return std::nullopt;
}

std::optional<Dot> WriterLogs::find_end(Time now) {
  const bool void_now = ending_ && (held()[ending_->end.log] != ending_->end.number ||  // more has come
                                    services_.retired.contains(ending_->end.log));
  if (void_now) {
    ending_.reset();
    next_question_ = now + kPause;
  }
  if (ending_ && ending_->still.size() == others_.size()) {
    const bool all_still =
        std::all_of(ending_->still.begin(), ending_->still.end(), [](const auto& s) { return s.second; });
    if (ending_->before != 0 && all_still) {
      next_question_ = now + kPause;  // until the record is applied
      return std::exchange(ending_, std::nullopt)->end;
    }
    ending_->before = std::exchange(ending_->round, std::max<uint64_t>(random_.next(), 1));
    ending_->still.clear();
    ask_for_end();
    next_question_ = now + kQuestionInterval;
  }
  if (now < next_question_) return std::nullopt;
  next_question_ = now + kSearchInterval;
  ending_.reset();  // somebody did not answer, or has more
  const std::optional<Dot> end = find_gone_writer();
  if (!end) return std::nullopt;
  next_question_ = now + kQuestionInterval;
  ending_ = Ending{*end, std::max<uint64_t>(random_.next(), 1), 0, {}};
  promises_[end->log] = {end->number, ending_->round};
  ask_for_end();
  return std::nullopt;
}

void WriterLogs::ask_for_end() {
  for (const std::string& node : others_) {
    resp::OutputBuffer* const out = services_.to_node(node);
    if (out == nullptr) continue;
    MessageWriter message(*out);
    begin(message, kEnd);
    message.number(ending_->round);
    message.number(ending_->before);
    message.number(ending_->end.log.value);
    message.number(ending_->end.number);
  }
}

void WriterLogs::take_answer(std::string_view node, uint64_t round, const Dot& end, bool still) {
  if (!ending_ || ending_->round != round || ending_->end.log != end.log || end.number < ending_->end.number) return;
  if (end.number > ending_->end.number) {
    promises_.erase(end.log);  // first it has to come here
    ending_.reset();
    return;
  }
  if (std::find(others_.begin(), others_.end(), node) != others_.end()) ending_->still[std::string(node)] = still;
}

// ---- all others

void WriterLogs::answer_end(std::string_view node, uint64_t round, uint64_t before, const Dot& end) {
  resp::OutputBuffer* const out = services_.to_node(node);
  if (out == nullptr || services_.keyspace.rebuilding() || end.log == identity_.log || !node_of(end.log).empty())
    return;
  const uint64_t holds = held()[end.log];
  bool still = false;
  if (holds <= end.number) {
    Promise& promise = promises_[end.log];
    still = holds == end.number && promise.end == end.number && before != 0 && promise.round == before;
    promise = {end.number, holds == end.number ? round : 0};
  }
  MessageWriter message(*out);
  begin(message, kEnds);
  message.number(round);
  message.number(end.log.value);
  message.number(holds);
  message.number(still ? 1 : 0);
}

Result<bool> WriterLogs::take_end_message(std::string_view node, std::string_view kind, WordReader& in) {
  const auto round = in.number<uint64_t>();
  const uint64_t before = kind == kEnd ? in.number<uint64_t>() : 0;
  const LogId log{in.number<uint64_t>()};
  const Dot end{log, in.number<uint64_t>()};
  const bool still = kind == kEnds && in.number<unsigned>() != 0;
  if (kind != kEnd && kind != kEnds) return Error{ErrorCode::kNotFound, "a newer message about writers' logs"};
  if (!in.ok() || log.agreed() || log == LogId{}) {
    return Error{ErrorCode::kInvalid, "a malformed message about the end of a writer's log"};
  }
  if (kind == kEnd) {
    answer_end(node, round, before, end);
  } else {
    take_answer(node, round, end, still);
  }
  return false;
}

}  // namespace capstan
