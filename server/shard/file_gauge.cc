#include "server/shard/file_gauge.h"

#include <algorithm>

#include "lmdb-store/io/paced_work.h"
#include "server/process/log.h"

namespace capstan {
namespace {

std::atomic<unsigned> samples_in_process{0};

constexpr int64_t kSampleIntervalMs = 120'000;
constexpr int64_t kLeastSampleIntervalMs = 10'000;

}  // namespace

FileGauge::FileGauge(ShardState& shard, Platform& platform, const lmdb_store::Completions& completions, int64_t now_ms)
    : shard_(shard),
      next_sample_ms_(now_ms + kSampleIntervalMs),
      sample_task_(platform, completions, samples_in_process) {
  measure();
}

// A flush job may reopen the file, and a read would wait for that.
void FileGauge::measure() {
  using lmdb_store::Table;
  const lmdb_store::Flusher& flusher = shard_.keyspace->flusher();
  if (measured_version_ == flusher.store_version() || flusher.flushing()) return;
  measured_version_ = flusher.store_version();
  const Result<lmdb_store::StoreStatistics> file = shard_.store->statistics();
  if (!file) return;
  shard_.stats.file_bytes = file->file_bytes;
  shard_.stats.reusable_bytes = file->reusable_bytes();
  if (shard_.journal != nullptr) shard_.journal->outdate_space();
  stored_keys_ = file->tables[index_of(Table::kKeys)].entries;
  stored_bytes_ = 0;
  for (const Table table : {Table::kKeys, Table::kElements, Table::kExpiry}) {
    const auto& pages = file->tables[index_of(table)];
    stored_bytes_ += (pages.branch_pages + pages.leaf_pages + pages.overflow_pages) * file->page_bytes;
  }
  const uint64_t leaves =
      file->tables[index_of(Table::kKeys)].leaf_pages + file->tables[index_of(Table::kExpiry)].leaf_pages;
  const KeyPages now{stored_keys_, leaves * file->page_bytes};
  if (now.keys >= fullest_.keys || now.bytes > fullest_.bytes) fullest_ = now;
  const uint64_t bytes_per_key = fullest_.bytes / std::max<uint64_t>(fullest_.keys, 1);
  live_bytes_ = std::min(now.bytes, now.keys * bytes_per_key) + file->used_bytes - now.bytes;
}

uint64_t FileGauge::compacted_bytes() const {
  const uint64_t used = shard_.stats.used_bytes();
  if (!measured_version_) return used;
  const uint64_t spare_bytes = is_untidy_ ? sampled_spare_bytes_ : 0;
  return std::min(live_bytes_, used - std::min(used, spare_bytes));
}

void FileGauge::sample(int64_t now_ms) {
  if (const std::optional<Result<>> result = sample_task_.take_result(); result && !*result) {
    log_warning("cannot sample " + shard_.store->data_path() + ": " + result->error().message);
  } else if (result && sampled_version_) {
    judge_sample();
  }
  const uint64_t version = shard_.keyspace->flusher().store_version();
  if (now_ms < next_sample_ms_ || sample_task_.active() || sampled_version_ == version) return;
  const auto take_sample = [this](const auto&) -> Result<> {
    const Result<lmdb_store::PageSample> taken = shard_.store->sample_pages();
    if (!taken) return taken.error();
    sample_ = *taken;
    return {};
  };
  if (!sample_task_.start(false, take_sample)) return;
  sampled_version_ = version;
  next_sample_ms_ = now_ms + kSampleIntervalMs;
  earliest_sample_ms_ = now_ms + kLeastSampleIntervalMs;
}

// Order matters only to walks of a file that exceeds the memory. A tenth of its pages were moved by as many requests as
// a compaction takes. Keys that arrive in order, as in a restore, leave half-filled pages behind.
void FileGauge::judge_sample() {
  constexpr uint64_t kNegligiblePages = 1024;
  sampled_spare_bytes_ = sample_.spare_bytes;
  const uint64_t sequential_cost = std::max(stored_bytes_ / lmdb_store::kBytesPerRequest, kNegligiblePages);
  is_untidy_ = (sample_.misplaced_pages > sequential_cost && !shard_.keyspace->rows().file_fits_memory()) ||
               is_worth_compacting(stored_bytes_ + shard_.stats.reusable_bytes,
                                   stored_bytes_ - std::min(stored_bytes_, sample_.spare_bytes));
}

// Compactions for the sake of order or fill write at most 1 MB a second on average.
void FileGauge::note_new_file(int64_t now_ms) {
  constexpr uint64_t kBytesPerMs = 1000;
  sampled_version_.reset();  // a running sample may be of the old file
  is_untidy_ = false;
  next_sample_ms_ =
      now_ms + std::max(kSampleIntervalMs, static_cast<int64_t>(shard_.store->size_bytes() / kBytesPerMs));
  fullest_ = {};
  measured_version_.reset();
  shard_.stats.reusable_bytes = 0;
}

// An unflushed row may be a new key or replace a stored one. Only the numbers of keys tell how many are new or deleted.
uint64_t FileGauge::estimate_key_bytes() const {
  lmdb_store::Keyspace& keyspace = *shard_.keyspace;
  uint64_t keys = 0;
  uint64_t hidden = 0;
  for (Database database = 0; database < kDatabases; ++database) {
    const uint64_t all = keyspace.slots().keys(database);
    keys += all;
    if (database < kUserDatabases)
      hidden += all - keyspace.slots().keys(database, shard_.slots.first, shard_.slots.end);
  }
  if (keys == 0) return 0;
  const auto share = [](uint64_t bytes, uint64_t part, uint64_t whole) {
    return part >= whole ? bytes : static_cast<uint64_t>(static_cast<unsigned __int128>(bytes) * part / whole);
  };
  const uint64_t unflushed = keyspace.unflushed_bytes();
  const uint64_t added =
      keys > stored_keys_ ? share(unflushed, keys - stored_keys_, keyspace.rows().dirty().size()) : 0;
  return share(share(std::max(stored_bytes_ + added, unflushed), keys, stored_keys_), keys - hidden, keys);
}

}  // namespace capstan
