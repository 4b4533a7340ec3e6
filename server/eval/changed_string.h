// A long string with changes that are not applied yet: a leader's pending records, or the record under construction.
// It copies only the blocks that they touch. Belongs to the shard's worker.
#pragma once

#include <deque>
#include <map>
#include <optional>

#include "lmdb-store/keyspace/keyspace.h"
#include "lmdb-store/keyspace/stored_string.h"

namespace capstan {

class ChangedString final : public LongString {
 public:
  // Changes to a row. Precondition: StoredString::can_open().
  ChangedString(lmdb_store::Keyspace& keyspace, const lmdb_store::TableRow& row);
  // Changes to other changes, which outlive these.
  explicit ChangedString(ChangedString* below);
  // Holds all blocks itself. Precondition: can_hold(whole).
  explicit ChangedString(const KeyState& whole) { assign(whole); }

  // Whether reading any byte of this decoded key would copy a long value.
  static bool reads_faster_than(const KeyState& state);

  // As join().
  bool apply(const KeyEffect& effect, const RecordHead& head);
  // One more effect of the record that was applied last. again: it has put or amended that element before. Returns
  // false as join() does.
  bool change(const ElementEffect& effect, const RecordHead& head, bool again);
  // The key's row includes the records up to this number now. The row is nullptr if the key was lost.
  void applied(lmdb_store::Keyspace& keyspace, const lmdb_store::TableRow* row, uint64_t number);
  // Lets go of the row or the changes below, which may then be freed. Call lay_over() before any other function.
  void lift();
  // Both return false unless the argument, which may be nullptr, has the string that lay below before.
  bool lay_over(lmdb_store::Keyspace& keyspace, const lmdb_store::TableRow* row);
  bool lay_over(ChangedString* below);
  // As StoredString::resident().
  bool resident(uint64_t offset, uint64_t count, std::vector<lmdb_store::WantedRow>& missing);

  void read_base(uint64_t offset, std::span<char> out) override;
  std::string_view read_patches(uint32_t block) override;

 private:
  struct Block {
    std::string base;     // empty if unchanged
    std::string patches;  // likewise
    uint64_t record = 0;  // that changed it last
  };

  void write_base(uint64_t offset, std::string_view bytes) override;
  void write_patches(uint32_t block, std::string_view patches) override { touch(block).patches = patches; }
  Block& touch(uint64_t index);
  LongString* source() { return stored_ ? static_cast<LongString*>(&*stored_) : below_; }
  void copy_outline();
  bool has_former_source();

  std::optional<lmdb_store::StoredString> stored_;
  ChangedString* below_ = nullptr;
  std::optional<KeyState> former_outline_;  // of the source, while this is lifted from one
  std::map<uint64_t, Block> blocks_;
  std::deque<std::pair<uint64_t, uint64_t>> touched_;  // record and block, oldest first
  uint64_t record_ = 0;
};

}  // namespace capstan
