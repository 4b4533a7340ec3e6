#include "lmdb-store/keyspace/salvage.h"

#include <spdlog/spdlog.h>
#include <unistd.h>

#include <utility>

namespace capstan::lmdb_store {
namespace {

uint64_t leading_word(std::string_view key) {
  char bytes[sizeof(uint64_t)] = {};
  key.copy(bytes, sizeof bytes);
  return load_be64(bytes);
}

}  // namespace

Salvage::Salvage(Store& source, const RowKeys& row_keys, StoredState state)
    : source_(source), row_keys_(row_keys), state_(std::move(state)) {
  for (const LogId log : state_.logs) logs_.add(log);
}

Result<> Salvage::run(const std::atomic<bool>& cancelled, std::optional<uint64_t> estimated_bytes) try {
  cancelled_ = &cancelled;
  spdlog::warn(source_.data_path() + " is damaged: copying its intact entries to a new file");
  auto begun = source_.begin_salvage(estimated_bytes);
  if (!begun) return begun.error();
  rewrite_ = std::move(*begun);
  LostKeys unused;
  for (const Table table : {Table::kMeta, Table::kElements}) {
    walk(table, unused, [&](std::string_view key, std::string_view value) { return rewrite_->set(table, key, value); });
  }
  walk(Table::kKeys, key_gaps_, [this](std::string_view key, std::string_view value) { return copy_key(key, value); });
  find_unnamed_losses();
  return result_ ? write_metadata() : result_;
} catch (const DamagedData& damage) {
  return damage.error();  // of the new file
}

void Salvage::walk(Table table, LostKeys& gaps, absl::FunctionRef<bool(std::string_view, std::string_view)> visit) {
  const auto view = source_.read_walkable();
  if (!view) result_ = view.error();
  if (!result_) return;
  uint64_t gap_start = 0;
  bool in_gap = false;
  const auto entry = [&](std::string_view key, std::string_view value) {
    const uint64_t word = leading_word(key);
    if (std::exchange(in_gap, false) && gap_start < word) gaps.add({gap_start, word - 1});
    gap_start = word + 1;
    return visit(key, value) && !*cancelled_;
  };
  const auto damage = [&](std::string_view key) {
    const std::optional<StoredRow> row = table == Table::kKeys ? identify_damaged_row(key) : std::nullopt;
    if (row) lose(*row);
    in_gap |= !row;
  };
  (*view)->walk(table, {}, {entry, damage});
  if (in_gap) gaps.add({gap_start, UINT64_MAX});
  if (result_) result_ = *cancelled_ ? Error{ErrorCode::kInvalid, "the salvage was interrupted"} : rewrite_->commit();
}

bool Salvage::copy_key(std::string_view key, std::string_view value) {
  const std::optional<StoredKey> stored = StoredKey::parse(key, value, logs_);
  if (!stored) {
    if (const std::optional<StoredRow> row = identify_damaged_row(key)) lose(*row);
    return true;
  }
  const RowStanding& standing = stored->standing;
  if (standing.generation != 0) {
    const auto view = rewrite_->target().read();
    if (!view) return (result_ = view.error()).ok();
    if (!stored->is_complete(**view)) {
      broken_.insert(standing.generation);
      lose(stored->row);
      return true;
    }
  }
  SlotStatistic& slot = copied_[sort_key_bucket(stored->row.word)];
  slot = {slot.digest + standing.digest, slot.keys + standing.exists, slot.expiring + standing.expiring()};
  for (const int64_t at_ms : standing.index_times()) {
    if (at_ms == kNeverExpires) continue;
    const RowKey expiry = row_keys_.row_key(static_cast<uint64_t>(at_ms), key);
    std::string expiry_value(row_value_size(expiry, key, 0), '\0');
    start_row_value(expiry, key, expiry_value.data());
    rewrite_->set(Table::kExpiry, expiry, expiry_value);
  }
  return rewrite_->set(Table::kKeys, key, value);
}

void Salvage::lose(const StoredRow& row) {
  constexpr size_t kMaxLoggedKeys = 100;
  if (lost_.size() < kMaxLoggedKeys) spdlog::warn(source_.data_path() + ": " + describe_key(row) + " is damaged");
  lost_.add({row.word, row.word});
}

// A gap has held keys only in the slots whose rows do not add up to their stored digest. If neither a gap nor a named
// key explains a difference, no row of the slot can be trusted.
void Salvage::find_unnamed_losses() {
  std::vector<uint64_t> difference(kMerkleBuckets);
  LostKeys unknown;
  walk(Table::kSlots, unknown, [&](std::string_view key, std::string_view value) {
    if (is_valid_sort_key(leading_word(key))) difference[sort_key_bucket(leading_word(key))] = Decoder(value).u64();
    return true;
  });
  for (const auto& [bucket, slot] : copied_) difference[bucket] -= slot.digest;
  for (MerkleBucket bucket = 0; bucket < kMerkleBuckets; ++bucket) {
    const SortKeyRange whole = SortKeyRange::of_bucket(bucket);
    const bool known = unknown.empty() || !unknown.contains(whole.first);
    if (known && difference[bucket] == 0) continue;
    for (const SortKeyRange& gap : key_gaps_.ranges(whole)) lost_.add(gap);
    if (known) lost_.set_digest(bucket, difference[bucket]);
    if (!known || !lost_.ranges(whole).empty()) continue;
    lost_.add(whole);
    outdated_.insert(bucket);
  }
}

Result<> Salvage::write_metadata() {
  for (const auto& [bucket, slot] : copied_) {
    rewrite_->set(Table::kSlots, as_view(slot_key(bucket_database(bucket), bucket_slot(bucket))), encode_slot(slot));
  }
  for (const uint64_t generation : broken_) rewrite_->set(Table::kMeta, dead_generation_key(generation), "");
  if (Result<> done = rewrite_->commit(); !done) return done;
  state_.lost.merge(lost_);
  const auto batch = rewrite_->target().write();
  if (!batch) return batch.error();
  Result<> done = row_keys_.write_secret(**batch);
  if (done) done = write_names(**batch, state_);
  if (done) done = write_state(**batch, state_);
  return done ? (*batch)->commit() : done;
}

Result<> Salvage::install() {
  const std::string path = source_.data_path(), kept = path + ".damaged";
  if (!lost_.empty() && state_.group.empty()) {
    ::unlink(kept.c_str());
    if (::link(path.c_str(), kept.c_str()) == 0) spdlog::warn("the damaged file is kept as " + kept);
  }
  return rewrite_->install(StoreRewrite::Damage::kClear);
}

}  // namespace capstan::lmdb_store
