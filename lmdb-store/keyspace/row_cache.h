// The key rows and element rows in memory: a read cache over LMDB and the buffer of unflushed changes in one. It owns
// the rows. A row that a flush job is reading is never changed or freed; a write makes a new row instead.
#pragma once

#include <absl/functional/function_ref.h>

#include <bitset>
#include <cstdint>
#include <functional>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/ids.h"
#include "lmdb-store/backend/cold_reads.h"
#include "lmdb-store/keyspace/flush.h"
#include "lmdb-store/rows/dirty_set.h"
#include "lmdb-store/rows/lost_keys.h"
#include "lmdb-store/rows/row_key.h"
#include "lmdb-store/rows/row_table.h"
#include "lmdb-store/rows/stored_key_filter.h"

namespace capstan::lmdb_store {

using DatabaseSet = std::bitset<kDatabases>;
using ReadAhead = std::function<void(ReadView&)>;  // read_ahead.h

// A row to load into memory.
struct WantedRow {
  bool element = false;
  Database database = 0;  // of a key row
  std::string key;
  ReadAhead read_ahead = {};   // if set, it runs instead, and no row is loaded
  bool is_background = false;  // the read-ahead gives way to clients
  // If set, `key` is that of an entry in this table, which is only read into the page cache.
  std::optional<Table> table = {};
};
using WantedRows = std::vector<WantedRow>;
inline WantedRows as_wanted(ReadAhead job) { return {WantedRow{.read_ahead = std::move(job)}}; }
void add_entries(ColdData cold, WantedRows& wanted);

enum class Presence { kPresent, kAbsent, kUnknown };
struct FoundRow {
  Presence presence = Presence::kAbsent;
  TableRow* row = nullptr;  // if present
};

// A key that is about to be changed.
struct KeyTarget {
  Database database;
  std::string_view key;
  uint64_t hash;
  TableRow* row;  // nullptr: neither memory nor LMDB has one

  bool present() const { return row != nullptr && !row->absent(); }
  uint64_t sort() const { return row != nullptr ? row->sort_key : sort_key(database, slot_of(key), hash); }
};

// The payload of a key row in LMDB; empty if there is none.
std::string_view read_payload(ReadView& view, const RowKeys& row_keys, uint64_t sort, std::string_view key);

// Reads their pages into the page cache, in parallel.
void prefetch_wanted(ReadView& view, const RowKeys& row_keys, std::span<const WantedRow* const> rows);

class RowCache {
 public:
  // See Keyspace::Options.
  RowCache(Store& store, const RowKeys& row_keys, const LostKeys& lost, uint64_t inline_read_bytes,
           bool verifies_filter)
      : store_(store),
        row_keys_(row_keys),
        lost_(lost),
        inline_read_bytes_(inline_read_bytes),
        verifies_filter_(verifies_filter) {}
  ~RowCache();

  Store& store() const { return store_; }
  const RowKeys& row_keys() const { return row_keys_; }
  std::unique_ptr<ReadView> open_view() const;
  const RowTable& key_rows() const { return keys_; }
  DirtySet& dirty() { return dirty_; }
  const DirtySet& dirty() const { return dirty_; }
  // Visits the bucket's key rows that are dirty, also those that a flush job has taken. Returns their number.
  size_t visit_dirty_keys(size_t bucket, absl::FunctionRef<void(const TableRow&)> visit) const;

  // --- lookups
  // Returns kUnknown if the row has to be fetched first (RowFetcher), which `at_once` rules out. Throws DamagedData for
  // a lost key.
  FoundRow find(Database database, std::string_view key, uint64_t hash, bool at_once = false) {
    TableRow* const row = keys_.find(database, key, hash);
    if (row == nullptr || !lost_.empty()) [[unlikely]]
      return find_slowly({database, key, hash, row}, at_once);
    return found(row);
  }
  // Whether find() would return kUnknown. Reads nothing.
  bool needs_fetch(Database database, std::string_view key, uint64_t hash) const {
    return !reads_at_once() && !keys_.find(database, key, hash) && !is_not_stored(database, key, hash);
  }
  // Whether find() never returns kUnknown.
  bool reads_at_once() const { return complete_ || reads_file_at_once(); }
  // Whether this thread should read LMDB without the read pool's help.
  bool reads_file_at_once() const { return file_is_cached_ || blocks_ || store_.damaged(); }
  // Makes that true for now, whatever it costs.
  void set_blocking(bool blocks) { blocks_ = blocks; }
  bool file_fits_memory() const { return store_.size_bytes() <= inline_read_bytes_; }
  // Notices whether the file is in the page cache. Not between a command's needs_fetch() and its find().
  void update_read_mode() { file_is_cached_ = store_.cache().is_warm() && file_fits_memory(); }
  // Reads the key's row on this thread if necessary, even if the key is lost.
  KeyTarget target(Database database, std::string_view key);
  // The row in memory of a key with this sort key, or nullptr.
  TableRow* cached_row(uint64_t sort) const {
    TableRow* present = nullptr;
    keys_.for_each_at(sort, [&present](TableRow* row) { present = row->absent() ? present : row; });
    return present;
  }
  // The same three lookups for element rows. The last two may return a row that is marked absent.
  FoundRow find_element(std::string_view key);
  TableRow* load_element(std::string_view key);
  TableRow* cached_element(std::string_view key) const;

  // --- loading
  // Whether only LMDB can tell the row.
  bool lacks(const WantedRow& row) const;
  // Within a ColdReadScope, throws ColdData with all of these element rows that are not in the page cache.
  void throw_if_any_cold(const WantedRows& wanted) const;
  // Reads the rows on this thread, and empties the list.
  void read_now(std::vector<WantedRow>& wanted);
  // Adds a row that was read from LMDB, unless memory has a newer one.
  void add_fetched(const WantedRow& wanted, std::string_view payload);
  // Keeps the key's row in memory only during `use`, so that a walk does not displace the rows that clients need.
  // `payload` is the current one in LMDB, unless the row is in memory.
  void borrow(Database database, std::string_view key, std::string_view payload, absl::FunctionRef<void()> use);
  // Caches as absent a key whose row cannot be read. Precondition: it has no row in memory.
  KeyTarget assume_absent(Database database, std::string_view key);
  // Complete: every row and page of LMDB is in memory, so a miss needs no read.
  void set_complete(bool complete) { complete_ = complete; }
  StoredKeyFilter& filter() { return filter_; }
  // The look-ups since the last call for which the filter has saved a read, or could have.
  int64_t take_absent_lookups() { return std::exchange(absent_lookups_, 0); }
  // The rows that were looked up in LMDB.
  uint64_t store_reads() const { return store_reads_; }
  // See Flusher.
  uint64_t store_version() const { return store_version_; }
  void note_store_replaced();

  // --- idle times
  // In seconds, from any origin.
  void set_clock(uint32_t now_s) { clock_s_ = now_s; }
  // Notes that a command has used the row.
  void use(TableRow& row) {
    row.set_used_s(clock_s_);
    row.set(TableRow::kUsed);
  }
  uint32_t idle_s(const TableRow& row) const { return (clock_s_ - row.used_s()) % TableRow::kClockPeriodS; }
  void set_idle_s(TableRow& row, uint32_t seconds) const { row.set_used_s(clock_s_ - seconds); }

  // --- changes
  // Makes target.row a dirty row with a payload of this size, for the caller to fill. `sort` is target.sort().
  void write_key(KeyTarget& target, uint64_t sort, size_t payload_bytes);
  // The same for an element row. `old` is its current row or nullptr, and `bucket` is that of its key.
  TableRow* write_element(TableRow* old, std::string_view key, size_t payload_bytes, size_t bucket);
  // Whether a write of this size keeps the row's memory, and so its bytes.
  bool writes_in_place(const TableRow& row, size_t payload_bytes) const {
    return !in_flush(row) && row.fits(payload_bytes);
  }
  // Removes a row and frees it, or leaves that to the flush that reads it. It must not stay in the dirty set.
  void forget(TableRow* row);
  // Removes the databases' key rows and dirty element rows. The next flush erases the databases from LMDB.
  void clear(DatabaseSet databases, absl::FunctionRef<void(const TableRow&)> before_removing_key);
  // Whether the database is cleared, and no flush job has taken that over yet.
  bool cleared(Database database) const { return cleared_[database]; }
  bool has_cleared() const { return cleared_.any(); }
  // Whether LMDB may still hold rows from before the database was cleared.
  bool ignores_store(Database database) const { return cleared_[database] || (flush_ && flush_->cleared[database]); }
  // Removes all rows in constant time, for free_discarded(). Precondition: a flush job's rows are forgotten.
  void discard_all();

  // --- flushing
  bool needs_flush() const { return !dirty_.empty() || cleared_.any(); }
  // Hands the cleared databases to the job, which must live until end_flush().
  void begin_flush(FlushJob& job);
  // Marks a row of the finished job clean, or dirty again if the job failed. Returns true if it is now a clean key row
  // with a payload. Otherwise it may have been freed.
  bool finish_row(TableRow* row, bool failed);
  void end_flush();

  // --- memory
  uint64_t size() const { return keys_.size() + elements_.size(); }
  uint64_t row_bytes() const { return row_bytes_; }
  uint64_t memory_bytes() const {
    return row_bytes_ + keys_.index_bytes() + elements_.index_bytes() + filter_.memory_bytes();
  }
  // The number of rows added since the last call.
  size_t take_added() { return std::exchange(added_, 0); }
  // False while a finished job's rows are marked clean: until then LMDB may differ for a row that is not in memory.
  bool can_evict() const { return flush_ == nullptr || !flush_->done(); }
  // Advances the CLOCK hand by about `rows` rows, and frees clean, unused ones while memory_bytes() exceeds
  // `max_bytes`. Returns whether it freed any.
  bool evict(size_t rows, uint64_t max_bytes);
  // Frees about `rows` discarded rows. Returns true if more are left.
  bool free_discarded(size_t rows);

 private:
  static FoundRow found(TableRow* row) { return row->absent() ? FoundRow{} : FoundRow{Presence::kPresent, row}; }
  FoundRow find_slowly(const KeyTarget& cached, bool at_once);
  bool is_not_stored(Database database, std::string_view key, uint64_t hash) const {
    return complete_ || ignores_store(database) || (filter_.is_active() && is_filtered_out(database, key, hash));
  }
  bool is_filtered_out(Database database, std::string_view key, uint64_t hash) const;
  TableRow* add_read(RowTable& table, uint64_t sort, std::string_view key, uint64_t hash, std::string_view payload);
  TableRow* read_key_row(Database database, std::string_view key, uint64_t hash);
  TableRow* read_element_row(std::string_view key);
  TableRow* add_clean(RowTable& table, uint64_t sort, std::string_view key, uint64_t hash, std::string_view payload);
  TableRow* write(RowTable& table, TableRow* old, uint64_t sort, std::string_view key, uint64_t hash,
                  size_t payload_bytes, size_t bucket);
  bool in_flush(const TableRow& row) const { return flush_ && row.has(TableRow::kDirty) && !dirty_.names(&row); }
  void free_row(TableRow* row);

  Store& store_;
  const RowKeys& row_keys_;
  const LostKeys& lost_;
  const uint64_t inline_read_bytes_;
  const bool verifies_filter_;
  bool file_is_cached_ = file_fits_memory();
  bool blocks_ = false;
  StoredKeyFilter filter_;
  mutable int64_t absent_lookups_ = 0;
  uint64_t store_reads_ = 0;
  uint64_t store_version_ = 0;
  RowTable keys_;
  RowTable elements_;
  std::vector<std::unique_ptr<RowTable>> discarded_;
  DirtySet dirty_;
  DatabaseSet cleared_;
  const FlushJob* flush_ = nullptr;
  uint64_t row_bytes_ = 0;
  size_t added_ = 0;
  uint32_t clock_s_ = 0;
  bool complete_ = false;
};

}  // namespace capstan::lmdb_store
