#include "server/shard/commands/cold_attempt.h"

#include <algorithm>
#include <iterator>

#include "lmdb-store/keyspace/join_pages.h"
#include "lmdb-store/keyspace/stored_string.h"
#include "server/table/key_positions.h"

namespace capstan {

// Other commands keep state outside their record, and read ahead themselves.
bool ColdAttempt::is_on_named_keys(const Call& call) {
  const CommandSpec& spec = *call.spec;
  if ((spec.flags & (kScripting | kChangeFeed | kAdmin)) != 0 || spec.is(kSpansKeyspace)) return false;
  bool has_key = false;
  for_each_key(spec, call.args, [&has_key](size_t) { has_key = true; });
  return has_key;
}

// A command with a state holds the results of earlier slices, or has a place among blocked clients.
void ColdAttempt::allow_setting_aside(Call& call) {
  const bool has_state = call.state != nullptr && *call.state != nullptr;
  call.may_set_aside = !has_state && !evaluation_.rows().reads_at_once() && is_on_named_keys(call);
  if (call.may_set_aside) seed_draws();
}

ColdAttempt::Miss ColdAttempt::last_miss() const {
  Miss miss{.seed = last_seed_};
  for (const lmdb_store::WantedRow& row : missing_rows_.rows()) miss.pages += row.table ? 1 : 0;
  miss.is_shared = miss.pages != 0 && shard_.keyspace->fetcher().is_fetching(missing_rows_.rows().front());
  return miss;
}

Outcome ColdAttempt::set_aside_if_cold(Call& call, Outcome outcome, size_t reply_start) {
  evaluation_.random().unseed();
  lmdb_store::WantedRows& missing = evaluation_.rows().missing();
  if (outcome == Outcome::kFetch && !missing.empty() && missing.back().element) add_chunks_of_keys(call, missing);
  if (outcome != Outcome::kDone) return outcome;
  missing.clear();
  add_pages_of_join(missing);
  if (missing.empty()) return outcome;
  if (call.state != nullptr) call.state->reset();
  call.reply().out().truncate(reply_start);
  return Outcome::kFetch;
}

// A command ends at its first long string with missing chunks. A read of several keys needs the others too, and whole.
// A write may only replace them.
void ColdAttempt::add_chunks_of_keys(const Call& call, lmdb_store::WantedRows& wanted) {
  using lmdb_store::WantedRow;
  constexpr size_t kMaxChunks = lmdb_store::RowFetcher::kBatchRows;
  size_t keys = 0;
  for_each_key(*call.spec, call.args, [&keys](size_t) { ++keys; });
  if (keys < 2 || (call.spec->flags & kReadonly) == 0) return;
  lmdb_store::Keyspace& keyspace = *shard_.keyspace;
  for_each_key(*call.spec, call.args, [&](size_t i) {
    if (wanted.size() >= kMaxChunks) return;
    const KeyRef key = call.key(i);
    const lmdb_store::TableRow* const row = keyspace.rows().key_rows().find(key.database, key.name, key.hash);
    if (row == nullptr || row->absent() || !lmdb_store::string_rows(row->payload())) return;
    lmdb_store::WantedRows chunks;
    if (lmdb_store::StoredString(keyspace.chunks(), *row).resident(0, kMaxChunks * lmdb_store::kChunkBytes, chunks))
      return;
    if (std::ranges::find(wanted, chunks.front().key, &WantedRow::key) == wanted.end())
      std::ranges::move(chunks, std::back_inserter(wanted));
  });
}

void ColdAttempt::add_pages_of_join(lmdb_store::WantedRows& wanted) {
  if (evaluation_.memory().is_stopped() || evaluation_.damage() != Damage::kNone) return;
  for (const KeyEffect& effect : evaluation_.effects().record().keys)
    lmdb_store::add_cold_pages(*shard_.keyspace, effect, wanted);
}

void ColdAttempt::open() {
  counters_ = {shard_.stats.commands, shard_.stats.figures["keyspace_hits"], shard_.stats.figures["keyspace_misses"]};
  evaluation_.reports().hold();
  seed_draws();
}

bool ColdAttempt::begin_nested(Call& call) {
  call.may_set_aside = is_on_named_keys(call);
  return !has_new_miss_;
}

void ColdAttempt::note_nested_miss() {
  std::ranges::move(std::exchange(evaluation_.rows().missing(), {}), std::back_inserter(missed_));
  has_new_miss_ = true;
  evaluation_.lookups().take();
  evaluation_.reports().drop();
}

bool ColdAttempt::close(bool checks_join) {
  has_new_miss_ = false;
  if (checks_join && missed_.empty()) add_pages_of_join(missed_);
  if (missed_.empty()) {
    evaluation_.reports().release();
    return false;
  }
  evaluation_.reports().drop();
  evaluation_.reports().release();
  shard_.stats.commands = counters_.commands;
  shard_.stats.figures["keyspace_hits"] = counters_.keyspace_hits;
  shard_.stats.figures["keyspace_misses"] = counters_.keyspace_misses;
  missing_rows_.assign(std::exchange(missed_, {}));
  return true;
}

}  // namespace capstan
