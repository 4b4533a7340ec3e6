// The transactions of an LmdbEnvironment. Private to backend/.
#pragma once

#include <lmdb.h>

#include <array>
#include <chrono>
#include <memory>
#include <optional>
#include <string>
#include <string_view>
#include <thread>
#include <vector>

#include "lmdb-store/backend/lmdb_cursor.h"

namespace capstan::lmdb_store {

// Returns the value of an entry whose checksums are verified. It may lie in the buffer.
std::string_view decode_stored(Store& store, Table table, std::string_view key, std::string_view stored,
                               std::string& buffer);

class LmdbView final : public WalkableView {
 public:
  LmdbView(LmdbEnvironment& environment, MDB_txn* txn);
  LmdbView(const LmdbView&) = delete;
  ~LmdbView() override;

  std::optional<std::string_view> get(Table table, std::string_view key) override;
  std::unique_ptr<Cursor> cursor(Table table) override;
  void prefetch(Table table, std::span<const std::string> keys) override;
  bool load_in_order(Table table, std::string_view key, uint64_t bytes) override {
    return transaction_.loader.load_in_order(transaction_.table_record(table), key, bytes);
  }
  bool is_cached(Table table, std::string_view key) override;
  uint64_t disk_cost() const override { return transaction_.loader.cost(); }
  bool walk(Table table, std::string_view from, const TableVisitor& visitor) override;
  // Whether LMDB's lists of free pages, which have no checksums, are well-formed.
  bool free_list_is_valid();

 private:
  bool is_outdated(Table table, std::string_view key, std::optional<std::string_view> value);
  bool names_missing_chunk(Table table, std::string_view key);

  LmdbEnvironment& environment_;
  LmdbTransaction transaction_;
  std::array<std::string, kTables> decompressed_;
  const std::chrono::steady_clock::time_point opened_ = std::chrono::steady_clock::now();
};

// All changes and look-ups of a table go through one LMDB cursor: when the next key lies on the leaf where it stands,
// LMDB searches only there.
class LmdbBatch final : public WriteBatch {
 public:
  LmdbBatch(LmdbEnvironment& environment, MDB_txn* txn);
  LmdbBatch(const LmdbBatch&) = delete;
  ~LmdbBatch() override;

  std::optional<std::string_view> get(Table table, std::string_view key) override;
  std::unique_ptr<Cursor> cursor(Table table) override;
  void prefetch(Table table, std::span<const std::string> keys) override;
  Result<char*> reserve(Table table, std::string_view key, size_t size) override;
  Result<> put(Table table, std::string_view key, std::string_view value) override;
  // Puts an entry of another file unchanged, with its checksums.
  Result<> put_stored(Table table, std::string_view key, std::string_view stored);
  Result<> erase(Table table, std::string_view key) override;
  uint64_t touched_pages() const override;
  uint64_t disk_cost() const override { return transaction_.loader.cost(); }
  uint64_t write_cost() const override;
  Result<> commit() override;

 private:
  struct Position {
    std::optional<LmdbCursor> cursor;
    std::string bound;            // no key of the table is above it
    bool looked_up = false;       // since the last change
    const void* found = nullptr;  // where the look-up found the key or a neighbour, if there is one
  };

  bool usable() const { return transaction_.txn != nullptr && !failed_; }
  Result<> write_format();
  Result<> write_chunk_checksums();
  void prepare_end();
  // Runs an LMDB call that changes pages, and returns its code.
  int change(absl::FunctionRef<int()> call);
  void note_changed(Table table, std::string_view key);
  Position& position_in(Table table);
  // Leaves the cursor on the leaf where the key is or would be, so that a change does not search again.
  static bool look_up(Position& position, std::string_view key);
  // An entry of the leaf that was just changed lies at `now`.
  void note_leaf(const Position& position, const void* now);
  Error fail(int code, const char* what);

  LmdbEnvironment& environment_;
  LmdbTransaction transaction_;
  std::string compressed_;
  std::array<Position, kTables> positions_;
  std::vector<std::string> changed_chunks_;
  uint64_t touched_bytes_ = 0;
  uint64_t scattered_writes_ = 0;
  bool failed_ = false;
  const std::thread::id thread_ = std::this_thread::get_id();
};

}  // namespace capstan::lmdb_store
