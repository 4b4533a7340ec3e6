#include "lmdb-store/keyspace/keyspace.h"

#include "lmdb-store/keyspace/slot_count.h"

namespace capstan::lmdb_store {

namespace {

struct MetaTable {
  RowKeys row_keys;
  StoredState state;
};

Result<MetaTable> read_meta_table(Store& store) try {
  const Result<RowKeys> row_keys = RowKeys::open(store, new_row_secret());
  if (!row_keys) return row_keys.error();
  const Result<std::unique_ptr<ReadView>> view = store.read();
  if (!view) return view.error();
  Result<StoredState> state = read_state(**view);
  if (!state) return state.error();
  return MetaTable{*row_keys, std::move(*state)};
} catch (const DamagedData&) {
  return Error{ErrorCode::kCorrupt, "its metadata is damaged"};
}

}  // namespace

Result<std::unique_ptr<Keyspace>> Keyspace::open(Store& store, const Options& options) {
  const Result<MetaTable> meta = read_meta_table(store);
  if (!meta) return meta.error().code == ErrorCode::kCorrupt ? store.unusable(meta.error().message) : meta.error();
  std::unique_ptr<Keyspace> keyspace(new Keyspace(store, options, meta->row_keys, meta->state));
  if (Result<> loaded = keyspace->load_slots(store); !loaded) return loaded.error();
  return keyspace;
}

Keyspace::Keyspace(Store& store, const Options& options, const RowKeys& row_keys, const StoredState& state)
    : row_keys_(row_keys),
      lost_(state.lost),
      meta_(state, logs_, lost_),
      rows_(store, row_keys_, lost_, options.inline_read_bytes, options.verifies_filter),
      collections_(store, options.cache_bytes),
      memory_(rows_, collections_, options.cache_bytes, options.dirty_bytes),
      chunks_(rows_, logs_),
      reader_(rows_, collections_, chunks_, logs_),
      fetcher_(rows_),
      filter_builder_(rows_, fetcher_, slots_, memory_),
      expiry_(rows_, fetcher_, reader_, logs_, lost_),
      flusher_(meta_, rows_, collections_, expiry_, options.batch_pages),
      scanner_(rows_, reader_, flusher_, lost_),
      writer_(meta_, rows_, collections_, chunks_, expiry_, slots_, logs_),
      join_(meta_, rows_, collections_, chunks_, reader_, writer_, logs_),
      damage_(meta_, rows_, expiry_, scanner_, writer_, slots_, logs_, lost_),
      salvager_(meta_, rows_, expiry_, flusher_, writer_, damage_, slots_, logs_, lost_),
      clearer_(meta_, rows_, collections_, chunks_, reader_, expiry_, scanner_, writer_, damage_, slots_, lost_),
      applier_(meta_, rows_, writer_, join_, salvager_, clearer_, slots_, lost_),
      rebuilder_(meta_, rows_, reader_, flusher_, writer_, clearer_, applier_, logs_) {
  for (const LogId log : state.logs) logs_.add(log);
}

Keyspace::~Keyspace() = default;

Result<> Keyspace::load_slots(Store& store) try {
  slots_ = count_slots(rows_, logs_);
  const auto view = store.read();
  if (!view) return view.error();
  // A key that has only a TTL left counts in no slot, so both tables are checked.
  rows_.set_complete(!(*view)->cursor(Table::kSlots)->seek({}) && !(*view)->cursor(Table::kKeys)->seek({}));
  return {};
} catch (const DamagedData&) {
  return salvager_.salvage_now();
}

}  // namespace capstan::lmdb_store
