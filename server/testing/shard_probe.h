// Lets tests look at the internals that a Shard does not offer to production code.
#pragma once

#include <functional>
#include <utility>

#include "server/shard/commands/record_committer.h"
#include "server/shard/shard.h"

namespace capstan {

struct ShardProbe {
  // nullptr if the node has no replica.
  static GroupMember* member(const Shard& shard) { return shard.state_.member.get(); }
};

// Calls a function with every record that a shard applies. Pass it to Shard::add_observer().
class AppliedRecordHook final : public RecordObserver {
 public:
  explicit AppliedRecordHook(std::function<void(const Record&)> hook) : hook_(std::move(hook)) {}

  bool wants_records() const override { return true; }
  void on_applied(const Record& record) override { hook_(record); }

 private:
  std::function<void(const Record&)> hook_;
};

}  // namespace capstan
