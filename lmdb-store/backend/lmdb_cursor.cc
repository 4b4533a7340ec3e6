#include "lmdb-store/backend/lmdb_cursor.h"

#include "lmdb-store/backend/lmdb_pages.h"
#include "lmdb-store/io/fault_guard.h"

namespace capstan::lmdb_store {

LmdbCursor::LmdbCursor(LmdbTransaction& transaction, Table table)
    : transaction_(transaction), table_(table), checksums_(transaction.environment.has_checksums()) {
  const unsigned database = transaction.environment.tables_[index_of(table)];
  int code = MDB_SUCCESS;
  if (!run_guarded([&] { code = mdb_cursor_open(transaction.txn, database, &cursor_); }) || code != MDB_SUCCESS) fail();
  ++transaction_.cursors;
}

LmdbCursor::~LmdbCursor() {
  mdb_cursor_close(cursor_);
  --transaction_.cursors;
}

void LmdbCursor::fail() const {
  transaction_.environment.fail_damaged(transaction_.environment.data_path() + " is damaged in the table " +
                                        kTableNames[index_of(table_)]);
}

bool LmdbCursor::move(MDB_cursor_op operation, std::string_view target) {
  transaction_.seal();
  changes_ = transaction_.changes;
  bool intact = false;
  const auto step = [&] {
    MDB_val found_key = to_val(target), found_value{};
    const int code = mdb_cursor_get(cursor_, &found_key, &found_value, operation);
    positioned_ = code == MDB_SUCCESS;
    intact = code == MDB_NOTFOUND;
    if (!positioned_ || found_key.mv_size == 0 || found_key.mv_size > kMaxKeyBytes) return;
    key_ = to_view(found_key);
    stored_ = to_view(found_value);
    checksum_ = EntryChecksum(table_, key_, stored_.size());
    intact = !checksums_ || checksum_.matches_key(stored_);
  };
  if (!run_guarded(step) || !intact) fail();
  return positioned_;
}

// Both keys point into their pages. `after` is empty at the end of the table.
void LmdbCursor::check_nothing_between(std::string_view before, std::string_view after) const {
  if (!after.empty() && after <= before) fail();
  if (transaction_.writes) return;  // a batch's pages are not aligned
  const size_t page_bytes = transaction_.environment.page_bytes_;
  const auto page_of = [page_bytes](const char* at) { return at - reinterpret_cast<uintptr_t>(at) % page_bytes; };
  if (!after.empty() && page_of(after.data()) == page_of(before.data())) return;
  bool complete = false;
  if (!run_guarded([&] { complete = leaf_is_complete({page_of(before.data()), page_bytes}); }) || !complete) fail();
}

// A damaged key hides its own entry and misleads the search for others. So a key counts as absent only between two
// adjacent, intact keys.
bool LmdbCursor::find(std::string_view key) {
  const std::string_view after = move(MDB_SET_RANGE, key) ? key_ : std::string_view();
  if (after == key) return true;
  if (!after.empty() && after < key) fail();
  if (!move(after.empty() ? MDB_LAST : MDB_PREV)) return false;
  if (key_ >= key) fail();
  check_nothing_between(key_, after);
  return false;
}

bool LmdbCursor::seek(std::string_view key) {
  if (key.empty()) return move(MDB_FIRST);
  return find(key) || move(positioned_ ? MDB_NEXT : MDB_FIRST);
}

bool LmdbCursor::last() { return move(MDB_LAST); }

bool LmdbCursor::next() {
  const std::string_view before = key();
  check_nothing_between(before, move(MDB_NEXT) ? key_ : std::string_view());
  return positioned_;
}

bool LmdbCursor::previous() {
  const std::string_view after = key();
  if (move(MDB_PREV)) check_nothing_between(key_, after);
  return positioned_;
}

std::string_view LmdbCursor::key() const {
  check_position();
  return key_;
}

std::string_view LmdbCursor::value() const {
  check_position();
  if (!checksums_) return stored_;
  bool intact = false;
  if (!run_guarded([&] { intact = checksum_.matches_value(stored_); }) || !intact) fail();
  return stored_.substr(EntryChecksum::kBytes);
}

void LmdbCursor::check_position() const {
  CHECK(positioned_ && changes_ == transaction_.changes, "a cursor that stands nowhere");
}

}  // namespace capstan::lmdb_store
