#include "lmdb-store/keyspace/scrubber.h"

#include <utility>

#include "lmdb-store/backend/chunk_checksum.h"
#include "lmdb-store/keyspace/stored_key.h"

namespace capstan::lmdb_store {
namespace {

constexpr uint64_t kChunkLookupBytes = 4096;

SlotKey key_of_bucket(MerkleBucket bucket) { return slot_key(bucket_database(bucket), bucket_slot(bucket)); }

uint64_t stored_digest(ReadView& view, MerkleBucket bucket) {
  const auto stored = view.get(Table::kSlots, as_view(key_of_bucket(bucket)));
  return stored ? Decoder(*stored).u64() : 0;
}

}  // namespace

Result<uint64_t> Scrubber::step(uint64_t bytes) {
  const auto view = store_.read_walkable();
  if (!view) return view.error();
  uint64_t verified = 0;
  const auto entry = [&](std::string_view key, std::string_view value) {
    if (checks_keys()) check_key(**view, key, value);
    in_damage_ = false;
    next_key_.assign(key).push_back('\0');
    verified += key.size() + value.size();
    // The walk also looks up the chunk of a chunk checksum, which reads a page.
    if (static_cast<Table>(table_) == Table::kMeta && key.starts_with(kChunkChecksumPrefix))
      verified += kChunkLookupBytes;
    return verified < bytes;
  };
  const auto damage = [this](std::string_view key) { report_entry(key); };
  try {
    for (; !done(); ++table_, next_key_.clear()) {
      if (checks_keys()) resume(**view);
      if (!(*view)->walk(static_cast<Table>(table_), next_key_, {entry, damage})) break;
      if (checks_keys()) enter_bucket(**view, kMerkleBuckets);
      in_damage_ = false;
    }
  } catch (const DamagedData& failure) {
    // The metadata or the digests are unreadable. The next step goes on without them.
    report_(failure.what());
    depth_ = Depth::kEntries;
  }
  disk_cost_ = (*view)->disk_cost();
  return verified;
}

void Scrubber::resume(ReadView& view) {
  const Result<StoredState> state = read_state(view);
  if (!state) throw DamagedData(state.error().message);
  for (size_t i = logs_.logs().size(); i < state->logs.size(); ++i) logs_.add(state->logs[i]);
  const uint64_t stored = stored_digest(view, bucket_);
  if (next_key_.empty()) expected_digest_ = stored;
  if (expected_digest_ != stored) expected_digest_.reset();  // a flush has changed the bucket since the last step
}

void Scrubber::check_key(ReadView& view, std::string_view key, std::string_view value) {
  const std::optional<StoredKey> stored = StoredKey::parse(key, value, logs_);
  if (!stored) return report_entry(key);
  if (const MerkleBucket bucket = sort_key_bucket(stored->row.word); bucket != bucket_) enter_bucket(view, bucket);
  digest_ += stored->standing.digest;
  if (depth_ == Depth::kKeys && !stored->is_complete(view)) report_(describe_key(stored->row) + " is damaged");
}

void Scrubber::enter_bucket(ReadView& view, MerkleBucket next) {
  bool matches = expected_digest_.value_or(digest_) == digest_;
  if (!in_damage_ && next > bucket_ + 1) {
    const auto skipped = view.cursor(Table::kSlots);
    matches &= !skipped->seek(as_view(key_of_bucket(bucket_ + 1))) || skipped->key() >= as_view(key_of_bucket(next));
  }
  if (!matches) {
    report_("keys are missing or outdated from slot " + std::to_string(bucket_slot(bucket_)) + " of database " +
            std::to_string(bucket_database(bucket_)) + " on");
  }
  bucket_ = next;
  digest_ = 0;
  if (!in_damage_) expected_digest_ = stored_digest(view, next);
}

void Scrubber::report_entry(std::string_view key) {
  expected_digest_.reset();
  const bool continues = std::exchange(in_damage_, true);
  if (const std::optional<StoredRow> row = checks_keys() ? identify_damaged_row(key) : std::nullopt) {
    report_(describe_key(*row) + " is damaged");
  } else if (!continues) {
    report_(std::string("an entry or page of the table ") + kTableNames[table_] + " is damaged");
  }
}

}  // namespace capstan::lmdb_store
