#include "server/execution/transactions/coordinator.h"

#include <algorithm>

#include "base/check.h"
#include "formats/protocol/error_table.h"
#include "server/shard/transactions/transaction_mutant.h"
#include "server/table/call.h"

namespace capstan {
namespace {

bool commits_separately(const TransactionHeader& header) {
  return header.is_run && is_mutant(TransactionMutant::kRunsCommitSeparately);
}

bool fits(const BranchReply& reply, size_t expected_results, bool is_executing) {
  if (reply.unfinished)
    return is_executing && reply.status == BranchReply::Status::kOpen && reply.results.size() <= expected_results;
  return reply.status > BranchReply::Status::kCommitted || reply.results.size() == expected_results;
}

bool has_write_call(const std::vector<BranchCall>& calls) {
  return std::ranges::any_of(calls, [](const BranchCall& call) { return (call.spec->flags & kWrite) != 0; });
}

}  // namespace

Coordinator::Coordinator(TransactionHeader header, bool has_write_quorum, bool has_receipts)
    : header_(std::move(header)), has_write_quorum_(has_write_quorum), has_receipts_(has_receipts) {
  shards_[header_.id.home].state = ShardPart::State::kOpen;
}

BranchRequest& Coordinator::send(ShardId shard, BranchRequest::Kind kind) {
  using enum BranchRequest::Kind;
  ShardPart& part = shards_.at(shard);
  CHECK(kind != kCalls || phase_ == Phase::kExecuting, "transactions rule 3: no lock is taken after readers confirm");
  CHECK(kind != kDecide || awaited_ == 0 || commits_separately(header_),
        "transactions rule 3: readers confirm before the decision");
  CHECK(kind != kDecide || (phase_ == Phase::kDeciding && shard == decider_) || commits_separately(header_),
        "runs rule 2: one shard decides for all");
  CHECK(kind != kPrepare || shard != header_.id.home || !part.writes, "transactions rule 5: the home never prepares");
  CHECK(!part.awaited, "transactions rule 2: a branch gets one request at a time");
  part.awaited = true;
  ++awaited_;
  return messages_.emplace_back(Message{shard, {.kind = kind, .header = header_}}).request;
}

// Sends a request whose reply is not needed. A branch that misses it asks the home shard.
BranchRequest& Coordinator::notify(ShardId shard, BranchRequest::Kind kind) {
  CHECK(kind != BranchRequest::Kind::kAbort || phase_ <= Phase::kPreparing,
        "transactions rule 5: no abort follows a possible decision");
  return messages_.emplace_back(Message{shard, {.kind = kind, .header = header_}, false}).request;
}

// ---- calls

BranchRequest& Coordinator::send_to_open_branch(ShardId shard) {
  ShardPart& part = shards_.at(shard);
  BranchRequest& request = send(shard, BranchRequest::Kind::kCalls);
  request.number = ++part.requests;
  request.seals = part.seals;
  request.then_prepare = part.then_prepare;
  return request;
}

Coordinator::Ticket Coordinator::add_call(ShardId shard, BranchCall call) {
  ShardPart& part = shards_[shard];
  if (header_.is_run) part.unsent_ranks.push_back({call.position, ++calls_});
  unsent_bytes_ += sizeof call + call.arguments.unshared_bytes();
  for (const GuestKey& guest : call.guests) unsent_bytes_ += guest.copy.size();
  part.unsent.push_back(std::move(call));
  return {shard, part.unsent.size() - 1};
}

// A shard that is the only writer commits without preparing.
bool Coordinator::needs_two_phases() const {
  return std::ranges::count_if(shards_, [this](const auto& each) {
           return (has_receipts_ && each.first == header_.id.home) || each.second.writes ||
                  has_write_call(each.second.unsent);
         }) > 1;
}

bool Coordinator::has_writer_besides_home() const {
  return std::ranges::any_of(shards_,
                             [this](const auto& each) { return each.second.writes && each.first != header_.id.home; });
}

void Coordinator::send_calls(bool last, bool denies_oom) {
  CHECK(phase_ == Phase::kExecuting && awaited_ == 0);
  const bool prepares = last && needs_two_phases() && !commits_separately(header_);
  unsent_bytes_ = result_count_ = result_bytes_ = 0;
  for (auto& [shard, part] : shards_) {
    if (part.unsent.empty()) continue;
    part.then_prepare = prepares && shard != header_.id.home;
    part.results.clear();
    BranchRequest& request = send_to_open_branch(shard);
    request.denies_oom = denies_oom;
    part.state = ShardPart::State::kOpen;
    part.expected_results = part.unsent.size();
    part.ranks = std::exchange(part.unsent_ranks, {});
    request.calls = std::exchange(part.unsent, {});
  }
}

void Coordinator::add_events(uint32_t position, std::string events) {
  if (!events.empty()) events_.emplace_back(EventRank{position, ++calls_}, std::move(events));
}

bool Coordinator::rerun_at(Hlc timestamp) {
  CHECK(phase_ == Phase::kExecuting && awaited_ == 0);
  if (!std::ranges::all_of(shards_, [](const auto& each) { return each.second.state == ShardPart::State::kOpen; }))
    return false;
  header_.timestamp = timestamp != header_.timestamp ? timestamp : Hlc{timestamp.value + 1};
  window_ = {};
  events_.clear();
  for (auto& [shard, part] : shards_) send(shard, BranchRequest::Kind::kCalls).number = ++part.requests;
  return true;
}

// ---- commit

void Coordinator::seal(bool home_needs_sealing) {
  shards_[header_.id.home].needs_sealing = home_needs_sealing;
  for (auto& [shard, part] : shards_) {
    part.seals = part.needs_sealing;
    part.then_prepare = false;
    if (part.seals) send_to_open_branch(shard);
  }
}

// All locks are taken now. So a reader that still has its locks has read at one point in time with all the others.
void Coordinator::commit(bool home_writes) {
  CHECK(phase_ == Phase::kExecuting && awaited_ == 0);
  phase_ = Phase::kPreparing;
  if (commits_separately(header_)) {
    phase_ = Phase::kCommitting;
    for (const auto& each : shards_) send(each.first, BranchRequest::Kind::kDecide);
    return;
  }
  shards_[header_.id.home].writes = home_writes;
  for (const auto& [shard, part] : shards_) {
    const bool needs_home = decider_ || part.state == ShardPart::State::kPrepared || !events_.empty();
    if (part.writes) decider_ = needs_home ? header_.id.home : shard;
  }
  if (has_receipts_ && (decider_ || !events_.empty())) decider_ = header_.id.home;
  for (auto& [shard, part] : shards_) {
    CHECK(!part.writes || decider_ == shard || decider_ == header_.id.home,
          "transactions rule 5: only the home decides for other writers");
    if (part.state != ShardPart::State::kOpen || shard == decider_) continue;
    const bool skips = !part.writes && is_mutant(TransactionMutant::kReadersDoNotConfirm);
    skips ? notify(shard, BranchRequest::Kind::kAbort) : send(shard, BranchRequest::Kind::kPrepare);
  }
  advance();
}

void Coordinator::repeat_commits(const TransactionId& id, Hlc time, std::span<const ShardId> shards) {
  notify(header_.id.home, BranchRequest::Kind::kAbort);
  phase_ = events_.empty() ? Phase::kCommitting : Phase::kApplying;
  decider_ = header_.id.home;
  for (const ShardId shard : shards) {
    shards_[shard].state = ShardPart::State::kPrepared;
    BranchRequest& request = send(shard, BranchRequest::Kind::kCommit);
    request.header.id = id;
    request.commit_time = time;
  }
  advance();
}

void Coordinator::advance() {
  if (awaited_ == 0 && phase_ == Phase::kPreparing) {
    decider_ ? decide() : after_decision();
  } else if (awaited_ == 0 && phase_ == Phase::kDeciding) {
    after_decision();
  }
  if (awaited_ == 0 && phase_ == Phase::kApplying) phase_ = Phase::kPublishing;
  if (awaited_ == 0 && phase_ == Phase::kCommitting) phase_ = Phase::kDone;
}

void Coordinator::decide() {
  phase_ = Phase::kDeciding;
  for (const auto& [shard, part] : shards_) {
    if (part.state == ShardPart::State::kPrepared) prepared_.push_back(shard);
  }
  BranchRequest& request = send(*decider_, BranchRequest::Kind::kDecide);
  request.participants = prepared_;
  request.commit_time = Hlc{time_.value + 1};
  request.keeps_locks = shards_[*decider_].keeps_locks = !events_.empty();
}

void Coordinator::after_decision() {
  if (events_.empty()) return send_commits();
  phase_ = Phase::kApplying;
  if (is_mutant(TransactionMutant::kPublishesBeforeCommits)) return;
  for (const ShardId shard : prepared_) {
    BranchRequest& request = send(shard, BranchRequest::Kind::kCommit);
    request.commit_time = time_;
    request.keeps_locks = shards_[shard].keeps_locks = true;
  }
}

std::vector<Event> Coordinator::events() {
  std::ranges::sort(events_, {}, [](const auto& each) { return each.first; });
  std::vector<Event> all;
  for (const auto& each : events_) decode_events(each.second, all);
  return all;
}

void Coordinator::on_published() {
  CHECK(phase_ == Phase::kPublishing, "runs rule 9: messages leave after the commits");
  send_commits();
  advance();
}

// As on one shard, a write without an effect waits for W too. It may be the repetition of one that missed its quorum.
void Coordinator::send_commits() {
  phase_ = Phase::kCommitting;
  for (const auto& [shard, part] : shards_) {
    const bool awaits_quorum = has_write_quorum_ && (part.writes || !decider_);
    if (!part.unconfirmed && (part.state == ShardPart::State::kPrepared || awaits_quorum)) {
      send(shard, BranchRequest::Kind::kCommit).commit_time = time_;
    } else if (part.keeps_locks) {
      notify(shard, BranchRequest::Kind::kCommit).commit_time = time_;
    }
  }
}

// ---- endings

void Coordinator::end(Ending ending, std::string_view error) {
  CHECK(ending != Ending::kCommitted, "transactions rule 7: only the last commit ends a transaction as committed");
  phase_ = Phase::kDone;
  ending_ = ending;
  error_ = error;
  awaited_ = 0;
}

void Coordinator::abort(Ending ending, std::string_view error) {
  if (phase_ > Phase::kPreparing) return;
  met_bulk_write_ = error == kBulkWriteError;
  for (const auto& [shard, part] : shards_) {
    if (part.state == ShardPart::State::kOpen || part.state == ShardPart::State::kPrepared)
      notify(shard, BranchRequest::Kind::kAbort);
  }
  end(ending, error);
}

// ---- replies

void Coordinator::on_reply(ShardId shard, BranchReply reply) {
  if (phase_ == Phase::kDone) return;
  ShardPart& part = shards_.at(shard);
  CHECK(std::exchange(part.awaited, false));
  --awaited_;
  const size_t expected_results = std::exchange(part.expected_results, 0);
  if (!fits(reply, expected_results, phase_ == Phase::kExecuting)) {
    on_error(part, kMalformedReplyError);
  } else if (reply.status == BranchReply::Status::kFailed || reply.status == BranchReply::Status::kReturned) {
    on_error(part, reply.error);
  } else if (reply.status == BranchReply::Status::kAborted) {
    part.state = ShardPart::State::kEnded;
    was_disturbed_ = reply.was_sliced;
    on_error(part, "TRYAGAIN");
  } else {
    part.expected_results = expected_results - reply.results.size();
    if (reply.unfinished) send_to_open_branch(shard);
    on_answer(part, std::move(reply));
  }
  advance();
}

void Coordinator::on_answer(ShardPart& part, BranchReply reply) {
  for (size_t i = 0; i < reply.results.size() && header_.is_run; ++i) {
    std::string& events = reply.results[i].events;
    if (!events.empty()) events_.emplace_back(part.ranks[part.results.size() + i], std::move(events));
  }
  result_count_ += reply.results.size();
  for (const CallResult& result : reply.results) result_bytes_ += result.reply.size();
  if (part.results.empty()) part.results.swap(reply.results);
  std::ranges::move(reply.results, std::back_inserter(part.results));
  part.needs_sealing = reply.needs_sealing;
  has_advanced_ |= reply.was_sliced;
  if (reply.window) window_.intersect(*reply.window);
  if (phase_ == Phase::kExecuting) part.writes = reply.writes;
  if (reply.status == BranchReply::Status::kOpen) return;
  part.state = reply.status == BranchReply::Status::kPrepared ? ShardPart::State::kPrepared : ShardPart::State::kEnded;
  part.position = reply.position;
  if (phase_ == Phase::kDeciding) time_ = reply.time;
  if (part.state == ShardPart::State::kPrepared) time_ = std::max(time_, reply.time);
}

void Coordinator::on_error(ShardPart& part, std::string_view error) {
  const ErrorClass& kind = classify_error(error);
  if (phase_ > Phase::kDeciding && kind.effect == ErrorClass::Effect::kApplied) {
    part.state = ShardPart::State::kEnded;
    if (error_.empty()) error_ = error;
  } else if (phase_ > Phase::kDeciding) {
    ending_ = Ending::kUncertain;
    error_ = kNotAppliedError;
    part.unconfirmed = true;
  } else if (phase_ == Phase::kDeciding && kind.effect == ErrorClass::Effect::kUnknown) {
    end(Ending::kUncertain, error);  // the participants ask the home shard
  } else {
    phase_ = std::min(phase_, Phase::kPreparing);
    abort(kind.cause == ErrorClass::Cause::kInterrupted ? Ending::kRetry : Ending::kFailed, error);
  }
}

// ---- questions

std::vector<ShardId> Coordinator::awaited() const {
  std::vector<ShardId> shards;
  for (const auto& [shard, part] : shards_) {
    if (part.awaited) shards.push_back(shard);
  }
  return shards;
}

std::vector<ShardId> Coordinator::shards() const {
  std::vector<ShardId> all;
  all.reserve(shards_.size());
  for (const auto& each : shards_) all.push_back(each.first);
  return all;
}

bool Coordinator::lacks_confirmation(ShardId shard) const {
  const auto part = shards_.find(shard);
  return part != shards_.end() && part->second.unconfirmed;
}

bool Coordinator::may_forget_decision() const {
  if (prepared_.empty()) return false;
  if (is_mutant(TransactionMutant::kForgetsDecisionEarly)) return phase_ >= Phase::kCommitting;
  if (phase_ != Phase::kDone || ending_ != Ending::kCommitted) return false;
  CHECK(awaited().empty(), "transactions rule 6: a decision is kept until every participant has answered");
  return true;
}

std::vector<std::pair<ShardId, Dot>> Coordinator::positions() const {
  std::vector<std::pair<ShardId, Dot>> all;
  for (const auto& [shard, part] : shards_) {
    if (part.position.number != 0) all.emplace_back(shard, part.position);
  }
  return all;
}

}  // namespace capstan
