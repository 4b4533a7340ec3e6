#include "lmdb-store/keyspace/write_credit.h"

#include <utility>

namespace capstan::lmdb_store {
namespace {

double used_share(uint64_t used, uint64_t limit) {
  return limit == UINT64_MAX ? 0 : static_cast<double>(used) / static_cast<double>(std::max<uint64_t>(limit, 1));
}

}  // namespace

double WriteCredit::load(const Unapplied& more) const {
  const uint64_t dirty = memory_.dirty_bytes() + more.bytes;
  const uint64_t rows = rows_.dirty().size() + more.keys;
  if (round_.merge_bytes != 0)
    return std::max(used_share(dirty, round_.merge_bytes), used_share(rows, round_.merge_rows)) / granted_;
  const uint64_t limit = std::min(2 * memory_.dirty_limit(), limits_.unflushed_bytes);
  return std::max(used_share(dirty + flusher_.flushing_bytes(), limit), used_share(rows, limits_.dirty_rows));
}

double WriteCredit::memory_load() const {
  return used_share(memory_.dirty_bytes() + flusher_.flushing_bytes(), 2 * memory_.dirty_limit());
}

double WriteCredit::entry_load() const { return used_share(entry_bytes_, round_.entry_bytes) / granted_; }

double WriteCredit::round_used() const {
  return granted_ * std::max(round_.merge_bytes != 0 ? load() : 0, entry_load());
}

// Half of the room that a long job leaves. It is no part of the load, which would make the job urgent without writes.
double WriteCredit::withheld_load() const {
  if (job_progress_ >= 1) return 0;
  const uint64_t limit = std::min(2 * memory_.dirty_limit(), limits_.unflushed_bytes);
  return (1 - job_progress_) * std::max(1 - used_share(flusher_.flushing_bytes(), limit), 0.0) / 2;
}

bool WriteCredit::has_room(Flow flow, const Unapplied& more) const {
  const double lead = flow == Flow::kClients ? clients_lead_ : -clients_lead_;
  return load(more) + withheld_load() < 1 + kReserve - std::max(lead, 0.0) && (flow != entry_flow_ || entry_load() < 1);
}

bool WriteCredit::allows(Flow flow) const {
  if (flow == Flow::kClients) return proposed_.bytes < log_room_ && has_room(flow, proposed_);
  if (flow == Flow::kErasure && round_.merge_bytes != 0 && load(proposed_) > 0.25) return false;
  if (flow == Flow::kBackground || flow == Flow::kErasure) return std::max(load(proposed_), entry_load()) <= 0.75;
  return is_recovering_ ? limits_.flushes_fail || memory_load() < 1 + kReserve : has_room(flow, {});
}

// Proposed entries count only so far that a flush alone can make room.
bool WriteCredit::allows_weak_writes() const {
  const uint64_t bytes = std::min({proposed_.bytes, memory_.dirty_limit() / 2, limits_.unflushed_bytes / 4});
  return has_room(Flow::kClients, {bytes, std::min(proposed_.keys, limits_.dirty_rows / 4)});
}

// With seven parts to the clients' one, replication keeps up with up to seven other nodes that write as fast as they
// can.
void WriteCredit::note_applied(Flow flow, uint64_t entry_bytes, uint64_t entry_keys) {
  constexpr double kReplicationParts = 7;
  const double before = std::exchange(seen_load_, load());
  const double spent = std::max(seen_load_ - before, 0.0) * (flow == Flow::kClients ? kReplicationParts : -1);
  clients_lead_ = std::clamp(clients_lead_ + spent, -kReserve, kReserve);
  if (entry_bytes == 0) return;
  entry_flow_ = flow;
  if (flow == Flow::kClients) {
    proposed_.bytes -= std::min(proposed_.bytes, entry_bytes);
    proposed_.keys -= std::min(proposed_.keys, entry_keys);
  }
  // One huge entry must not stop writes for the rest of the round.
  if (!is_recovering_) entry_bytes_ += std::min(entry_bytes, round_.entry_bytes / 16);
}

// Writes that have just been waiting are no burst, and would use the grant up. They fare better at an even pace.
void WriteCredit::begin_round(const Round& round) {
  round_ = round;
  granted_ = now_ms_ - closed_at_ms_ < kPauseMs ? 0.25 : 0.75;
  progress_ = 0;
  entry_bytes_ = 0;
}

bool WriteCredit::update(double round_progress, int64_t now_ms) {
  constexpr double kShareOfCopying = 0.95;  // the rest is for the final syncs
  constexpr int64_t kLongestWaitMs = 1000;
  constexpr int64_t kLowLastsMs = 10'000;
  now_ms_ = now_ms;
  const auto is_open = [this] { return has_room(Flow::kClients, {}) && has_room(Flow::kReplication, {}); };
  if (is_low()) {
    low_until_ms_ = now_ms + kLowLastsMs;
    if (!is_open() && now_ms - std::exchange(closed_at_ms_, now_ms) >= kPauseMs) closed_since_ms_ = now_ms;
  }
  if (round_progress > progress_ && progress_ < 1) {
    granted_ += std::max(kShareOfCopying - granted_, 0.0) * (round_progress - progress_) / (1 - progress_);
    progress_ = round_progress;
  }
  // One large write must not stop the others until the round has caught up with it.
  if (now_ms - open_at_ms_ >= kLongestWaitMs) {
    if (const double used = round_used(); used >= granted_ && used < 1) granted_ = used + (1 - used) / 16;
  }
  if (is_open()) open_at_ms_ = now_ms;
  seen_load_ = load();
  const unsigned flows = (allows(Flow::kReplication) ? 1U : 0U) | (allows(Flow::kBackground) ? 2U : 0U);
  return (~std::exchange(open_flows_, flows) & flows) != 0;
}

}  // namespace capstan::lmdb_store
