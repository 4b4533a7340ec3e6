#include "server/replication/record_fetcher.h"

#include <algorithm>

#include "base/hash.h"
#include "lmdb-store/keyspace/join_pages.h"

namespace capstan {

bool add_missing_rows(const Record& record, lmdb_store::Keyspace& keyspace, lmdb_store::WantedRows& wanted) {
  if (keyspace.rows().reads_at_once()) return false;
  bool may_need_more = false;
  for (const KeyEffect& effect : record.keys) {
    const size_t before = wanted.size();
    if (keyspace.rows().needs_fetch(effect.database, effect.key, hash64(effect.key))) {
      wanted.push_back({false, effect.database, std::string(effect.key)});
    } else {
      lmdb_store::add_cold_pages(keyspace, effect, wanted);
    }
    may_need_more |= wanted.size() != before && lmdb_store::may_need_pages(effect);
  }
  return may_need_more;
}

// One batch is fetched while the one before it is applied.
bool RecordFetcher::fetch(lmdb_store::Keyspace& keyspace, const Unapplied& records, ColdRecords cold) {
  if (cold == ColdRecords::kBlock) {
    if (records.first > requested_) fetch_now(keyspace, records);
    return true;
  }
  if (!fetch_.is_running()) {
    if (rounds_left_ > 0) {
      fetch_.start(keyspace.fetcher(), plan_round(keyspace, records, requested_));
    } else if (records.first > previous_batch_ && requested_ < records.last) {
      fetch_.start(keyspace.fetcher(), plan_batch(keyspace, records));
    }
  }
  return records.first <= ready_ || !fetch_.is_running();
}

void RecordFetcher::fetch_now(lmdb_store::Keyspace& keyspace, const Unapplied& records) {
  keyspace.fetcher().fetch_now(plan_batch(keyspace, records));
  while (rounds_left_ > 0) keyspace.fetcher().fetch_now(plan_round(keyspace, records, requested_));
  ready_ = requested_;
}

lmdb_store::WantedRows RecordFetcher::plan_batch(lmdb_store::Keyspace& keyspace, const Unapplied& records) {
  previous_batch_ = ready_ = requested_;
  rounds_left_ = kMaxFetchRounds;
  return plan_round(keyspace, records, records.last);
}

// Plans the records after ready_, up to `last` or until the batch is full.
lmdb_store::WantedRows RecordFetcher::plan_round(lmdb_store::Keyspace& keyspace, const Unapplied& records,
                                                 uint64_t last) {
  constexpr size_t kBatchBytes = 1 << 20;
  last = std::min(last, records.last);  // a log may have been cut back
  requested_ = ready_ = std::max(ready_, records.first - 1);
  lmdb_store::WantedRows wanted;
  Record record;
  size_t bytes = 0;
  bool may_need_more = false;
  while (requested_ < last && wanted.size() < lmdb_store::RowFetcher::kBatchRows && bytes < kBatchBytes) {
    Decoder in(records.encoded(++requested_));
    bytes += in.remaining();
    if (decode_record_into(records.log, in, record, 1)) may_need_more |= add_missing_rows(record, keyspace, wanted);
    if (wanted.empty()) ready_ = requested_;
  }
  rounds_left_ = may_need_more ? rounds_left_ - 1 : 0;
  return wanted;
}

}  // namespace capstan
