#include "server/execution/receipt_writer.h"

#include <algorithm>

#include "base/mutant.h"
#include "server/shard/shard.h"

namespace capstan {
namespace {

// The largest replies that the log takes: of a write, of a write without an effect, and of a read.
constexpr size_t kMaxWriteReplyBytes = 64 << 10;
constexpr size_t kMaxIdleWriteReplyBytes = 4 << 10;
constexpr size_t kMaxReadReplyBytes = 64;
constexpr size_t kMaxUnloggedBytes = 256 << 10;

Receipt receipt_of(const Task& task, std::string_view reply) {
  Receipt receipt{task.ticket.caller, task.ticket.number, reply};
  if (reply.size() > kMaxWriteReplyBytes) {
    receipt.reply = kOmittedReply;
  } else if (const Transaction* const transaction = task.as<Transaction>()) {
    receipt.aborted = transaction->aborted;
    receipt.reply_ends = transaction->reply_ends;
  }
  return receipt;
}

// In a run, the limits apply to each command.
Remembered shorten_replies(const Run& run, const Remembered& result) {
  Remembered shortened;
  size_t begin = 0;
  for (const size_t end : result.reply_ends) {
    const std::string_view reply = std::string_view(result.reply).substr(begin, end - begin);
    const size_t command = shortened.reply_ends.size();
    if (reply.size() > kMaxReadReplyBytes && command < run.lone_reads.size() && run.lone_reads[command] != 0) {
      shortened.reply += hashed_reply(reply);
    } else {
      shortened.reply += reply.size() > kMaxWriteReplyBytes ? kOmittedReply : reply;
    }
    shortened.reply_ends.push_back(shortened.reply.size());
    begin = end;
  }
  return shortened;
}

bool publishes_messages(Evaluation& evaluation) {
  const auto is_message = [](const Event& event) { return event.event_class >= EventClass::kMessage; };
  return std::ranges::any_of(evaluation.events(), is_message) && !is_mutant(ReceiptMutant::kPublishesWithoutRecord);
}

}  // namespace

bool is_for_other_term(const Task& task, const Shard& shard) {
  return task.is_ticketed_call() && !shard.replica().leads_in(task.ticket.term) &&
         !is_mutant(ReceiptMutant::kIgnoresTerms);
}

void ReceiptWriter::append_unlogged(const Task& task, std::string& out) const {
  if (unlogged_.empty() || !task.ticket.follows_calls || is_mutant(ReceiptMutant::kOmitsEarlierReplies)) return;
  const auto found = unlogged_.find(ClientShard(task));
  if (found != unlogged_.end() && found->second.term == task.ticket.term)
    out.append(found->second.older).append(found->second.newer);
}

std::string_view ReceiptWriter::for_record(const Task& task, std::string_view reply, Evaluation& evaluation) {
  // The call had no effect, and runs again only for its reply.
  if (task.ticket.expected_hash != 0) {
    if (task.writes() && !is_mutant(ReceiptMutant::kKeepsRepeatedEffects)) {
      evaluation.effects().reset();
      evaluation.events().clear();
    }
    return {};
  }
  if (!task.is_ticketed_call()) {
    encoded_ = task.branch_request()->receipts;
    if (!encoded_.empty()) log_events(evaluation.events(), task.branch_request()->header.id, encoded_);
    return encoded_;
  }
  if ((evaluation.effects().empty() && !publishes_messages(evaluation)) || !task.gets_receipt()) return {};
  encoded_.clear();
  append_unlogged(task, encoded_);
  Encoder out(encoded_);
  receipt_of(task, reply).encode(out);
  if (!evaluation.events().empty())
    log_events(evaluation.events(), mix64(task.ticket.caller, task.shard), task.ticket.number, encoded_);
  return encoded_;
}

void ReceiptWriter::for_decision(const Task& task, const Remembered& result, const TransactionId& id,
                                 std::vector<ShardId> shards, std::string& out) {
  const Remembered kept = task.is_run()                               ? shorten_replies(*task.as<Run>(), result)
                          : result.reply.size() > kMaxWriteReplyBytes ? Remembered{.reply = std::string(kOmittedReply)}
                                                                      : result;
  append_unlogged(task, out);
  Encoder encoder(out);
  Receipt{task.ticket.caller, task.ticket.number, kept.reply, kept.aborted, kept.reply_ends, std::move(shards), id}
      .encode(encoder);
}

// No call follows a run, WATCH or WAIT before its answer or its decision.
void ReceiptWriter::note_reply(const Task& task, std::string_view reply, bool has_record) {
  if (has_record && unlogged_.empty() && task.writes()) return;
  const CallTicket& ticket = task.ticket;
  const bool has_receipt = ticket.is_lost || ticket.expected_hash != 0;
  if (has_receipt || (task.as<OwnedArguments>() == nullptr && task.as<Transaction>() == nullptr)) return;
  const bool writes = task.writes();
  if (has_record && writes) return void(unlogged_.erase(ClientShard(task)));
  Unlogged& unlogged = unlogged_[ClientShard(task)];
  if (std::exchange(unlogged.term, ticket.term) != ticket.term || !ticket.follows_calls) {
    unlogged.older.clear();
    unlogged.newer.clear();
  }
  if (unlogged.newer.size() > kMaxUnloggedBytes) unlogged.older = std::exchange(unlogged.newer, {});
  constexpr int64_t kKeepMs = 10'000;
  unlogged.keep_until_ms = host_.turn.monotonic_now_ms() + kKeepMs;
  Encoder out(unlogged.newer);
  const bool has_room = unlogged.newer.size() < kMaxUnloggedBytes / 8;
  if (reply.size() <= (writes && has_room ? kMaxIdleWriteReplyBytes : kMaxReadReplyBytes)) {
    receipt_of(task, reply).encode(out);
  } else {
    Receipt{ticket.caller, ticket.number, hashed_reply(reply)}.encode(out);
  }
}

void ReceiptWriter::forget_idle_callers() {
  const int64_t now_ms = host_.turn.monotonic_now_ms();
  absl::erase_if(unlogged_, [now_ms](const auto& each) { return each.second.keep_until_ms < now_ms; });
}

}  // namespace capstan
