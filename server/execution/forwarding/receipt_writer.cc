#include "server/execution/forwarding/receipt_writer.h"

#include <algorithm>

#include "base/hash.h"
#include "base/mutant.h"
#include "base/shared_bytes.h"
#include "server/config/memory_plan.h"
#include "server/execution/forwarding/forwarding.h"
#include "server/execution/replies/pending_replies.h"
#include "server/shard/shard.h"
#include "server/table/command_info.h"
#include "server/table/key_positions.h"

namespace capstan {
namespace {

// The largest replies in a short receipt, with and without an effect.
constexpr size_t kMaxWriteReplyBytes = 64 << 10;
constexpr size_t kMaxReadReplyBytes = 64;
constexpr size_t kMaxLargeReplyBytes = (1 << 20) + (64 << 10);  // a value of 1 MiB, with its key and framing
// Of a worker's large replies without an effect. It keeps at most twice as much.
constexpr size_t kMaxKeptBytes = 8 << 20;
constexpr int64_t kKeepMs = 10'000;

Receipt receipt_of(const Task& task, std::string_view reply) {
  Receipt receipt{task.ticket.caller, task.ticket.number, reply};
  if (const Transaction* const transaction = task.as<Transaction>()) {
    receipt.aborted = transaction->aborted;
    receipt.reply_ends = transaction->reply_ends;
  }
  return receipt;
}

void append_write(Receipt receipt, Encoder& out) {
  receipt.is_large = receipt.reply.size() > kMaxWriteReplyBytes;
  if (receipt.is_large)
    Receipt{receipt.caller, receipt.number, kOmittedReply, false, {}, receipt.shards, receipt.transaction}.encode(out);
  if (receipt.reply.size() <= kMaxLargeReplyBytes) receipt.encode(out);
}

void hash_keys(const CommandSpec& spec, std::span<const std::string_view> words, KeyHashes& hashes) {
  for_each_possible_key(spec, words, [&](size_t position) { hashes.push_back(hash64(words[position])); });
}

// Leaves out the sources of commands such as COPY and SUNIONSTORE.
void hash_changed_keys(const CommandSpec& spec, std::span<const std::string_view> words, KeyHashes& hashes) {
  if (!spec.key_use.contains("RO")) return hash_keys(spec, words, hashes);
  for (const UsedKey& key : used_keys(spec, words)) {
    if (!std::ranges::contains(key.use, "RO")) hashes.push_back(hash64(key.name));
  }
}

bool publishes_messages(Evaluation& evaluation) {
  return has_messages(evaluation.events()) && !is_mutant(ReceiptMutant::kPublishesWithoutRecord);
}

}  // namespace

bool is_for_other_term(const Task& task, const Shard& shard) {
  return task.is_ticketed_call() && !shard.replica().leads_in(task.ticket.term) &&
         !is_mutant(ReceiptMutant::kIgnoresTerms);
}

// The keys whose values a task's writes may change. They are collected at the first use.
class ReceiptWriter::WrittenKeys {
 public:
  // `record` has the keys whose names a script has computed. A transaction with locks has no single record.
  WrittenKeys(const Task& task, int64_t now_ms, const Record* record = nullptr)
      : task_(task), now_ms_(now_ms), record_(record) {}

  const ChangedKeyHashes& keys() {
    collect();
    return keys_;
  }
  bool only_renews() {
    collect();
    return only_renews_;
  }

 private:
  // A TTL that may end before a failover does counts as a deletion.
  bool is_renewal(const CommandSpec& spec, std::span<const std::string_view> words) const {
    constexpr int64_t kMinRenewalMs = 10'000;
    if (spec.new_expiry == nullptr) return false;
    return spec.new_expiry(words, now_ms_) >= now_ms_ + kMinRenewalMs ||
           is_mutant(ReceiptMutant::kTakesAnyTtlForRenewal);
  }

  void collect() {
    if (std::exchange(is_collected_, true)) return;
    task_.for_each_command([this](const CommandSpec& spec, Database, std::span<const std::string_view> words) {
      if ((spec.flags & kWrite) == 0 || is_renewal(spec, words)) return;
      only_renews_ = false;
      keys_.has_all |= spec.is(kSpansKeyspace);
      hash_changed_keys(spec, words, keys_.sorted);
    });
    if (record_ != nullptr && task_.invokes_script()) {
      for (const KeyEffect& effect : record_->keys) keys_.sorted.push_back(hash64(effect.key));
      keys_.has_all |= !record_->clears.empty();
    }
    std::ranges::sort(keys_.sorted);
    if (is_mutant(ReceiptMutant::kIgnoresWrittenKeys)) keys_ = {};
  }

  const Task& task_;
  const int64_t now_ms_;
  const Record* const record_;
  bool is_collected_ = false;
  bool only_renews_ = true;
  ChangedKeyHashes keys_;
};

// Returns nullptr if the calling node has all earlier replies of the connection.
ReceiptWriter::Unlogged* ReceiptWriter::find_unlogged(const Task& task) {
  if (unlogged_.empty() || !task.ticket.follows_calls) return nullptr;
  const auto found = unlogged_.find(ClientShard(task));
  return found != unlogged_.end() && found->second.term == task.ticket.term ? &found->second : nullptr;
}

// ---- delivery

// A script may compute the names of the keys that it changes.
bool ReceiptWriter::awaits_delivery(const Task& task) {
  Unlogged* const unlogged = task.writes() ? find_unlogged(task) : nullptr;
  if (unlogged == nullptr) return false;
  follow_delivery(task, *unlogged);
  if (!unlogged->replies.has_unprotected() || is_mutant(ReceiptMutant::kDestroysUnloggedReplies)) return false;
  unlogged->keep_until_ms = host_.turn.monotonic_now_ms() + kKeepMs;
  if (task.invokes_script()) return true;
  return !unlogged->replies.can_protect(WrittenKeys(task, host_.turn.now_ms()).keys());
}

// Forgets the replies that have arrived, and asks about those that have left since.
void ReceiptWriter::follow_delivery(const Task& task, Unlogged& unlogged) {
  Probe& probe = unlogged.probe;
  if (probe.total != 0 && replies_.window().has_arrived({unlogged.node, true}, probe.total)) {
    unlogged.replies.note_delivered(probe.call);
    probe.total = 0;
  }
  if (probe.total != 0 || !unlogged.replies.needs_confirmation() || !host_.peers.connected(unlogged.node)) return;
  const uint64_t answered = std::min(pending_.last_answered_call(ClientShard(task)), task.reply_to.place - 1);
  if (answered > probe.call) probe = {replies_.ask_for_acknowledgement(unlogged.node, task.shard), answered};
}

std::vector<ClientShard> ReceiptWriter::on_link_lost(unsigned node) {
  std::vector<ClientShard> waiting;
  for (auto& [key, each] : unlogged_) {
    if (each.node != node) continue;
    each.probe = {};
    if (each.replies.has_unprotected()) waiting.push_back(key);
  }
  return waiting;
}

// ---- receipts

void ReceiptWriter::append_unlogged(const Task& task, WrittenKeys& written, std::string& out) {
  Unlogged* const unlogged = find_unlogged(task);
  if (unlogged == nullptr || is_mutant(ReceiptMutant::kOmitsEarlierReplies)) return;
  unlogged->replies.append_to(
      out, [&written]() -> const ChangedKeyHashes& { return written.keys(); },
      [&](size_t bytes) { return budget_.spend(bytes, !written.only_renews()); });
}

// In a run, the limits apply to each command. A write cannot wait for a read of its own run, so such a read has no
// limit but that of the run's replies.
void ReceiptWriter::append_run(const Task& task, WrittenKeys& written, const Receipt& whole, Encoder& out) {
  const Run& run = *task.as<Run>();
  const auto is_worth_logging = [&](const TransactionCommand& read, size_t bytes) {
    KeyHashes keys;
    hash_keys(*read.spec, read.arguments.words(), keys);
    return written.keys().has_any(keys) || budget_.spend(bytes, !written.only_renews());
  };
  Receipt receipt = whole;
  size_t short_bytes = 0;
  for (const bool is_large : {false, true}) {
    std::string replies;
    for (size_t i = 0, begin = 0; i < whole.reply_ends.size(); begin = whole.reply_ends[i++]) {
      const std::string_view reply = whole.reply.substr(begin, whole.reply_ends[i] - begin);
      const bool is_read = i < run.lone_reads.size() && run.lone_reads[i] != 0;
      const bool is_short = reply.size() <= (is_read ? kMaxReadReplyBytes : kMaxWriteReplyBytes);
      const auto is_logged = [&] {
        return is_read ? is_worth_logging(run.commands[i], reply.size()) : reply.size() <= kMaxLargeReplyBytes;
      };
      if (is_short || (is_large && is_logged())) {
        replies += reply;
      } else {
        replies += is_read ? hashed_reply(reply) : std::string(kOmittedReply);
      }
      receipt.reply_ends[i] = replies.size();
    }
    receipt.reply = replies;
    receipt.is_large = is_large;
    if (!is_large || replies.size() > short_bytes) receipt.encode(out);
    short_bytes = replies.size();
    if (short_bytes == whole.reply.size()) return;
  }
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
  budget_.begin_record(forwarded_bytes(task), host_.turn.monotonic_now_ms());
  WrittenKeys written(task, host_.turn.now_ms(), &evaluation.effects().record());
  append_unlogged(task, written, encoded_);
  Encoder out(encoded_);
  append_write(receipt_of(task, reply), out);
  if (!evaluation.events().empty())
    log_events(evaluation.events(), mix64(task.ticket.caller, task.shard), task.ticket.number, encoded_);
  return encoded_;
}

void ReceiptWriter::for_decision(const Task& task, const Remembered& result, const TransactionId& id,
                                 std::vector<ShardId> shards, std::string& out) {
  budget_.begin_record(forwarded_bytes(task), host_.turn.monotonic_now_ms());
  WrittenKeys written(task, host_.turn.now_ms());
  append_unlogged(task, written, out);
  Encoder encoder(out);
  Receipt receipt{
      task.ticket.caller, task.ticket.number, result.reply, result.aborted, result.reply_ends, std::move(shards), id};
  if (!task.is_run()) return append_write(std::move(receipt), encoder);
  append_run(task, written, receipt, encoder);
  // The connection's next run may start before this one replies, and must not log the same replies again.
  if (Unlogged* const unlogged = find_unlogged(task)) unlogged->replies.forget_appended_large();
}

void ReceiptWriter::forget_logged(const Task& task) {
  const auto found = unlogged_.find(ClientShard(task));
  if (found == unlogged_.end()) return;
  found->second.replies.forget_appended();
  if (found->second.replies.empty() || !task.ticket.follows_calls) unlogged_.erase(found);
}

void ReceiptWriter::keep_large(const Task& task, std::string_view reply, Unlogged& unlogged) {
  UnloggedReplies::LargeReply kept{.call = task.reply_to.place, .number = task.ticket.number, .position = kept_bytes_};
  task.for_each_command([&kept](const CommandSpec& spec, Database, auto words) { hash_keys(spec, words, kept.keys); });
  if (reply.size() > kMaxLargeReplyBytes) return unlogged.replies.add_dropped(kept.call, kept.keys);
  Receipt receipt = receipt_of(task, reply);
  receipt.is_large = true;
  Encoder out(kept.receipt);
  receipt.encode(out);
  kept_bytes_ += sizeof kept + kept.receipt.size();
  const Settings& settings = host_.turn.settings();
  const size_t limit =
      std::clamp<size_t>(plan_memory(settings).receipts / 2 / settings.io_threads, kMaxLargeReplyBytes, kMaxKeptBytes);
  const bool sweeps = kept.position / limit != kept_bytes_ / limit;
  unlogged.replies.add_large(std::move(kept));
  if (!sweeps) return;
  for (auto& [key, each] : unlogged_) each.replies.drop_before(kept_bytes_ - limit);
}

size_t ReceiptWriter::memory_bytes() const {
  size_t bytes = 0;
  for (const auto& [key, each] : unlogged_) bytes += each.replies.memory_bytes();
  return bytes;
}

// No call follows a run, WATCH or WAIT before its answer or its decision.
void ReceiptWriter::note_reply(const Task& task, std::string_view reply, bool has_record) {
  if (has_record && unlogged_.empty() && task.writes()) return;
  const CallTicket& ticket = task.ticket;
  const bool has_receipt = ticket.is_lost || ticket.expected_hash != 0;
  if (has_receipt || (task.as<OwnedArguments>() == nullptr && task.as<Transaction>() == nullptr)) return;
  if (has_record && task.writes()) return forget_logged(task);
  Unlogged& unlogged = unlogged_[ClientShard(task)];
  if (std::exchange(unlogged.term, ticket.term) != ticket.term || !ticket.follows_calls) {
    unlogged.replies.clear();
    unlogged.probe = {};
  }
  unlogged.node = task.remote->node;
  unlogged.keep_until_ms = host_.turn.monotonic_now_ms() + kKeepMs;
  Encoder out(unlogged.replies.add_short(task.reply_to.place, ticket.number));
  if (reply.size() <= kMaxReadReplyBytes) return receipt_of(task, reply).encode(out);
  Receipt{ticket.caller, ticket.number, hashed_reply(reply)}.encode(out);
  keep_large(task, reply, unlogged);
}

void ReceiptWriter::forget_idle_callers() {
  if (encoded_.capacity() > kLargeBytes) std::string().swap(encoded_);
  const int64_t now_ms = host_.turn.monotonic_now_ms();
  absl::erase_if(unlogged_, [now_ms](const auto& each) { return each.second.keep_until_ms < now_ms; });
}

}  // namespace capstan
