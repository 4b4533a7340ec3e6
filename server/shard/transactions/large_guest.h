// A copy of a large collection of another shard, which arrives in pieces. It lives in pages in memory, outside the
// keyspace and the write set. Belongs to a branch.
#pragma once

#include "lmdb-store/collections/collection.h"
#include "server/eval/evaluation.h"

namespace capstan {

class LargeGuest {
 public:
  // Takes a piece from copy_key_piece(). Returns false if it is malformed.
  [[nodiscard]] bool add(Evaluation& evaluation, std::string_view piece);
  uint64_t memory_bytes() const { return pages_ ? pages_->memory_bytes() : 0; }
  // Valid until the next call of either method.
  ChangedCollection& show(lmdb_store::Keyspace& keyspace);

 private:
  lmdb_store::CollectionForm form_;
  std::unique_ptr<lmdb_store::Collection> pages_;
  std::optional<ChangedCollection> view_;
};

}  // namespace capstan
