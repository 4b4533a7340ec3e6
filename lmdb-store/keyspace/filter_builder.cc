#include "lmdb-store/keyspace/filter_builder.h"

#include <algorithm>

namespace capstan::lmdb_store {
namespace {

constexpr int64_t kLookupsPerRead = 4;
constexpr int64_t kFilterStepReads = 64;
// A file in key order takes so few requests that the walk may have most of the disk while new keys are loaded.
constexpr int64_t kSequentialReadsPerLookup = 4;
constexpr uint64_t kSequentialStepBytes = 4 << 20;
constexpr int64_t kReadsAfterSequence = 2;

struct FilterStep {
  std::vector<uint64_t> sort_keys;
  std::optional<uint64_t> end;  // nullopt: it has not run, or has met damage
  int64_t sequential_reads = 0;
  int64_t reads = 0;  // the others

  int64_t price_in_lookups() const {
    return sequential_reads / kSequentialReadsPerLookup + kLookupsPerRead * (reads + 1);
  }

  // The cursor verifies that no entry lies between two others, as a look-up does.
  void read(ReadView& view, uint64_t from, size_t max_keys) {
    const bool is_sequential = view.load_in_order(Table::kKeys, word_prefix(from), kSequentialStepBytes);
    sequential_reads = static_cast<int64_t>(view.disk_cost());
    const int64_t max_reads = is_sequential ? kReadsAfterSequence : kFilterStepReads;
    const auto cursor = view.cursor(Table::kKeys);
    uint64_t next = StoredKeyFilter::kEnd;
    for (bool more = cursor->seek(word_prefix(from)); more; more = cursor->next()) {
      const uint64_t sort = load_be64(cursor->key().data());
      reads = static_cast<int64_t>(view.disk_cost()) - sequential_reads;
      if (sort != from && (sort_keys.size() >= max_keys || reads >= max_reads)) {
        next = sort;
        break;
      }
      sort_keys.push_back(sort);
    }
    end = next;
  }
};

}  // namespace

void FilterBuilder::turn() {
  constexpr uint64_t kCacheShare = 16;
  constexpr uint64_t kMinSteps = 8;
  constexpr uint64_t kMaxStepKeys = 16 << 10;
  credit_ = std::min(credit_ + rows_.take_absent_lookups(), kLookupsPerRead * kFilterStepReads);
  if (credit_ < kLookupsPerRead || is_reading_ || rows_.reads_at_once()) return;
  uint64_t keys = 0;
  for (Database database = 0; database < kDatabases; ++database) keys += slots_.keys(database);
  const std::optional<uint64_t> from = rows_.filter().plan_walk(keys, memory_.cache_limit() / kCacheShare);
  if (!from) {
    credit_ = 0;
    return;
  }
  is_reading_ = true;
  const auto step = std::make_shared<FilterStep>();
  const size_t max_keys = std::min(keys / kMinSteps + 1, kMaxStepKeys);
  fetcher_.fetch(as_wanted([=](ReadView& view) { step->read(view, *from, max_keys); }), [this, step] {
    is_reading_ = false;
    credit_ -= step->price_in_lookups();
    if (step->end) rows_.filter().add_walked(step->sort_keys, *step->end);
  });
}

}  // namespace capstan::lmdb_store
