#include "quorum/writers/settler.h"

#include <utility>

namespace capstan {

void Settler::proposed(const Clock& context, uint64_t index) {
  context_ = context;
  if (!unsettled_.unproposed()) return;
  if (context.covers(applied_)) {
    unsettled_.proposed(index, false);
  } else if (context.covers(old_applied_)) {
    unsettled_.proposed(index, true);
  }
}

void Settler::settled(const Clock& clock, uint64_t index) {
  if (unsettled_.empty()) return;
  Clock applied_writes = applied_;
  applied_writes.set(log_, 0);
  if (clock.covers(applied_writes)) return unsettled_.clear();
  if (unsettled_.any_old() && !clock.covers(old_applied_)) return;
  unsettled_.proposed(index, true);
  unsettled_.committed(index);
  unsettled_.age();
  old_applied_ = std::move(applied_writes);
}

void Settler::tick(int64_t now_ms, absl::FunctionRef<bool(const Clock&)> try_settle) {
  constexpr int64_t kSettleIntervalMs = 100;
  if (!unsettled_.unproposed() || now_ms < next_tick_ms_) return;
  next_tick_ms_ = now_ms + kSettleIntervalMs;
  if (unsettled_.any_old() && !try_settle(old_applied_)) return;
  unsettled_.age();
  old_applied_ = applied_;
  old_applied_.set(log_, 0);
}

}  // namespace capstan
