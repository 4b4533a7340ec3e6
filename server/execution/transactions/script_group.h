// Lets consecutive scripts of a run share their rounds of calls. Each has a fiber within that of the transaction. The
// result is that of their order as long as no member of the group writes a key that another one uses.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <list>

#include "server/execution/transactions/command_planner.h"
#include "server/process/fiber.h"
#include "server/table/call.h"

namespace capstan {

class ScriptGroup {
 public:
  // `planner` outlives the object. Call finish() before destroying it.
  explicit ScriptGroup(CommandPlanner& planner) : planner_(planner) {}

  bool empty() const { return scripts_.empty(); }
  // Makes the command the next member. If it depends on an earlier one, it first calls finish(), and returns the
  // result.
  bool admit(const PlannedCommand& command);
  // Runs the latest member, which is a script, until it waits or ends.
  void start(std::move_only_function<void()> script);
  // Runs rounds until all scripts have ended, and empties the group. Returns false if the transaction has failed.
  bool finish();

  // --- for scripts; one that start() has not started is alone
  // Returns false if the call conflicts with another member. The transaction must then be aborted.
  bool may_call(const Call& call) { return running_ == nullptr || claim(*call.spec, call.args, running_->member); }
  // As CommandPlanner::flush(), in a round that all members share.
  bool flush();

 private:
  struct Script {
    Script(size_t number, std::move_only_function<void()> body) : member(number), fiber(std::move(body)) {}
    size_t member;
    Fiber fiber;
  };
  struct Claim {
    size_t member;  // 0: several readers
    bool writes;
  };

  bool claim(const CommandSpec& spec, Router::Words words, size_t member);
  bool conflicts(const CommandSpec& spec, Router::Words words, size_t member) const;
  void resume(Script& script);

  CommandPlanner& planner_;
  std::list<Script> scripts_;
  Script* running_ = nullptr;
  size_t members_ = 0;
  absl::flat_hash_map<uint64_t, Claim> claims_;  // by the hash of the key
  bool claims_everything_ = false;
  bool has_failed_ = false;
};

}  // namespace capstan
