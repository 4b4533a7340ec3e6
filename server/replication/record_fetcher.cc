#include "server/replication/record_fetcher.h"

#include <algorithm>

#include "base/hash.h"

namespace capstan {

void add_missing_rows(const Record& record, const lmdb_store::RowCache& rows, lmdb_store::WantedRows& wanted) {
  for (const KeyEffect& effect : record.keys) {
    if (rows.needs_fetch(effect.database, effect.key, hash64(effect.key)))
      wanted.push_back({false, effect.database, std::string(effect.key)});
  }
}

// One batch is fetched while the one before it is applied.
bool RecordFetcher::fetch(lmdb_store::Keyspace& keyspace, const Unapplied& records, ColdRecords cold) {
  constexpr size_t kBatchBytes = 1 << 20;
  const bool is_due = cold == ColdRecords::kBlock ? records.first > requested_
                                                  : records.first > previous_batch_ && !fetch_.is_running();
  if (is_due && requested_ < records.last) {
    previous_batch_ = requested_;
    ready_ = requested_ = std::max(requested_, records.first - 1);
    lmdb_store::WantedRows wanted;
    Record record;
    size_t bytes = 0;
    while (requested_ < records.last && wanted.size() < lmdb_store::RowFetcher::kBatchRows && bytes < kBatchBytes) {
      Decoder in(records.encoded(++requested_));
      bytes += in.remaining();
      if (decode_record_into(records.log, in, record, 1)) add_missing_rows(record, keyspace.rows(), wanted);
      if (wanted.empty()) ready_ = requested_;
    }
    if (cold == ColdRecords::kBlock) keyspace.fetcher().fetch_now(std::exchange(wanted, {}));
    fetch_.start(keyspace.fetcher(), std::move(wanted));
  }
  return cold == ColdRecords::kBlock || records.first <= ready_ || !fetch_.is_running();
}

}  // namespace capstan
