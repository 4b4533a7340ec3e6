#include "lmdb-store/backend/lmdb_transactions.h"

#include <utility>

#include "lmdb-store/backend/chunk_checksum.h"
#include "lmdb-store/backend/entry_compression.h"
#include "lmdb-store/backend/lmdb_pages.h"
#include "lmdb-store/io/fault_guard.h"
#include "lmdb-store/io/file.h"
#include "lmdb-store/io/paced_work.h"
#include "lmdb-store/io/sync_timer.h"

namespace capstan::lmdb_store {
namespace {

// For the estimate of touched_pages().
constexpr size_t kCountedPageBytes = 4096;  // its unit, whatever the size of the file's pages
constexpr size_t kPageHeaderBytes = 16;
constexpr size_t kNodeHeaderBytes = 10;  // of an entry, and its place in the page's index
constexpr size_t kInlineMargin = 48;     // a value above half a page, less this, lies on pages of its own

constexpr unsigned kFreeListDatabase = 0;

// u64 count, then so many page numbers in descending order. The first two pages are the file's header.
bool is_page_list(std::string_view list, uint64_t pages) {
  Decoder in(list);
  uint64_t above = pages;
  for (uint64_t left = in.u64(); left > 0; --left) {
    const uint64_t page = in.u64();
    if (!in.ok() || page < 2 || page >= std::exchange(above, page)) return false;
  }
  return in.ok();
}

// Whether this thread has waited for the disk since the last call.
bool has_waited_for_disk() {
  thread_local uint64_t seen = 0;
  const uint64_t waits = thread_disk_waits();
  return std::exchange(seen, waits) != waits;
}

void prefetch_keys(LmdbTransaction& transaction, Table table, std::span<const std::string> keys) {
  if (keys.empty()) return;
  const uint64_t cost = transaction.loader.cost();
  transaction.loader.load_keys(transaction.table_record(table), keys);
  transaction.environment.cache().note_hits(std::ssize(keys));
  if (transaction.loader.cost() != cost) transaction.environment.note_cache_miss();
}

}  // namespace

std::string_view decode_stored(Store& store, Table table, std::string_view key, std::string_view stored,
                               std::string& buffer) {
  const std::string_view bytes = stored.substr(EntryChecksum::kBytes);
  if (!EntryChecksum(table, key, stored.size()).is_compressed(stored)) return bytes;
  if (!decompress_entry(bytes, buffer)) store.fail_damaged("a compressed entry in LMDB is malformed");
  return buffer;
}

LmdbView::LmdbView(LmdbEnvironment& environment, MDB_txn* txn)
    : environment_(environment), transaction_{txn, environment, false, environment.page_loader()} {}

LmdbView::~LmdbView() {
  CHECK(transaction_.cursors == 0, "a cursor outlives its view");
  constexpr std::chrono::microseconds kFastestDiskRead{20};  // a shorter view is not worth the system call
  if (disk_cost() != 0 || (std::chrono::steady_clock::now() - opened_ > kFastestDiskRead && has_waited_for_disk()))
    environment_.note_cache_miss();
  environment_.end_read(transaction_.txn, true);
}

void LmdbView::prefetch(Table table, std::span<const std::string> keys) { prefetch_keys(transaction_, table, keys); }

bool LmdbView::is_cached(Table table, std::string_view key) {
  const auto has_path = [this](Table of_key, std::string_view wanted) {
    return transaction_.loader.is_key_cached(transaction_.table_record(of_key), wanted);
  };
  const bool cached =
      has_path(table, key) && (!is_chunk(table, key) || has_path(Table::kMeta, chunk_checksum_key(key)));
  cached ? environment_.cache().note_hits(1) : environment_.note_cache_miss();
  return cached;
}

std::optional<std::string_view> LmdbView::get(Table table, std::string_view key) {
  if (key.empty()) return {};
  LmdbCursor at(transaction_, table);
  const std::optional<std::string_view> value =
      at.find(key) ? std::optional(at.value_in(decompressed_[index_of(table)])) : std::nullopt;
  if (is_outdated(table, key, value)) environment_.fail_damaged(environment_.data_path() + " has an outdated chunk");
  return value;
}

// Rows of bit patches are sparse, so only the second checksum shows that one is missing.
bool LmdbView::is_outdated(Table table, std::string_view key, std::optional<std::string_view> value) try {
  if (!is_chunk(table, key)) return false;
  const std::optional<std::string_view> expected = get(Table::kMeta, chunk_checksum_key(key));
  return expected && (!value || *expected != chunk_checksum(*value));
} catch (const DamagedData&) {
  return false;  // the chunk has its own checksum, and the salvage replaces the second one
}

bool LmdbView::names_missing_chunk(Table table, std::string_view key) try {
  if (table != Table::kMeta || !key.starts_with(kChunkChecksumPrefix)) return false;
  key.remove_prefix(kChunkChecksumPrefix.size());
  return is_chunk(Table::kElements, key) && !LmdbCursor(transaction_, Table::kElements).find(key);
} catch (const DamagedData&) {
  return false;  // the walk of the elements reports it
}

bool LmdbView::walk(Table table, std::string_view from, const TableVisitor& visitor) {
  std::string buffer;
  const auto entry = [&](std::string_view key, std::string_view value) {
    const bool decodes = visitor.wants_stored && is_chunk(table, key);
    const std::string_view plain = decodes ? decode_stored(environment_, table, key, value, buffer) : value;
    if (!is_outdated(table, key, plain) && !names_missing_chunk(table, key)) return visitor.entry(key, value);
    visitor.damage(key);
    return true;
  };
  return TableWalk(environment_.file(), transaction_.loader, table, from, {entry, visitor.damage, visitor.wants_stored})
      .run(transaction_.table_record(table));
}

bool LmdbView::free_list_is_valid() {
  MDB_cursor* lists = nullptr;
  int code = MDB_SUCCESS;
  const bool readable = run_guarded([&] {
    MDB_envinfo info{};
    mdb_env_info(environment_.env_, &info);
    code = mdb_cursor_open(transaction_.txn, kFreeListDatabase, &lists);
    for (MDB_val key{}, list{}; code == MDB_SUCCESS;) {
      code = mdb_cursor_get(lists, &key, &list, MDB_NEXT);
      if (code == MDB_SUCCESS && !is_page_list(to_view(list), info.me_last_pgno + 1)) code = MDB_CORRUPTED;
    }
  });
  mdb_cursor_close(lists);
  return readable && code == MDB_NOTFOUND;
}

std::unique_ptr<Cursor> LmdbView::cursor(Table table) { return std::make_unique<LmdbCursor>(transaction_, table); }

LmdbBatch::LmdbBatch(LmdbEnvironment& environment, MDB_txn* txn)
    : environment_(environment), transaction_{txn, environment, true, environment.page_loader()} {}

LmdbBatch::~LmdbBatch() {
  if (transaction_.txn == nullptr) return;
  prepare_end();
  environment_.with_lock_file([this] { mdb_txn_abort(transaction_.txn); });
  environment_.end_write();
}

std::optional<std::string_view> LmdbBatch::get(Table table, std::string_view key) {
  CHECK(usable());
  Position& position = position_in(table);
  if (!look_up(position, key)) return {};
  return position.cursor->value();
}

std::unique_ptr<Cursor> LmdbBatch::cursor(Table table) {
  CHECK(usable());
  return std::make_unique<LmdbCursor>(transaction_, table);
}

// Follows the committed tree, whose pages stay in place until the batch ends.
void LmdbBatch::prefetch(Table table, std::span<const std::string> keys) {
  CHECK(usable());
  if (has_waited_for_disk()) environment_.note_cache_miss();
  prefetch_keys(transaction_, table, keys);
}

Result<char*> LmdbBatch::reserve(Table table, std::string_view key, size_t size) {
  CHECK(usable() && !key.empty() && key.size() <= kMaxKeyBytes);
  Position& position = position_in(table);
  if (!std::exchange(position.looked_up, false)) look_up(position, key);
  // MDB_APPEND fills pages to the brim instead of splitting them in halves; it is for keys above all others.
  const bool append = key > std::string_view(position.bound);
  size += EntryChecksum::kBytes;
  MDB_val wanted = to_val(key), value{size, nullptr};
  const unsigned flags = MDB_RESERVE | (append ? MDB_APPEND : 0u);
  const int code = change([&] { return mdb_cursor_put(position.cursor->handle(), &wanted, &value, flags); });
  if (code != MDB_SUCCESS) return fail(code, "put");
  note_changed(table, key);
  transaction_.unsealed = value;
  transaction_.unsealed_checksum = EntryChecksum(table, key, size);
  transaction_.unsealed_compressed = false;
  if (append) position.bound = key;
  if (const size_t half_page = environment_.page_bytes_ / 2; size > half_page - kInlineMargin) {
    touched_bytes_ += size + kPageHeaderBytes + half_page;  // the last of its pages is half full on average
    scattered_writes_ += append ? 0 : 1;
  } else if (append) {
    touched_bytes_ += key.size() + size + kNodeHeaderBytes;
  } else {
    note_leaf(position, value.mv_data);
  }
  return static_cast<char*>(value.mv_data) + EntryChecksum::kBytes;
}

Result<> LmdbBatch::put(Table table, std::string_view key, std::string_view value) {
  const std::optional<std::string_view> compressed =
      compress_entry(table, key.size(), value, environment_.page_bytes_, compressed_);
  Result<> done = WriteBatch::put(table, key, compressed.value_or(value));
  if (done) transaction_.unsealed_compressed = compressed.has_value();
  return done;
}

Result<> LmdbBatch::put_stored(Table table, std::string_view key, std::string_view stored) {
  const Result<char*> value = reserve(table, key, stored.size() - EntryChecksum::kBytes);
  if (!value) return value.error();
  stored.copy(*value - EntryChecksum::kBytes, stored.size());
  transaction_.unsealed = {};
  return {};
}

Result<> LmdbBatch::erase(Table table, std::string_view key) {
  CHECK(usable());
  Position& position = position_in(table);
  if (!look_up(position, key)) return {};
  position.looked_up = false;
  note_changed(table, key);
  MDB_cursor* const at = position.cursor->handle();
  if (const int code = change([at] { return mdb_cursor_del(at, 0); }); code != MDB_SUCCESS) return fail(code, "erase");
  // The entry that took its place, if there is one on the page.
  MDB_val next_key{}, next_value{};
  const int code = change([&] { return mdb_cursor_get(at, &next_key, &next_value, MDB_GET_CURRENT); });
  if (code == MDB_SUCCESS) note_leaf(position, next_key.mv_data);
  return {};
}

// LMDB may have overwritten other memory before it faulted, so the process cannot go on.
int LmdbBatch::change(absl::FunctionRef<int()> call) {
  transaction_.seal();
  int code = MDB_SUCCESS;
  errno = 0;  // write_error() tells a short write from a failed one by it
  if (run_guarded([&] { code = call(); })) return code;
  const std::string& directory = environment_.directory();
  if (disk_is_nearly_full(directory)) stop_for_storage_failure(directory + kLockFile + kCannotOverwrite);
  environment_.leave_damage_marker();
  stop_for_storage_failure(environment_.data_path() + " has a damaged page. Start the server again to salvage it.");
}

void LmdbBatch::note_changed(Table table, std::string_view key) {
  ++transaction_.changes;
  if (is_chunk(table, key)) changed_chunks_.emplace_back(key);
  if (environment_.changed_keys_) environment_.changed_keys_->emplace_back(table, key);
}

uint64_t LmdbBatch::touched_pages() const { return touched_bytes_ / kCountedPageBytes; }

uint64_t LmdbBatch::write_cost() const { return std::max(scattered_writes_, touched_bytes_ / kBytesPerRequest); }

Result<> LmdbBatch::write_format() try {
  if (environment_.format() == kNewestFormat) return {};
  std::string number;
  Encoder(number).u32(kNewestFormat);
  return put(Table::kMeta, kFormatKey, number);
} catch (const DamagedData& damage) {
  return damage.error();
}

Result<> LmdbBatch::write_chunk_checksums() try {
  for (const std::string& key : changed_chunks_) {
    const std::optional<std::string_view> chunk = get(Table::kElements, key);
    const std::string name = chunk_checksum_key(key);
    if (Result<> done = chunk ? put(Table::kMeta, name, chunk_checksum(*chunk)) : erase(Table::kMeta, name); !done)
      return done;
  }
  return {};
} catch (const DamagedData& damage) {
  return damage.error();
}

Result<> LmdbBatch::commit() {
  CHECK(usable());
  if (Result<> done = write_format(); !done) return done;
  if (Result<> done = write_chunk_checksums(); !done) return done;
  prepare_end();
  const SyncTimer timer;
  const int code = change([this] { return mdb_txn_commit(std::exchange(transaction_.txn, nullptr)); });
  Result<> result;
  if (code == MDB_SUCCESS) {
    environment_.set_format(kNewestFormat);
    environment_.update_size();
    ++environment_.commits_;
  } else {
    result = environment_.write_error(code, "commit");
  }
  environment_.end_write();
  return result;
}

void LmdbBatch::prepare_end() {
  environment_.set_retained_pages(std::max<uint64_t>(environment_.retained_pages_, touched_pages()));
  for (Position& position : positions_) position.cursor.reset();
  CHECK(transaction_.cursors == 0, "a cursor outlives its batch");
  CHECK(thread_ == std::this_thread::get_id(), "LMDB's lock of the writer belongs to a thread");
}

LmdbBatch::Position& LmdbBatch::position_in(Table table) {
  Position& position = positions_[index_of(table)];
  if (!position.cursor) [[unlikely]] {
    if (position.cursor.emplace(transaction_, table).last()) position.bound = position.cursor->key();
  }
  return position;
}

bool LmdbBatch::look_up(Position& position, std::string_view key) {
  position.looked_up = true;
  position.found = nullptr;
  if (key.empty() || key > std::string_view(position.bound)) return false;
  const bool found = position.cursor->find(key);
  position.found = position.cursor->address();
  return found;
}

// LMDB copies a page into memory of its own before the first change. So if an entry is far now from where its
// neighbourhood was before the change, this change was its page's first.
void LmdbBatch::note_leaf(const Position& position, const void* now) {
  const auto before = reinterpret_cast<uintptr_t>(position.found), after = reinterpret_cast<uintptr_t>(now);
  const size_t page_bytes = environment_.page_bytes_;
  if ((before > after ? before - after : after - before) < page_bytes) return;
  touched_bytes_ += page_bytes;
  ++scattered_writes_;
}

Error LmdbBatch::fail(int code, const char* what) {
  failed_ = true;
  return environment_.write_error(code, what);
}

}  // namespace capstan::lmdb_store
