#include "lmdb-store/backend/lmdb_cursor.h"

#include "lmdb-store/backend/entry_compression.h"
#include "lmdb-store/io/fault_guard.h"

namespace capstan::lmdb_store {

std::string_view LmdbTransaction::table_record(Table table) const {
  constexpr unsigned kMainDatabase = 1;
  MDB_val name = to_val(kTableNames[index_of(table)]), record{};
  int code = MDB_SUCCESS;
  const bool readable = run_guarded([&] { code = mdb_get(txn, kMainDatabase, &name, &record); });
  return readable && code == MDB_SUCCESS ? to_view(record) : std::string_view();
}

LmdbCursor::LmdbCursor(LmdbTransaction& transaction, Table table)
    : transaction_(transaction),
      table_(table),
      checksums_(transaction.environment.has_checksums()),
      pages_{transaction.environment.map_, transaction.environment.page_bytes_} {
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
    intact = pages_.has_valid_header(key_) && (!checksums_ || checksum_.matches_key(stored_));
  };
  if (!run_guarded(step) || !intact) fail();
  return positioned_;
}

// Both keys point into their pages. An empty one stands for an end of the table.
void LmdbCursor::check_nothing_between(std::string_view before, std::string_view after) const {
  if (!after.empty() && after <= before) fail();
  if (transaction_.writes || pages_.share_leaf(before, after)) return;  // a batch's tree is not all in the map
  bool complete = false;
  if (!run_guarded([&] { complete = pages_.are_adjacent(before, after, transaction_.table_record(table_)); }) ||
      !complete)
    fail();
}

// A damaged key hides its own entry and misleads the search for others. So a key counts as absent only between two
// adjacent, intact keys.
bool LmdbCursor::find(std::string_view key) {
  const std::string_view after = move(MDB_SET_RANGE, key) ? key_ : std::string_view();
  if (after == key) return true;
  if (!after.empty() && after < key) fail();
  const std::string_view before = move(after.empty() ? MDB_LAST : MDB_PREV) ? key_ : std::string_view();
  if (before >= key) fail();
  check_nothing_between(before, after);
  return false;
}

bool LmdbCursor::seek(std::string_view key) {
  constexpr std::string_view kLowestKey("\0", 1);
  if (!transaction_.writes || table_ != Table::kKeys) {
    transaction_.loader.restart_walk();
  } else {
    // A batch that erases a range has to seek again after each change.
    transaction_.loader.walk_to_key(transaction_.table_record(table_), key);
  }
  return find(key.empty() ? kLowestKey : key) || move(positioned_ ? MDB_NEXT : MDB_FIRST);
}

bool LmdbCursor::last() { return move(MDB_LAST); }

bool LmdbCursor::next() {
  const std::string_view before = key();
  if (!pages_.share_leaf(before, read_ahead_key_) || !pages_.share_leaf(before, stored_)) {
    read_ahead_key_ = before;
    transaction_.loader.walk_to_key(transaction_.table_record(table_), before);
  }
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

std::string_view LmdbCursor::value_in(std::string& buffer) const {
  check_position();
  if (stored_.size() > 2 * pages_.page_bytes) transaction_.loader.request_mapped(stored_);
  if (!checksums_) return stored_;
  bool intact = false;
  std::string_view bytes = stored_.substr(EntryChecksum::kBytes);
  const auto read = [&] {
    intact = checksum_.matches_value(stored_);
    if (!intact || !checksum_.is_compressed(stored_)) return;
    intact = decompress_entry(bytes, buffer);
    bytes = buffer;
  };
  if (!run_guarded(read) || !intact) fail();
  return bytes;
}

void LmdbCursor::check_position() const {
  CHECK(positioned_ && changes_ == transaction_.changes, "a cursor that stands nowhere");
}

}  // namespace capstan::lmdb_store
