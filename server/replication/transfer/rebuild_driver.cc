#include "server/replication/transfer/rebuild_driver.h"

#include <algorithm>
#include <string>
#include <utility>

#include "base/check.h"
#include "base/clock.h"
#include "base/mutant.h"
#include "server/process/log.h"
#include "server/replication/history/log_history.h"
#include "server/replication/peer_message.h"
#include "server/replication/repair_wire.h"
#include "server/replication/transfer/turn_message.h"

namespace capstan {

namespace {

constexpr consensus::Time kRebuildRetry = 100 * consensus::kMillisecond;
constexpr consensus::Time kRepairAlignTimeout = 10'000 * consensus::kMillisecond;
constexpr int64_t kLeadingSourceTimeoutMs = 60'000;
constexpr int64_t kOtherSourceTimeoutMs = 5'000;
constexpr consensus::Time kStalledTurn = 30'000 * consensus::kMillisecond;
constexpr consensus::Time kLeastSourcePatience = 5'000 * consensus::kMillisecond;
constexpr consensus::Time kMostSourcePatience = 300'000 * consensus::kMillisecond;

}  // namespace

RebuildDriver::RebuildDriver(ShardId shard, LogId log, Services services, uint64_t seed)
    : shard_(shard),
      log_(log),
      services_(std::move(services)),
      server_(services_.history, {services_.whole, [this] { return repair_.has_value(); }}),
      turns_(seed / 2),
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
  if (out != nullptr) rebuild_->release_source(*out);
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

bool RebuildDriver::send_state(std::string_view node, std::string_view kind, uint64_t round, Time now) const {
  using State = SiteTurns::State;
  State state = turns_.is_asking() ? State::kWaits : State::kServes;
  if (rebuild_ || !services_.whole()) {
    state = now < turn_ends_ ? State::kTransfers : State::kNoCopy;
  } else if (services_.keyspace.damage().damaged()) {
    state = State::kNoCopy;
  }
  resp::OutputBuffer* const out = services_.to_node(node);
  if (out == nullptr) return false;
  MessageWriter message(*out);
  write_fields(message, kRebuildMessage, kRebuildVersion, shard_, kind, round, static_cast<unsigned>(state),
               group().commit(), services_.old_state->key_bytes());
  return true;
}

Result<> RebuildDriver::receive_turn(std::string_view node, WordReader in, Time now) {
  const Result<TurnMessage> message = TurnMessage::decode(in);
  if (!message) return message.error();
  turns_.note(node, message->is_question ? 0 : message->round, message->report, now);
  if (message->is_question) send_state(node, "turn-reply", message->round, now);
  return {};
}

Result<> RebuildDriver::receive(std::string_view node, std::span<const std::string_view> words, Time now) {
  if (services_.to_node(node) == nullptr) return {};
  if (words.size() > 3 && words[3].starts_with("turn")) return receive_turn(node, WordReader(words.subspan(3)), now);
  if (words.size() > 3 && words[3].starts_with("ask")) return server_.receive(node, words, now);
  if (!wanted()) close();  // the missing records arrived before the answer
  if (!rebuild_ || rebuild_->source() != node || group().leads()) return {};
  totals_.bytes += wire_bytes(words);
  source_heard_at_ = now;
  if (has_turn_) turn_ends_ = now + kStalledTurn;
  const bool begun = rebuild_->begun();
  Result<> taken = rebuild_->receive(words, now / consensus::kMillisecond);
  if (!begun && rebuild_->begun()) {
    log_info("shard " + std::to_string(shard_) + ": rebuilding this replica from " + std::string(node));
    if (!group().rebuilding()) {
      replacing_since_ = now;
      group().begin_rebuild(now);
    }
  }
  return taken;
}

void RebuildDriver::peer_lost(std::string_view node) {
  server_.peer_lost(node);
  if (rebuild_ && rebuild_->source() == node) rebuild_->give_up();
}

// The flush that ends a transfer blocks the worker, so the flush thread first writes nearly everything.
bool RebuildDriver::awaits_flush() const {
  constexpr uint64_t kLastFlushBytes = 64 << 10;
  if (!rebuild_ || !rebuild_->begun() || finished_) return false;
  const lmdb_store::Keyspace& keyspace = services_.keyspace;
  if (rebuild_->state() == Rebuild::State::kDone) return keyspace.unflushed_bytes() > kLastFlushBytes;
  return !keyspace.credit().allows(lmdb_store::Flow::kBackground) ||
         keyspace.memory().dirty_bytes() > services_.replica.disk_space().dirty_bytes;
}

void RebuildDriver::drive(Time now) {
  server_.drive(now);
  if (rebuild_ && rebuild_->state() == Rebuild::State::kDone) return finish(now);
  if (!wanted()) {
    close();  // the transfer had not begun, and a new leader has the missing records
    return leave_queue();
  }
  if (!rebuild_ && now >= retry_at_ && !services_.keyspace.damage().needs_salvage()) start(now);
  if (rebuild_) advance(now);
}

// Stops waiting for a turn. The old data file is dropped only if the current one is whole.
void RebuildDriver::leave_queue() {
  turns_.end_round();
  defers_ = false;
  waits_for_.clear();
  if (group().rebuilding()) return;
  has_turn_ = false;
  if (std::exchange(keeps_old_state_, false)) services_.old_state->drop();
}

std::string RebuildDriver::take_turn(Time now) {
  std::string source(is_reachable(services_.leader()) ? services_.leader() : "");
  const bool has_copy = !group().rebuilding() && !services_.keyspace.meta().applied().empty();
  if (!has_copy && turns_.is_nearby(source)) return source;
  turns_.ask(now, [&](const std::string& node, uint64_t round) { return send_state(node, "turn", round, now); });
  const SiteTurns::Survey site = turns_.survey(group().commit(), now);
  defers_ = is_reachable(site.ahead);
  // A replica nearby spares the link between the sites, and can be the source while that is cut.
  if (defers_ && !turns_.is_nearby(source) && (failures_ == 0 || source.empty())) source = site.ahead;
  if (!site.is_complete) return {};
  if (source.empty()) {
    leave_queue();
    retry_at_ = now + kRebuildRetry;
  }
  if (source.empty() || !has_copy) return source;
  if (!site.first.empty() && !is_mutant(RebuildMutant::kSkipsTurn)) {
    waits_for_ = site.first + " goes first";
    return {};
  }
  if (!protect_last_copy(site, source)) {
    retry_at_ = now + kRebuildRetry;
    return {};
  }
  has_turn_ = true;
  turn_ends_ = now + kStalledTurn;
  waits_for_.clear();
  return source;
}

// Keeps the old state if the site has no other copy. Returns false if the transfer has to wait for that.
bool RebuildDriver::protect_last_copy(const SiteTurns::Survey& site, const std::string& source) {
  keeps_old_state_ = !site.has_copy && !turns_.is_nearby(source) && !is_mutant(RebuildMutant::kDropsLastCopy);
  if (!keeps_old_state_) {
    services_.old_state->drop();
    return true;
  }
  const Result<> kept = services_.old_state->keep(turns_.key_bytes_of(source));
  if (kept) return true;
  const std::string prefix = "shard " + std::to_string(shard_) + ": ";
  // The shard then survives the loss of any one site without this copy, while it may need this replica's vote.
  if (kept.error().code == ErrorCode::kFull && site.other_sites_with_copy >= 2) {
    keeps_old_state_ = false;
    log_warning(prefix + "the state transfer replaces this site's last copy in place, for lack of disk space");
    return true;
  }
  const std::string reason = "this site's last copy must be kept meanwhile; " + kept.error().message;
  // Logs each kind of reason once. Its last word tells the kind, because the missing space keeps changing.
  if (!std::exchange(waits_for_, reason).ends_with(reason.substr(reason.rfind(' '))))
    log_warning(prefix + "the state transfer waits, because " + reason);
  return false;
}

void RebuildDriver::start(Time now) {
  if (group().leads() || services_.is_catching_up()) return leave_queue();
  // The others will serve this node's clients, so they first need the writes that it took alone.
  const bool hands_over = !turns_.is_asking() && services_.whole() && services_.writers.exchange().has_own_backlog() &&
                          !is_mutant(RebuildMutant::kKeepsBacklog);
  if (hands_over || !services_.replica.make_room()) {
    retry_at_ = now + kRebuildRetry;  // a transfer cannot finish on a full disk, so keep the old state readable
    return leave_queue();
  }
  const std::string source = take_turn(now);
  if (source.empty()) return;
  rebuild_.emplace(shard_, log_, ++last_id_, source, services_.keyspace, failures_ > 0);
  constexpr uint64_t kMaxWindowBytes = 8 << 20;
  rebuild_->allow_stream(std::min(services_.history.services().log_bytes / 4, kMaxWindowBytes));
  if (!services_.keyspace.slots().merkle_leaves().empty()) rebuild_->keep_equal_buckets();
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
  leave_queue();
}

// A return to the old state discards the transfer's work, so the patience grows with that work. Otherwise a link that
// fails now and then would never carry a long transfer to its end.
bool RebuildDriver::is_stranded(Time now) const {
  const Time patience = std::clamp(source_heard_at_ - replacing_since_, kLeastSourcePatience, kMostSourcePatience);
  const bool has_source = rebuild_ && (is_reachable(rebuild_->source()) || rebuild_->state() == Rebuild::State::kDone);
  return keeps_old_state_ && group().rebuilding() && !has_source && now - source_heard_at_ > patience;
}

void RebuildDriver::describe(ShardStatus& status, Time now) const {
  status.is_transfer_stranded = is_stranded(now);
  if (group().rebuilding()) status.rebuilt_keys = rebuild_ ? rebuild_->keys() : 0;
  if (rebuild_) status.transfer = rebuild_->progress();
  status.transfer_waits_for = waits_for_;
  const bool waits_for_disk = awaits_flush() || finished_ || services_.replica.waits_for_space();
  if (rebuild_ && waits_for_disk && services_.replica.disk_space().in_reserve) {
    status.transfer_waits_for = "this node's disk is full";
    return;
  }
  const bool has_source = rebuild_ && rebuild_->waiting_ms(boot_ns() / consensus::kMillisecond) < kOtherSourceTimeoutMs;
  if (has_source || !group().rebuilding()) return;
  status.transfer_waits_for = "no source answers";
  if (keeps_old_state_) status.transfer_waits_for += ". A restart of this node brings back its earlier state";
}

consensus::Time RebuildDriver::next_deadline(Time deadline) const {
  deadline = server_.next_deadline(deadline);
  const int64_t request_ms =
      rebuild_ && !awaits_flush() && !services_.replica.waits_for_space() ? rebuild_->next_question_ms() : INT64_MAX;
  return request_ms == INT64_MAX ? deadline : std::min(deadline, request_ms * consensus::kMillisecond);
}

}  // namespace capstan
