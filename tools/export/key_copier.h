// The first copy of a live export. It walks the functions, then each database in the order of the slots, and then the
// bulk writes. One position describes its progress for all shards, so it continues through splits and merges.
#pragma once

#include "tools/export/change_batch.h"
#include "tools/export/export_position.h"

namespace capstan::tools {

// The keys that have changed since an import's cut-over, in 16 MiB. A false positive only costs a copy of the key.
class ChangedKeys {
 public:
  void add(const backup::Change& change) { bits_[bit_of(change)] = true; }
  bool may_contain(const backup::Change& change) const { return bits_[bit_of(change)]; }

 private:
  size_t bit_of(const backup::Change& change) const;

  std::vector<bool> bits_ = std::vector<bool>(size_t{1} << 27);
};

class KeyCopier {
 public:
  // Advances position.copy. With `changed`, the target keeps its values of all other keys.
  KeyCopier(ExportPosition& position, ChangedKeys* changed);

  bool is_done() const { return at_.database >= kDatabases; }
  // The shard that has the next piece. Precondition: !is_done().
  ShardId shard() const;
  double fraction_of_database() const;
  // A document's members get their order only if one batch has them all.
  bool is_inside_document() const { return at_.inside_key && is_document_; }

  // Adds the part of a change to a user's key that later pieces will not bring.
  void add_change(backup::Change change, ChangeBatch& batch);
  // Precondition: the frame is caught up, was read from shard() at the present position, and its changes were added.
  // Returns the number of keys that begin in it.
  uint64_t add_piece(backup::Frame frame, ChangeBatch& batch);

 private:
  void advance(const std::optional<backup::SnapshotPosition>& next);
  bool can_keep(const backup::Change& change) const;

  ExportPosition& position_;
  backup::SnapshotPosition& at_;
  ChangedKeys* const changed_;
  // Of the last key of the last piece.
  bool keeps_key_ = false;
  bool is_document_ = false;
};

// Updates position.bulk_writes by a change of kBulkDatabase in a shard with these slots.
void note_bulk_write(const backup::Change& change, SlotRange slots, ExportPosition& position);

}  // namespace capstan::tools
