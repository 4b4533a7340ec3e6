// One pass over a store that verifies every entry and page, and compares each slot's rows with the slot's stored
// digest, which shows rows that are missing or outdated. It changes nothing. Each step has a view of its own, so the
// store may be written meanwhile.
#pragma once

#include <functional>
#include <string>

#include "lmdb-store/backend/store.h"
#include "lmdb-store/rows/log_dictionary.h"
#include "quorum/repair/merkle_tree.h"

namespace capstan::lmdb_store {

class Scrubber {
 public:
  enum class Depth : uint8_t {
    kEntries,  // for a store that holds no keyspace
    kSlots,
    kKeys,  // also follows each key to its chunks and pages, without regard to a step's size
  };
  using Report = std::function<void(const std::string& problem)>;

  Scrubber(Store& store, Depth depth, Report report) : store_(store), depth_(depth), report_(std::move(report)) {}

  // Verifies about so many bytes, and returns how many it were.
  Result<uint64_t> step(uint64_t bytes);
  // What the last step has asked of the disk.
  uint64_t disk_cost() const { return disk_cost_; }
  bool done() const { return table_ == kTables; }

 private:
  bool checks_keys() const { return depth_ != Depth::kEntries && static_cast<Table>(table_) == Table::kKeys; }
  void resume(ReadView& view);
  void check_key(ReadView& view, std::string_view key, std::string_view value);
  void enter_bucket(ReadView& view, MerkleBucket next);
  void report_entry(std::string_view key);

  Store& store_;
  Depth depth_;
  const Report report_;
  uint64_t disk_cost_ = 0;
  unsigned table_ = 0;
  std::string next_key_;
  LogDictionary logs_;
  // The bucket whose rows are being added up.
  MerkleBucket bucket_ = 0;
  uint64_t digest_ = 0;
  std::optional<uint64_t> expected_digest_;  // nullopt: it cannot be compared in this pass
  bool in_damage_ = false;                   // since the last intact entry
};

}  // namespace capstan::lmdb_store
