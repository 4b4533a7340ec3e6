// Stages and commits one bulk write (docs/internals/model.md, "Bulk writes") for a command that runs over many loop
// iterations. Destroying it before commit() abandons the write; BulkApplier then deletes what was staged.
//
// In a transaction's branch, the branch stages the chunks and adds the intent. A writer's log stages nothing: its one
// record has the elements packed.
#pragma once

#include <memory>
#include <optional>
#include <string>

#include "server/eval/bulk_staging.h"

namespace capstan {

class BulkWriter {
 public:
  // Whether the record under construction may belong to a bulk write.
  static bool is_available(Evaluation& evaluation, BulkAction action = BulkAction::kReplace);

  BulkWriter(LogId log, const KeyRef& key, ElementKind kind, BulkAction action, uint64_t chunk_elements);
  BulkWriter(const BulkWriter&) = delete;

  // Reserves the staging key. Call it first in every evaluation. False: another command is staging there. Throws
  // KeyBusy while a committed write still uses it.
  bool claim(Evaluation& evaluation);
  // False: a change of leader has lost or replaced staged chunks, and the write must start again.
  bool is_intact(Evaluation& evaluation) const;

  // The ids of all elements must differ. A list's new elements are given positions in this order.
  void add(Element element);
  uint64_t elements() const { return elements_; }
  // What is in memory. One record may have all of it.
  uint64_t buffered_bytes() const;
  // Whether the buffer should be staged before more is added.
  bool is_full() const { return staging_ && staging_->is_full(); }
  // Asks the shard for a staging record, unless the previous one is still pending.
  void request_staging(Evaluation& evaluation) { wants_staging_ = evaluation.keys().is_applied(staging_->key()); }

  // After the last add(). False: more must be staged and applied first, so call it again in a later evaluation.
  bool prepare_commit(Evaluation& evaluation);
  // Makes the write part of the record. Preconditions: prepare_commit(); elements() > 0; a removal leaves some.
  void commit(Evaluation& evaluation);

  // --- for the shard, after the command has returned kAgain
  bool take_staging_request() { return std::exchange(wants_staging_, false); }
  BulkStaging& staging() { return *staging_; }

 private:
  void append(const Element& element);
  void hold_if_longest_lived(const Element& field);
  void end_chunk();
  bool stages_itself(Evaluation& evaluation) const { return log_.agreed() && evaluation.branch() == nullptr; }
  bool is_small() const;

  const LogId log_;
  const ElementKind kind_;
  const BulkAction action_;
  const uint64_t chunk_elements_;
  std::unique_ptr<BulkStaging> staging_;  // nullptr once a branch has it
  std::unique_ptr<Lock> claim_;
  std::string first_chunk_;  // goes into the commit record
  std::string chunk_;        // that is being filled
  uint64_t room_in_chunk_;   // elements
  std::string packed_;
  uint64_t packed_count_ = 0;
  uint64_t elements_ = 0;
  std::string position_;  // of a list's last element
  // A hash expires with its last field. So that field goes into the commit record, or the key could expire while it has
  // only the first chunks.
  struct HeldField {
    std::string id;
    std::string value;
    int64_t expire_at_ms = kNeverExpires;
  };
  std::optional<HeldField> longest_lived_;
  bool wants_staging_ = false;
};

}  // namespace capstan
