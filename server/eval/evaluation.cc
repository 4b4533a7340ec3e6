#include "server/eval/evaluation.h"

#include <algorithm>
#include <utility>

namespace capstan {

void Evaluation::drop_caches() {
  state_.changes.reset();
  state_.view.invalidate();
}

inline void Evaluation::start() {
  state_.changes.drop_copies();
  state_.view.invalidate();
  state_.conflicts.begin_record(state_.writes.strong);
  state_.dependencies.begin();
  state_.rows.missing().clear();
  lookups().take_use();
  strings_.reset();
  collections_.reset();
}

[[gnu::flatten]] void Evaluation::begin(bool strong, int64_t now_ms, const RecordHead& head) {
  WriteSet& writes = state_.writes;
  writes.effects.reset();
  Record& record = writes.effects.record();
  record.dot = head.dot;
  record.hlc = head.hlc;
  record.context = head.context;
  writes.events.clear();
  writes.now_ms = now_ms;
  writes.first_deadline_ms = INT64_MAX;
  writes.expired = {};
  writes.strong = strong;
  writes.saw_pending = writes.saw_unsettled = false;
  writes.damage = Damage::kNone;
  writes.databases.reset();
  writes.history.reset();
  writes.memory.reset();
  start();
}

void Evaluation::start_again() {
  WriteSet& writes = state_.writes;
  const Clock context = effects().record().context;
  const bool saw_pending = writes.saw_pending;
  const bool saw_unsettled = writes.saw_unsettled;
  begin(writes.strong, writes.now_ms, {writes.dot(), timestamp(), context});
  writes.saw_pending = saw_pending;
  writes.saw_unsettled = saw_unsettled;
}

void Evaluation::free_buffers() {
  state_.writes = WriteSet();
  state_.changes.restore({});
  start();
  strings_.free_buffers();
  databases_.free_buffers();
}

void Evaluation::note_damage(Damage damage) {
  state_.writes.damage = std::max(state_.writes.damage, damage);
  state_.conflicts.reset();
  drop_caches();
}

void Evaluation::abandon_command(lmdb_store::ColdData cold) {
  lmdb_store::add_entries(std::move(cold), state_.rows.missing());
  state_.conflicts.reset();
  drop_caches();
}

WriteSet Evaluation::suspend() {
  WriteSet writes = std::exchange(state_.writes, WriteSet());
  writes.memory.suspend();
  start();
  return writes;
}

void Evaluation::resume(WriteSet writes, Dot dot, const Clock& context) {
  // Extending the context is cheaper than looking up many keys.
  constexpr size_t kCheckedKeys = 64;
  if (dot != writes.dot()) writes.effects.move_to(dot);
  writes.saw_pending |= writes.saw_unsettled;  // a pending record may have settled them since
  Record& record = writes.effects.record();
  record.context = context;
  const bool covers_all_keys = std::exchange(writes.saw_unsettled, false) || !record.clears.empty();
  const bool has_many_keys = record.keys.size() > kCheckedKeys;
  state_.writes = std::move(writes);
  start();
  if (covers_all_keys || (has_many_keys && !state_.dependencies.has_backlog()))
    return state_.dependencies.add_all_keys();
  for (const KeyEffect& effect : effects().record().keys) state_.dependencies.add_key({effect.database, effect.key});
}

}  // namespace capstan
