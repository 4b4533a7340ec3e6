// A branch's bulk writes (docs/internals/model.md, "Large transactions"). The write set has the first chunk of each. It
// gets the intents last, because until then a command may need the elements. Belongs to a branch.
#pragma once

#include <memory>
#include <vector>

#include "server/eval/bulk_staging.h"
#include "server/table/command.h"

namespace capstan {

struct ExportedResult;

class BranchBulkWrites {
 public:
  bool empty() const { return writes_.empty() && spills_.empty(); }

  // --- while commands run
  // Precondition: no other write has that name.
  void add(std::unique_ptr<BulkStaging> write) { writes_.push_back(std::move(write)); }
  // Returns nullptr if no write has that name.
  std::unique_ptr<BulkStaging> take(std::string_view name);
  // Moves one chunk that the command may need into the write set. Returns false if there is none.
  bool unstage_for(const Call& call, Evaluation& evaluation);
  // Call it after each command. Drops the writes whose target is gone, and notes large effects on the command's keys.
  void after_command(const Call& call, const Effects& effects);
  // Takes a part of another shard's result. Returns false if it is malformed or out of order.
  [[nodiscard]] bool receive(ExportedResult part, const KeyRef& key, Evaluation& evaluation);
  // The result that is being received, if it must be staged before its next part; otherwise nullptr.
  BulkStaging* backlog() { return incoming_ && incoming_->is_full() ? incoming_.get() : nullptr; }

  // --- after the last command
  // A later command may have made the effect small again.
  bool saw_large_effect() const { return saw_large_effect_; }
  // Begins to turn the large effects of the write set into bulk writes.
  void begin_spills(Effects& effects, uint32_t threshold);
  // Does one slice of that. Returns false if next() has to be staged first, or nothing is left.
  bool spill(Effects& effects, uint32_t threshold);
  // Precondition of both: spill() has returned false, and !empty().
  BulkStaging& next() { return spills_.empty() ? *writes_.back() : *spills_.back().write; }
  // Adds the intent of next(), which is fully staged.
  void seal_next(Effects& effects, const Clock& seen);

 private:
  struct Spill {
    std::shared_ptr<KeyEffect> effect;  // as it was in the write set
    std::unique_ptr<BulkStaging> write;
    size_t done = 0;         // elements
    bool has_first = false;  // one element stays in the write set, so that the key exists from the commit on
  };

  std::vector<std::unique_ptr<BulkStaging>> writes_;
  std::unique_ptr<BulkStaging> incoming_;
  std::vector<Spill> spills_;
  bool saw_large_effect_ = false;
};

}  // namespace capstan
