#include "server/replication/transfer/rebuild_driver.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/check.h"
#include "base/mutant.h"
#include "server/process/log.h"
#include "server/replication/history/log_history.h"
#include "server/replication/repair_wire.h"

namespace capstan {

namespace {

constexpr consensus::Time kRebuildRetry = 100 * consensus::kMillisecond;
constexpr consensus::Time kRepairAlignTimeout = 10'000 * consensus::kMillisecond;
constexpr int64_t kLeadingSourceTimeoutMs = 60'000;
constexpr int64_t kOtherSourceTimeoutMs = 5'000;

}  // namespace

RebuildDriver::RebuildDriver(ShardId shard, LogId log, Services services, uint64_t seed)
    : shard_(shard),
      log_(log),
      services_(std::move(services)),
      source_(shard, log, services_.keyspace),
      last_id_(seed) {}

bool RebuildDriver::lacks_records() const {
  return group().needs_rebuild() || group().rebuilding() ||
         (services_.writers.lacks_what_was_cut() && !group().leads());
}

bool RebuildDriver::wanted() const {
  if (!repair_ || rebuild_->begun()) return lacks_records();
  return !lacks_records() && services_.whole() && group().term() == repair_->term && !services_.leader().empty();
}

bool RebuildDriver::start_repair(std::string_view source, const std::vector<MerkleBucket>& buckets, Time now) {
  if (rebuild_ || lacks_records() || !services_.whole() || group().leads() || !services_.replica.make_room())
    return false;
  rebuild_.emplace(shard_, log_, ++last_id_, std::string(source), services_.keyspace);
  rebuild_->replace_only(buckets);
  repair_ = Repair{group().term(), now + kRepairAlignTimeout, totals_.bytes};
  retry_at_ = now;
  log_warning("shard " + std::to_string(shard_) + ": repairing " + std::to_string(buckets.size()) + " buckets from " +
              std::string(source));
  return true;
}

bool RebuildDriver::start_self_repair(std::string_view source, Time now) {
  if (!start_repair(source, services_.keyspace.lost().buckets(), now)) return false;
  rebuild_->restore_lost_keys();
  return true;
}

// Ends the transfer, complete or not.
void RebuildDriver::close() {
  if (!rebuild_) return;
  totals_.keys += rebuild_->keys();
  if (finished_) ++totals_.transfers;
  resp::OutputBuffer* const out = services_.to_node(rebuild_->source());
  if (out != nullptr && (repair_ || supports(services_.protocol_version(), Capability::kLogHistory)))
    rebuild_->release_source(*out);
  if (repair_) {
    repair_outcome_ = {finished_ ? "" : "the transfer from " + rebuild_->source() + " was interrupted"};
    repair_outcome_.repaired_keys = rebuild_->changed_keys();
    repair_outcome_.bytes = totals_.bytes - repair_->bytes_before;
    totals_.repaired_keys += rebuild_->changed_keys();
  }
  repair_.reset();
  finished_.reset();
  rebuild_.reset();
}

std::optional<Clock> RebuildDriver::needed(Time now) const {
  return source_.needed(services_.history.files().lost()[log_], now / consensus::kMillisecond);
}

// A replica asks one question at a time, so a new one replaces the last.
Result<> RebuildDriver::take_question(std::string_view node, std::span<const std::string_view> words, Time now) {
  questions_.erase(std::string(node));
  Question question{{words.begin(), words.end()}};
  if (services_.whole()) question.fetch.start(services_.keyspace.fetcher(), source_.plan_answer(words));
  if (is_answerable(question)) return answer(node, question, now);
  questions_.emplace(node, std::move(question));
  return {};
}

bool RebuildDriver::is_answerable(Question& question) {
  if (question.fetch.is_running()) return false;
  if (!question.archived) {
    std::optional<Clock> from =
        RebuildSource::continues_from(std::vector<std::string_view>(question.words.begin(), question.words.end()));
    if (!from || services_.history.is_in_memory(*from)) return true;
    question.archived.emplace(services_.history, std::move(*from));
  }
  return question.archived->collect();
}

void RebuildDriver::answer_fetched(Time now) {
  for (auto next = questions_.begin(); next != questions_.end();) {
    const auto each = next++;
    if (!is_answerable(each->second)) continue;
    if (const Result<> done = answer(each->first, each->second, now); !done)
      log_warning("node " + each->first + ": " + done.error().message);
    questions_.erase(each);
  }
}

Result<> RebuildDriver::answer(std::string_view node, const Question& question, Time now) {
  const std::vector<std::string_view> words(question.words.begin(), question.words.end());
  resp::OutputBuffer* const out = services_.to_node(node);
  if (out == nullptr) return {};
  const WriterLogs& writers = services_.writers;
  // An older node would take lost keys for absent ones.
  const lmdb_store::Keyspace& keyspace = services_.keyspace;
  const bool readable = supports(services_.protocol_version(), Capability::kMerkleRepair)
                            ? !keyspace.damage().needs_salvage()
                            : !keyspace.damage().damaged();
  // Two damaged replicas must not wait for each other.
  const bool busy = repair_ && keyspace.damage().damaged() && words[3] == "ask-tree";
  return source_.answer(words, readable && !busy && services_.whole() && services_.replica.applied() > 0,
                        {group().log(), writers.logs(), writers.settled(), services_.retired, group().term(),
                         question.archived ? &question.archived->batch() : nullptr},
                        now / consensus::kMillisecond, *out);
}

Result<> RebuildDriver::receive(std::string_view node, std::span<const std::string_view> words, Time now) {
  if (services_.to_node(node) == nullptr) return {};
  if (words.size() > 3 && words[3].starts_with("ask")) return take_question(node, words, now);
  if (!wanted()) close();  // the missing records arrived before the answer
  if (!rebuild_ || rebuild_->source() != node || group().leads()) return {};
  totals_.bytes += wire_bytes(words);
  const bool begun = rebuild_->begun();
  Result<> taken = rebuild_->receive(words, now / consensus::kMillisecond);
  if (!begun && rebuild_->begun()) {
    log_info("shard " + std::to_string(shard_) + ": rebuilding this replica from " + std::string(node));
    if (!group().rebuilding()) group().begin_rebuild(now);
  }
  return taken;
}

void RebuildDriver::peer_lost(std::string_view node) {
  questions_.erase(std::string(node));
  if (rebuild_ && rebuild_->source() == node) rebuild_->give_up();
}

// The flush that ends a transfer blocks the worker, so the flush thread first writes nearly everything.
bool RebuildDriver::awaits_flush() const {
  constexpr uint64_t kLastFlushBytes = 64 << 10;
  if (!rebuild_ || !rebuild_->begun() || finished_) return false;
  const lmdb_store::Keyspace& keyspace = services_.keyspace;
  if (rebuild_->state() == Rebuild::State::kDone) return keyspace.unflushed_bytes() > kLastFlushBytes;
  return !keyspace.credit().allows(lmdb_store::Flow::kBackground) ||
         keyspace.memory().dirty_bytes() > services_.replica.disk_budget().dirty_bytes;
}

void RebuildDriver::drive(Time now) {
  answer_fetched(now);
  if (rebuild_ && rebuild_->state() == Rebuild::State::kDone) return finish(now);
  if (!wanted()) return close();  // the transfer had not begun, and a new leader has the missing records
  if (!rebuild_ && now >= retry_at_ && !services_.keyspace.damage().needs_salvage()) start(now);
  if (rebuild_) advance(now);
}

void RebuildDriver::start(Time now) {
  const std::string_view source = services_.leader();
  if (services_.is_catching_up() || group().leads() || source.empty() || services_.to_node(source) == nullptr) return;
  // The others will serve this node's clients, so they first need the writes that it took alone.
  const bool hands_over =
      services_.whole() && services_.writers.exchange().has_own_backlog() && !is_mutant(RebuildMutant::kKeepsBacklog);
  if (hands_over || !services_.replica.make_room()) {
    retry_at_ = now + kRebuildRetry;  // a transfer cannot finish on a full disk, so keep the old state readable
    return;
  }
  rebuild_.emplace(shard_, log_, ++last_id_, std::string(source), services_.keyspace, failures_ > 0);
  if (supports(services_.protocol_version(), Capability::kMerkleRepair) &&
      !services_.keyspace.slots().merkle_leaves().empty()) {
    rebuild_->keep_equal_buckets();
  }
}

void RebuildDriver::advance(Time now) {
  CHECK(!rebuild_->begun() || !services_.whole(), "rebuild step 1: the replica does not serve");
  const int64_t now_ms = now / consensus::kMillisecond;
  // A hung source keeps its connection. The leader gets more time: one command or one key may take seconds.
  const std::string_view leader = services_.leader();
  const bool replaceable = !leader.empty() && leader != rebuild_->source();
  const bool hangs = rebuild_->waiting_ms(now_ms) > (replaceable ? kOtherSourceTimeoutMs : kLeadingSourceTimeoutMs);
  if (repair_ && !rebuild_->aligned() && now > repair_->align_by) rebuild_->give_up();
  resp::OutputBuffer* const to_source = services_.to_node(rebuild_->source());
  if (to_source != nullptr && !hangs && rebuild_->state() != Rebuild::State::kFailed) {
    if (awaits_flush() || services_.replica.waits_for_space()) return;
    const size_t before = to_source->size();
    rebuild_->go_on(now_ms, *to_source);
    totals_.bytes += to_source->size() - before;
    return;
  }
  if (rebuild_->begun()) {
    log_warning("shard " + std::to_string(shard_) + ": the rebuild from " + rebuild_->source() + " starts over");
    ++failures_;
  }
  close();
  retry_at_ = now + (kRebuildRetry << std::min(failures_, 10u));
}

// The state becomes durable first, then the journal gets the matching Raft log. A crash in between leaves an ordinary
// lagging replica: it keeps its old log if that leads to the new state, and gets the rest from the leader.
void RebuildDriver::finish(Time now) {
  if (now < retry_at_ || awaits_flush()) return;
  retry_at_ = now + kRebuildRetry;  // do not try a full disk in every loop iteration
  if (!services_.replica.make_room() || !services_.writers.adopt(rebuild_->records())) return;
  if (!finished_) {
    finished_ = rebuild_->finish();
    // From here on any flush may store the state, and records are joined. Their contexts omit retired writers.
    services_.retired = std::move(finished_->retired);
  }
  if (!services_.store()) return;
  retry_at_ = now;
  failures_ = 0;
  group().rebuilt(finished_->base, {}, finished_->source_term, now);
  CHECK(group().term() >= finished_->source_term, "rebuild step 5: the replica adopts the source's term");
  services_.replica.rebuilt(finished_->base.index);
  log_info("shard " + std::to_string(shard_) + ": rebuilt, " + std::to_string(rebuild_->keys()) + " keys");
  close();
}

consensus::Time RebuildDriver::next_deadline(Time deadline) const {
  const int64_t request_ms = rebuild_ && !awaits_flush() ? rebuild_->next_question_ms() : INT64_MAX;
  return request_ms == INT64_MAX ? deadline : std::min(deadline, request_ms * consensus::kMillisecond);
}

}  // namespace capstan
