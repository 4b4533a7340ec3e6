#include "server/shard/commands/flush_claim.h"

#include "base/hash.h"
#include "lmdb-store/backend/size_estimate.h"
#include "lmdb-store/collections/collection_form.h"
#include "lmdb-store/keyspace/flush_cost.h"

namespace capstan {
namespace {

constexpr uint64_t kClaimPageBytes = 4096;

enum class ValueSizes : bool { kPlain, kCompressed };

// Each element may change another page of a stored collection. Lists and streams change only at their ends.
uint64_t scattered_page_bytes(ShardState& shard, const KeyEffect& key) {
  if (!changes_many_elements(key) || key.remove) return 0;
  const lmdb_store::TableRow* const row = shard.keyspace->rows().find(key.database, key.key, hash64(key.key), true).row;
  lmdb_store::CollectionForm form;
  if (row == nullptr || !lmdb_store::parse_collection_form(row->payload(), form) || !form.large) return 0;
  if (form.kind == ElementKind::kPosition || form.kind == ElementKind::kEntry) return 0;
  const uint64_t changes = (key.elements.size() + key.packed.count) * (form.ordered_by_score() ? 2 : 1);
  return std::min(std::min(changes, form.next_page) * kClaimPageBytes, shard.stats.used_bytes());
}

// A key that loses elements counts as being deleted, although a pop or a trim also writes its metadata.
lmdb_store::NewRows rows_of_record(ShardState& shard, const Record& record, ValueSizes sizes) {
  const auto is_removal = [](const ElementEffect& each) {
    return each.action == ElementEffect::Action::kRemove && each.kind != ElementKind::kTtl;
  };
  const auto stored_bytes = [sizes](std::string_view bytes) {
    return sizes == ValueSizes::kPlain ? bytes.size() : lmdb_store::estimate_disk_bytes(bytes, 0);
  };
  lmdb_store::NewRows rows;
  for (const KeyEffect& key : record.keys) {
    if (key.database >= kUserDatabases || key.elements.empty() || std::ranges::any_of(key.elements, is_removal))
      continue;
    ++rows.count;
    rows.bytes += key.key.size() + stored_bytes(key.packed.bytes) + scattered_page_bytes(shard, key);
    for (const ElementEffect& element : key.elements) {
      rows.bytes += element.id.size() + stored_bytes(element.value);
      if (element.kind == ElementKind::kTtl && element.action == ElementEffect::Action::kPut) ++rows.count;
    }
  }
  return rows;
}

}  // namespace

Error too_large_for_disk() {
  return {ErrorCode::kInvalid, "MISCONF the disk is too full for so large a write: change fewer at a time"};
}

Result<> claim_flush(ShardState& shard, const Record& record) {
  using lmdb_store::FlushCost;
  if (!needs_flush_claim(record)) return {};
  const uint64_t used_bytes = shard.stats.used_bytes();
  const uint64_t covered_bytes = shard.journal->space().bytes_for_splits(shard.stats.reusable_bytes) / 4;
  if (FlushCost::max_growth(rows_of_record(shard, record, ValueSizes::kPlain), used_bytes) <= covered_bytes) return {};

  const auto fits = [&](const lmdb_store::NewRows& rows) {
    return shard.file_space().allows(lmdb_store::DiskUse::kLargeWrite, FlushCost::max_growth(rows, used_bytes));
  };
  const lmdb_store::NewRows own = rows_of_record(shard, record, ValueSizes::kCompressed);
  if (!fits(own)) return too_large_for_disk();
  const lmdb_store::NewRows unflushed = FlushCost::unflushed_rows(*shard.keyspace);
  if (fits({own.count + unflushed.count, own.bytes + unflushed.bytes})) return {};
  shard.flush_soon = true;
  return Error{ErrorCode::kInvalid,
               "TRYAGAIN the disk has room for so large a write only once earlier ones are flushed"};
}

// A long row needs adjacent pages, and deletions free scattered ones, so the file's free pages do not count. Its writes
// pass through the journal twice. In the reserve, there is no margin for the other shards of the same transaction.
//
// The followers' space counts too. They learn of the commit later than the leader, so their flushes store the row more
// often, and their files grow faster.
Result<> claim_prepared_row(const ShardState& shard, uint64_t bytes) {
  constexpr uint64_t kCopies = 3;
  if (bytes <= kClaimPageBytes) return {};
  lmdb_store::DiskShare space = shard.journal->space();
  space.reusable_bytes = 0;
  if (shard.member) space.free_bytes = std::min(space.free_bytes, shard.member->followers_free_bytes());
  const uint64_t claimed = kCopies * bytes * (shard.lacks_space() ? space.shards : 1);
  return space.allows(lmdb_store::DiskUse::kLargeWrite, claimed) ? Result<>() : too_large_for_disk();
}

}  // namespace capstan
