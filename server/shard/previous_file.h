// Keeps the state that a replica had before a state transfer, if it is the last whole copy in its data centre.
//
// The data file gets a second name, and a rewrite then gives the replica a new file. The journal is kept from the old
// file's position on. So a start can put that file back, and recovers as if no flush had happened since. Belongs to the
// shard's worker.
#pragma once

#include "server/process/platform.h"
#include "server/replication/transfer/old_state.h"
#include "server/shard/store_maintenance.h"

namespace capstan {

class PreviousFile final : public OldState {
 public:
  // Freeing a large file takes a while, and happens when it is closed.
  using Removed = std::shared_ptr<lmdb_store::File>;

  // The references outlive it.
  PreviousFile(ShardState& shard, const std::string& directory, Platform& platform, StoreMaintenance& maintenance,
               std::function<void(Removed)> close_in_background)
      : shard_(shard),
        directory_(directory),
        platform_(platform),
        maintenance_(maintenance),
        close_in_background_(std::move(close_in_background)) {}

  // Opens the store and the keyspace, after it has undone an unfinished transfer.
  static Result<> open(ShardState& shard, const std::string& directory, Platform& platform,
                       const lmdb_store::Keyspace::Options& options);
  uint64_t key_bytes() const override { return maintenance_.estimate_key_bytes(); }
  Result<> keep(uint64_t source_bytes) override;
  void drop() override;

 private:
  ShardState& shard_;
  const std::string& directory_;
  Platform& platform_;
  StoreMaintenance& maintenance_;
  const std::function<void(Removed)> close_in_background_;
};

}  // namespace capstan
