#include "server/shard/commands/flush_claim.h"

#include "lmdb-store/backend/size_estimate.h"
#include "lmdb-store/keyspace/flush_cost.h"

namespace capstan {
namespace {

enum class ValueSizes : bool { kPlain, kCompressed };

lmdb_store::NewRows rows_of_record(const Record& record, ValueSizes sizes) {
  lmdb_store::NewRows rows;
  for (const KeyEffect& key : record.keys) {
    bool puts_value = false;
    for (const ElementEffect& element : key.elements) {
      if (element.action != ElementEffect::Action::kPut) continue;
      const std::string_view value = element.value;
      rows.bytes += element.id.size();
      rows.bytes += sizes == ValueSizes::kPlain ? value.size() : lmdb_store::estimate_disk_bytes(value, 0);
      if (element.kind == ElementKind::kTtl) ++rows.count;
      puts_value |= element.kind != ElementKind::kTtl;
    }
    if (!puts_value) continue;
    ++rows.count;
    rows.bytes += key.key.size();
  }
  return rows;
}

}  // namespace

Result<> claim_flush(ShardState& shard, const Record& record) {
  using lmdb_store::FlushCost;
  // In the reserve, only commands that delete get this far.
  if (record.keys.size() <= kKeysWithoutClaim || shard.lacks_space()) return {};
  const lmdb_store::DiskShare& share = shard.journal->space();
  const uint64_t used_bytes = shard.stats.used_bytes();
  const uint64_t covered_bytes = share.bytes_for_splits(shard.stats.reusable_bytes) / 4;
  if (FlushCost::max_growth(rows_of_record(record, ValueSizes::kPlain), used_bytes) <= covered_bytes) return {};

  lmdb_store::NewRows rows = rows_of_record(record, ValueSizes::kCompressed);
  const lmdb_store::DiskSpace space = shard.file_space();
  const auto fits = [&] {
    return rows.count == 0 || space.allows(lmdb_store::DiskUse::kLargeWrite, FlushCost::max_growth(rows, used_bytes));
  };
  if (!fits())
    return Error{ErrorCode::kInvalid, "MISCONF the disk is too full for so many keys: write fewer at a time"};
  if (rows.count == 0) return {};
  const lmdb_store::NewRows unflushed = FlushCost::unflushed_rows(*shard.keyspace);
  rows = {rows.count + unflushed.count, rows.bytes + unflushed.bytes};
  if (fits()) return {};
  shard.flush_soon = true;
  return Error{ErrorCode::kInvalid, "TRYAGAIN the disk has room for so many keys only once earlier writes are flushed"};
}

}  // namespace capstan
