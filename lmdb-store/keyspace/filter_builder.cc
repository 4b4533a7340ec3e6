#include "lmdb-store/keyspace/filter_builder.h"

#include <algorithm>

namespace capstan::lmdb_store {
namespace {

constexpr int64_t kLookupsPerRead = 4;
constexpr int64_t kFilterStepReads = 64;

struct FilterStep {
  std::vector<uint64_t> sort_keys;
  std::optional<uint64_t> end;  // nullopt: it has not run, or has met damage
  int64_t reads = 0;

  // The cursor verifies that no entry lies between two others, as a look-up does.
  void read(ReadView& view, uint64_t from, size_t max_keys) {
    const auto cursor = view.cursor(Table::kKeys);
    uint64_t next = StoredKeyFilter::kEnd;
    for (bool more = cursor->seek(word_prefix(from)); more; more = cursor->next()) {
      const uint64_t sort = load_be64(cursor->key().data());
      reads = static_cast<int64_t>(view.disk_cost());
      if (sort != from && (sort_keys.size() >= max_keys || reads >= kFilterStepReads)) {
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
  constexpr uint64_t kMaxStepKeys = 4096;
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
    credit_ -= kLookupsPerRead * (step->reads + 1);
    if (step->end) rows_.filter().add_walked(step->sort_keys, *step->end);
  });
}

}  // namespace capstan::lmdb_store
