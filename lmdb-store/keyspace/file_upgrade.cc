#include "lmdb-store/keyspace/file_upgrade.h"

#include <spdlog/spdlog.h>

#include <utility>

#include "lmdb-store/backend/store_rewrite.h"
#include "lmdb-store/keyspace/keyspace.h"

namespace capstan::lmdb_store {
namespace {

Result<> copy_whole_file(Store& store) {
  const Result<StoreStatistics> sizes = store.statistics();
  if (!sizes) return sizes.error();
  Result<DiskClaim> claim = store.claim_space(DiskUse::kRequired, space_for_copy(sizes->used_bytes));
  if (!claim) return claim.error();
  return store.compact({std::move(*claim)});
}

// Both a compaction and a salvage write a new file in the newest format.
Result<> add_checksums(Store& store) {
  spdlog::info("adding checksums to " + store.data_path());
  if (!store.damaged()) {
    if (Result<> copied = copy_whole_file(store); !store.damaged()) return copied;
  }
  const Result<std::unique_ptr<Keyspace>> keyspace = Keyspace::open(store, {});
  if (!keyspace) return keyspace.error();
  return (*keyspace)->salvager().salvage_now();
}

// Every batch stores the number. An empty one does so before the journal has entries that the file's release would
// misread. A node must also start on a full disk and with a damaged file; then the next flush or the salvage stores it.
Result<> raise_format_number(Store& store) {
  if (store.damaged()) return {};
  const Result<std::unique_ptr<WriteBatch>> batch = store.write();
  const Result<> raised = batch ? (*batch)->commit() : batch.error();
  return raised || raised.error().code == ErrorCode::kFull || store.damaged() ? Result<>() : raised;
}

}  // namespace

Result<> upgrade_file(Store& store) {
  if (store.format() == kNewestFormat) return {};
  if (store.has_checksums()) return raise_format_number(store);
  const Result<> done = add_checksums(store);
  if (done) return {};
  return Error{done.error().code, "cannot migrate a data file of release 0.1: " + done.error().message};
}

}  // namespace capstan::lmdb_store
