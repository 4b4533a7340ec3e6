// An LMDB cursor that verifies what it reads, and throws DamagedData where that fails. Private to backend/.
#pragma once

#include <lmdb.h>

#include <optional>
#include <string_view>

#include "lmdb-store/backend/entry_checksum.h"
#include "lmdb-store/backend/lmdb_pages.h"

namespace capstan::lmdb_store {

inline MDB_val to_val(std::string_view bytes) { return MDB_val{bytes.size(), const_cast<char*>(bytes.data())}; }
inline std::string_view to_view(const MDB_val& val) { return {static_cast<const char*>(val.mv_data), val.mv_size}; }

// What a view and a batch have in common.
struct LmdbTransaction {
  MDB_txn* txn;
  LmdbEnvironment& environment;
  bool writes;
  PageLoader loader;
  uint64_t changes = 0;
  unsigned cursors = 0;
  // The value that reserve() returned last. Its checksums are written once the caller has filled it in.
  MDB_val unsealed = {};
  EntryChecksum unsealed_checksum = {};
  bool unsealed_compressed = false;

  // The table's value in LMDB's main database; empty if it is missing or unreadable.
  std::string_view table_record(Table table) const;
  void seal() {
    if (unsealed.mv_data != nullptr)
      unsealed_checksum.write(static_cast<char*>(unsealed.mv_data), unsealed.mv_size, unsealed_compressed);
    unsealed = {};
  }
};

class LmdbCursor final : public Cursor {
 public:
  LmdbCursor(LmdbTransaction& transaction, Table table);
  LmdbCursor(const LmdbCursor&) = delete;
  ~LmdbCursor() override;

  bool seek(std::string_view key) override;
  bool last() override;
  bool next() override;
  bool previous() override;
  std::string_view key() const override;
  std::string_view value() const override { return value_in(decompressed_); }
  // Decompresses into the buffer if necessary.
  std::string_view value_in(std::string& buffer) const;

  // Moves to the key's entry. If there is none, it moves to the entry before, if any, and returns false.
  bool find(std::string_view key);
  MDB_cursor* handle() const { return cursor_; }
  // The address of the last entry that it stood on.
  const void* address() const { return key_.data(); }

 private:
  bool move(MDB_cursor_op operation, std::string_view target = {});
  void check_nothing_between(std::string_view before, std::string_view after) const;
  void check_position() const;
  [[noreturn]] void fail() const;

  LmdbTransaction& transaction_;
  const Table table_;
  const bool checksums_;
  const MappedPages pages_;
  MDB_cursor* cursor_ = nullptr;
  std::string_view key_;
  std::string_view stored_;
  std::string_view read_ahead_key_;  // where next() last read ahead
  mutable std::string decompressed_;
  EntryChecksum checksum_;
  uint64_t changes_ = 0;
  bool positioned_ = false;
};

}  // namespace capstan::lmdb_store
