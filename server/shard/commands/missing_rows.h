// Collects the rows that a command needs and that are not in memory, until Shard::fetch() reads them.
// Belongs to the shard's worker.
#pragma once

#include <algorithm>
#include <iterator>
#include <utility>
#include <vector>

#include "server/eval/key_ref.h"
#include "server/shard/shard_state.h"
#include "server/table/command.h"
#include "server/table/level.h"

namespace capstan {

class MissingRows {
 public:
  using Rows = std::vector<lmdb_store::WantedRow>;

  // `shard` outlives the object.
  explicit MissingRows(ShardState& shard) : shard_(shard) {}

  bool empty() const { return rows_.empty(); }
  const Rows& rows() const { return rows_; }
  // Call it before each request.
  void clear() {
    rows_.clear();
    shard_.keyspace->rows().update_read_mode();
  }
  // Adds the rows of the keys in the command's arguments.
  void add_keys_of(const Call& call, Level level) {
    if (!shard_.keyspace->rows().reads_at_once()) collect(call, level);
  }
  void add(const KeyRef& key) { rows_.push_back({false, key.database, std::string(key.name)}); }
  void add(Rows rows) { std::ranges::move(rows, std::back_inserter(rows_)); }
  void assign(Rows rows) { rows_ = std::move(rows); }
  Rows take() { return std::exchange(rows_, {}); }

 private:
  void collect(const Call& call, Level level);

  ShardState& shard_;
  Rows rows_;
};

}  // namespace capstan
