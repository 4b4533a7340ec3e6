#include "server/execution/receipt_writer.h"

#include <algorithm>

#include "base/hash.h"
#include "base/mutant.h"
#include "base/shared_bytes.h"
#include "server/config/memory_plan.h"
#include "server/execution/forwarding.h"
#include "server/shard/shard.h"
#include "server/table/command_info.h"
#include "server/table/key_positions.h"

namespace capstan {
namespace {

// The largest replies in a short receipt, with and without an effect.
constexpr size_t kMaxWriteReplyBytes = 64 << 10;
constexpr size_t kMaxReadReplyBytes = 64;
constexpr size_t kMaxLargeReplyBytes = (1 << 20) + (64 << 10);  // a value of 1 MiB, with its key and framing
constexpr size_t kMaxUnloggedBytes = 256 << 10;
// Limits on large replies without an effect.
constexpr size_t kMaxCarriedBytes = 4 << 20;  // by one record
constexpr size_t kMaxKeptBytes = 8 << 20;     // by the worker, and at most twice as much
constexpr ptrdiff_t kKeptPastRecord = 32;     // replies of a connection; each of its writes visits them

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

using KeyHashes = absl::InlinedVector<uint64_t, 2>;

void hash_keys(const CommandSpec& spec, std::span<const std::string_view> words, KeyHashes& hashes) {
  for_each_possible_key(spec, words, [&](size_t position) { hashes.push_back(hash64(words[position])); });
}

// Leaves out the sources of commands such as COPY and SUNIONSTORE.
void hash_changed_keys(const CommandSpec& spec, std::span<const std::string_view> words, KeyHashes& hashes) {
  if (spec.key_use.find("RO") == std::string_view::npos) return hash_keys(spec, words, hashes);
  for (const UsedKey& key : used_keys(spec, words)) {
    if (std::ranges::count(key.use, "RO") == 0) hashes.push_back(hash64(key.name));
  }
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

// The keys whose values a task's writes may change. They are collected at the first use.
class ReceiptWriter::WrittenKeys {
 public:
  // `record` has the keys whose names a script has computed. A transaction with locks has no single record.
  WrittenKeys(const Task& task, int64_t now_ms, const Record* record = nullptr)
      : task_(task), now_ms_(now_ms), record_(record) {}

  bool has_any(std::span<const uint64_t> keys) {
    collect();
    if (is_mutant(ReceiptMutant::kIgnoresWrittenKeys)) return false;
    return has_all_keys_ ||
           std::ranges::any_of(keys, [this](uint64_t key) { return std::ranges::binary_search(keys_, key); });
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
      has_all_keys_ |= spec.is(kSpansKeyspace);
      hash_changed_keys(spec, words, keys_);
    });
    if (record_ != nullptr && task_.invokes_script()) {
      for (const KeyEffect& effect : record_->keys) keys_.push_back(hash64(effect.key));
      has_all_keys_ |= !record_->clears.empty();
    }
    std::ranges::sort(keys_);
  }

  const Task& task_;
  const int64_t now_ms_;
  const Record* const record_;
  bool is_collected_ = false;
  bool only_renews_ = true;
  bool has_all_keys_ = false;
  KeyHashes keys_;
};

bool ReceiptWriter::should_log(WrittenKeys& written, std::span<const uint64_t> read_keys, size_t bytes) {
  return written.has_any(read_keys) || budget_.spend(bytes, !written.only_renews());
}

void ReceiptWriter::append_unlogged(const Task& task, WrittenKeys& written, std::string& out) {
  if (unlogged_.empty() || !task.ticket.follows_calls || is_mutant(ReceiptMutant::kOmitsEarlierReplies)) return;
  const auto found = unlogged_.find(ClientShard(task));
  if (found == unlogged_.end() || found->second.term != task.ticket.term) return;
  Unlogged& unlogged = found->second;
  out.append(unlogged.older).append(unlogged.newer);
  const size_t limit = out.size() + kMaxCarriedBytes;
  // The newest answers are the least likely to have arrived.
  for (auto each = unlogged.large.rbegin(); each != unlogged.large.rend(); ++each) {
    each->is_logged = out.size() < limit && should_log(written, each->keys, each->receipt.size());
    if (each->is_logged) out += each->receipt;
  }
}

// In a run, the limits apply to each command.
void ReceiptWriter::append_run(const Task& task, WrittenKeys& written, const Receipt& whole, Encoder& out) {
  const Run& run = *task.as<Run>();
  const auto is_worth_logging = [&](const TransactionCommand& read, size_t bytes) {
    KeyHashes keys;
    hash_keys(*read.spec, read.arguments.words(), keys);
    return should_log(written, keys, bytes);
  };
  Receipt receipt = whole;
  size_t short_bytes = 0;
  for (const bool is_large : {false, true}) {
    std::string replies;
    for (size_t i = 0, begin = 0; i < whole.reply_ends.size(); begin = whole.reply_ends[i++]) {
      const std::string_view reply = whole.reply.substr(begin, whole.reply_ends[i] - begin);
      const bool is_read = i < run.lone_reads.size() && run.lone_reads[i] != 0;
      const bool is_short = reply.size() <= (is_read ? kMaxReadReplyBytes : kMaxWriteReplyBytes);
      const bool fits = is_large && reply.size() <= kMaxLargeReplyBytes;
      if (is_short || (fits && (!is_read || is_worth_logging(run.commands[i], reply.size())))) {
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
  if (const auto found = unlogged_.find(ClientShard(task)); found != unlogged_.end())
    std::erase_if(found->second.large, [](const LargeReply& each) { return each.is_logged; });
}

// A large reply that the record did not carry stays, because a later write may name its key.
void ReceiptWriter::forget_logged(const Task& task) {
  const auto found = unlogged_.find(ClientShard(task));
  if (found == unlogged_.end()) return;
  std::vector<LargeReply>& large = found->second.large;
  std::erase_if(large, [](const LargeReply& each) { return each.is_logged; });
  if (large.empty() || !task.ticket.follows_calls) return unlogged_.erase(found);
  large.erase(large.begin(), large.end() - std::min(std::ssize(large), kKeptPastRecord));
  found->second.older.clear();
  found->second.newer.clear();
}

void ReceiptWriter::keep_large(const Task& task, std::string_view reply, Unlogged& unlogged) {
  LargeReply kept{.number = task.ticket.number, .position = kept_bytes_};
  task.for_each_command([&kept](const CommandSpec& spec, Database, auto words) { hash_keys(spec, words, kept.keys); });
  Receipt receipt = receipt_of(task, reply);
  receipt.is_large = true;
  Encoder out(kept.receipt);
  receipt.encode(out);
  kept_bytes_ += sizeof kept + kept.receipt.size();
  const Settings& settings = host_.turn.settings();
  const size_t limit =
      std::clamp<size_t>(plan_memory(settings).receipts / 2 / settings.io_threads, kMaxLargeReplyBytes, kMaxKeptBytes);
  const bool sweeps = kept.position / limit != kept_bytes_ / limit;
  unlogged.large.push_back(std::move(kept));
  if (!sweeps) return;
  for (auto& [key, each] : unlogged_) {
    std::erase_if(each.large, [&](const LargeReply& old) { return old.position + limit < kept_bytes_; });
    each.large.shrink_to_fit();
  }
}

size_t ReceiptWriter::memory_bytes() const {
  size_t bytes = 0;
  for (const auto& [key, each] : unlogged_) {
    bytes += each.older.size() + each.newer.size();
    for (const LargeReply& reply : each.large) bytes += sizeof reply + reply.receipt.size();
  }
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
    unlogged.older.clear();
    unlogged.newer.clear();
    unlogged.large.clear();
  }
  // After a broken link, reads run again. Their first replies must not replace the new ones.
  while (!unlogged.large.empty() && unlogged.large.back().number >= ticket.number) unlogged.large.pop_back();
  if (unlogged.newer.size() > kMaxUnloggedBytes) unlogged.older = std::exchange(unlogged.newer, {});
  constexpr int64_t kKeepMs = 10'000;
  unlogged.keep_until_ms = host_.turn.monotonic_now_ms() + kKeepMs;
  Encoder out(unlogged.newer);
  if (reply.size() <= kMaxReadReplyBytes) return receipt_of(task, reply).encode(out);
  Receipt{ticket.caller, ticket.number, hashed_reply(reply)}.encode(out);
  if (reply.size() <= kMaxLargeReplyBytes) keep_large(task, reply, unlogged);
}

void ReceiptWriter::forget_idle_callers() {
  if (encoded_.capacity() > kLargeBytes) std::string().swap(encoded_);
  const int64_t now_ms = host_.turn.monotonic_now_ms();
  absl::erase_if(unlogged_, [now_ms](const auto& each) { return each.second.keep_until_ms < now_ms; });
}

}  // namespace capstan
