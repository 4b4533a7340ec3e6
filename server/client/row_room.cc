#include "server/client/row_room.h"

#include <algorithm>
#include <cmath>

#include "base/clock.h"
#include "server/client/client_host.h"
#include "server/config/memory_plan.h"
#include "server/execution/executor.h"
#include "server/process/memory_use.h"

namespace capstan {
namespace {

// The limit of a request is meant for one that runs alone. Rows make room only for the largest request, so other
// evaluations and unsent replies may take only a quarter of the limit beside it.
EvaluationRoom room_for_claim(EvaluationRoom room, uint64_t bytes) {
  room.limit_bytes = std::min(room.limit_bytes, bytes + room.limit_bytes / 4);
  return room;
}

}  // namespace

RowRoom::RowRoom(ClientHost& host) : host_(host), turns_(host.shared().ledger(), host.index()) {}

// A transaction grows with each of its commands, so small steps within a millisecond are skipped. The loop iteration
// may have begun long ago, so its time is of no use here.
void RowRoom::announce(uint64_t bytes) {
  const int64_t now_ms = monotonic_ms();
  if (now_ms == announced_ms_ && bytes < announced_bytes_ + kNotableBytes) return;
  announced_ms_ = now_ms;
  announced_bytes_ = bytes;
  if (!host_.shared().ledger().expect(std::min(bytes, host_.settings().request_limit.bytes), now_ms)) return;
  for (const unsigned worker : host_.owners()) host_.post(worker, [](ClientHost& owner) { owner.row_room().adjust(); });
}

// Rows beyond their room have to be evicted or flushed first.
EvaluationRoom RowRoom::evaluation_room(int64_t now_ms) const {
  const Settings& settings = host_.settings();
  const MemoryLedger& ledger = host_.shared().ledger();
  const uint64_t rows = ledger.row_bytes();
  const uint64_t allowed = ledger.room_for_rows(plan_memory(settings).chargeable, now_ms) + settings.cache_memory / 8;
  Executor& executor = host_.executor();
  // A reply is held twice while it moves to the next buffer.
  const uint64_t replies = 2 * executor.reply_turns().unsent_bytes() + executor.reply_window().in_transit_to_workers();
  // Changed rows keep the pages of evicted rows from being freed, and a flush copies them.
  const uint64_t changed = 2 * ledger.changed_row_bytes();
  return {.limit_bytes = settings.request_limit.bytes,
          .taken_bytes = rows - std::min(rows, allowed) + lmdb_store::RowFetcher::bytes_in_flight() + replies,
          .unflushed_bytes = changed - std::min(changed, allowed),
          .flushes_fail = ledger.flushes_fail()};
}

// Whether adjust() would evict any.
bool RowRoom::must_evict_rows() const {
  const double scale = available_scale();
  if (scale >= scale_) return false;
  for (const auto& shard : host_.executor().shards().observe()) {
    const lmdb_store::CacheBudget& memory = shard->keyspace().memory();
    if (static_cast<double>(memory.used_bytes()) > scale * static_cast<double>(memory.cache_limit())) return true;
  }
  return false;
}

// Twice the room is made, so that an evaluation does not start again for each small step.
HasRoom RowRoom::has_room_for_evaluation(const MemoryNeed& need) {
  expect(2 * need.bytes);
  // The regular purge may come too late, because a long evaluation delays it.
  if (const uint64_t memory = host_.settings().machine_memory; memory != 0)
    purge_memory_near(memory - std::min(memory, need.bytes));
  if (!need.can_postpone) {
    turns_.force_claim(need.bytes);
    return HasRoom::kNow;
  }
  const int64_t now_ms = monotonic_ms();
  const EvaluationRoom room = room_for_claim(evaluation_room(now_ms), need.bytes);
  if (room.never_fits(need.bytes)) return HasRoom::kNever;
  if (turns_.claim(need.bytes, room, now_ms)) {
    if (!must_evict_rows()) return HasRoom::kNow;
    // The lower limits would stop writes, and so perhaps this request, until a flush succeeds.
    if (room.flushes_fail && room.unflushed_bytes != 0) return HasRoom::kNever;
  }
  refused_ = need;
  return HasRoom::kLater;
}

bool RowRoom::holds_back(const ClientShard& queue) {
  if (refused_.bytes == 0 || refused_.client != queue.client) return false;
  turns_.wait(queue, std::exchange(refused_, {}).bytes);
  return true;
}

// One evaluation starts in each loop iteration, so the next one sees its reply.
void RowRoom::give_turn() {
  const int64_t now_ms = monotonic_ms();
  if (now_ms < turns_.next_turn_ms()) return;
  expect(2 * turns_.next_claim_bytes());
  adjust();
  const EvaluationRoom room = room_for_claim(evaluation_room(now_ms), turns_.next_claim_bytes());
  if (const auto queue = turns_.take_turn(room, now_ms)) host_.executor().retry_soon(*queue);
}

// The limits move in steps, because a change visits all cached collections.
double RowRoom::available_scale() const {
  constexpr double kSteps = 16;
  const Settings& settings = host_.settings();
  if (settings.machine_memory == 0) return 1;
  const MemoryPlan plan = plan_memory(settings);
  const uint64_t room = host_.shared().ledger().room_for_rows(plan.chargeable, host_.turn().monotonic_now_ms());
  const double steps = std::floor(kSteps * static_cast<double>(room) / static_cast<double>(settings.cache_memory));
  return std::clamp(steps, 1.0, kSteps) / kSteps;
}

// When the limits fall, the rows go at once: a large request can arrive faster than slices of eviction would free them.
void RowRoom::adjust() {
  host_.shared().ledger().release_claim(host_.index());
  const double before = std::exchange(scale_, available_scale());
  if (before == 1 && scale_ == 1) return;
  for (const auto& shard : host_.executor().shards()) {
    lmdb_store::CacheBudget& memory = shard->keyspace().memory();
    memory.set_scale(scale_);
    if (scale_ < before) memory.evict_excess();
  }
  if (scale_ < before) purge_memory();
}

}  // namespace capstan
