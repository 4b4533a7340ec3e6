// The keys that hold a shard's StandbyState and its staged copy (lmdb-store/FORMAT.md). They lie in reserved databases,
// so they are replicated like any key, but never counted, evicted or backed up.
#pragma once

#include "formats/feed/standby_messages.h"
#include "formats/rdb/import_state.h"
#include "server/eval/evaluation.h"
#include "server/feed/feed_control.h"

namespace capstan::backup {

// Changes the state and the staged pieces within one STRONG record.
class StandbyStore {
 public:
  explicit StandbyStore(Evaluation& evaluation) : evaluation_(evaluation) {}

  // Reads the state, with pending changes. Returns false if its row has to be fetched first.
  bool load();
  // Adds the state to the record if it has changed.
  void save();
  StandbyState& state() { return state_; }
  StandbyStatus status(const TargetState& target);

  void stage(const Erasure& erasure);
  // The pieces together are one batch of changes.
  void stage(std::span<const std::string_view> pieces);
  // Applies the next batch, or a part of the next erasure. If a piece is lost, it gives up the rest and the cursors.
  // Precondition: pieces are left, and no change of the shard is pending.
  void install_some();
  // Forgets the copy and removes its pieces.
  void discard();

 private:
  enum class PieceType : char { kLastChanges = 0, kMoreChanges = 1, kErasure = 2 };

  void add_piece(PieceType type, std::string_view bytes);
  std::string take_piece();
  void erase_some(const Erasure& erasure);

  Evaluation& evaluation_;
  StandbyState state_;
  std::string stored_;
  bool was_installing_ = false;
};

// The number of writers' records that the replica has applied. It does not change on a standby, unless a node that did
// not know the shard's role has accepted a write.
uint64_t applied_weak_records(const lmdb_store::Keyspace& keyspace);

// Returns nullopt if the key is damaged.
std::optional<FeedControl> applied_control(lmdb_store::Keyspace& keyspace);
// These describe the applied state. A damaged key counts as missing.
StagedCopy::Phase applied_copy_phase(lmdb_store::Keyspace& keyspace);
TargetState::Role applied_role(lmdb_store::Keyspace& keyspace);
// Unix milliseconds; 0 if no backup is known. Only shard 0 has the time.
int64_t applied_last_backup_ms(lmdb_store::Keyspace& keyspace);
// Changes whenever applied_role() may have changed.
uint64_t applied_role_version(const lmdb_store::Keyspace& keyspace);

inline constexpr std::string_view kInstallingKey = "installing";

// Whether the shard's data is between two states. Cheap enough for every command.
inline bool installs_copy(const lmdb_store::Keyspace& keyspace) {
  if (keyspace.slots().keys(kStandbyDatabase) == 0) [[likely]]
    return false;
  static const Slot slot = slot_of(kInstallingKey);
  return keyspace.slots().at(kStandbyDatabase, slot).keys != 0;
}

// Whether a restore, an import or a new copy is under way. The few records that add siblings do not count.
bool applied_load(lmdb_store::Keyspace& keyspace);
std::vector<rdb::UnfinishedImport> applied_imports(lmdb_store::Keyspace& keyspace, int64_t now_ms);

}  // namespace capstan::backup
