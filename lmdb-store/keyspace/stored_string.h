// A LongString in a keyspace's rows. Valid until its key changes. Rows that are not in memory are read on this thread.
#pragma once

#include <optional>
#include <vector>

#include "lmdb-store/keyspace/string_chunks.h"
#include "lmdb-store/rows/outline_form.h"
#include "quorum/model/long_string.h"

namespace capstan::lmdb_store {

// The key of a compact row. The value is empty if it lies in chunks.
KeyState string_state(const StringForm& form, const LogDictionary& logs);

class StoredString final : public LongString {
 public:
  // Whether the row, which may be nullptr, is a string with element rows that can be amended in place.
  static bool can_open(const TableRow* row);
  // Precondition: string_rows() accepts the row.
  StoredString(StringChunks& chunks, const TableRow& row);
  // An empty one, for assign().
  StoredString(StringChunks& chunks, uint64_t generation, size_t bucket)
      : chunks_(&chunks), generation_(generation), bucket_(bucket) {}

  StringRows rows() const { return {generation_, base_size_, size_, patch_rows_}; }
  // Whether these bytes can be read without the read pool. If not, their rows are added to `missing`.
  bool resident(uint64_t offset, uint64_t count, std::vector<WantedRow>& missing);

  void read_base(uint64_t offset, std::span<char> out) override;
  std::string_view read_patches(uint32_t block) override;

 private:
  void write_base(uint64_t offset, std::string_view bytes) override;
  void write_patches(uint32_t block, std::string_view patches) override;

  StringChunks* chunks_;
  uint64_t generation_ = 0;
  size_t bucket_;
  uint64_t patch_rows_ = 0;
};

}  // namespace capstan::lmdb_store
