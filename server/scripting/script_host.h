// What scripts need from the layers above them.
#pragma once

#include <absl/functional/function_ref.h>

#include <memory>
#include <optional>
#include <string>

#include "server/eval/evaluation.h"
#include "server/table/call.h"

namespace capstan {

class LevelPolicy;
class TrafficSampler;
namespace acl {
struct Denial;
}

// The worker that runs the scripts.
class ScriptHost {
 public:
  // For statistics and MONITOR.
  virtual void script_called(const Call& call, int64_t elapsed_ns, std::string_view reply) = 0;
  // nullptr unless the traffic is being sampled. It may change while a script pauses.
  virtual TrafficSampler* traffic_sampler() = 0;
  // For ACL LOG.
  virtual void script_denied(const acl::ScriptCaller& caller, const acl::Denial& denial) = 0;
  // EVAL has stored a script in one shard. EVALSHA should soon find it whichever keys it names.
  virtual void spread_script(std::string_view source) = 0;
  virtual size_t count_receivers(std::string_view channel, bool sharded) const = 0;
  virtual const LevelPolicy& levels() const = 0;
  virtual bool lacks_min_replicas(ShardId shard) const = 0;

  // Set in a later loop iteration.
  using FutureReply = std::shared_ptr<const std::optional<std::string>>;
  // Runs a command of Scope::kConnection on this node, apart from the script's client, which may be on another one.
  // Returns nullptr if the command has replied already.
  virtual FutureReply run_without_client(Call& call) = 0;

 protected:
  ~ScriptHost() = default;
};

// What becomes of a script that one short evaluation on one shard cannot finish.
struct ScriptReach {
  // These two let it start again as a transaction with locks (Outcome::kSpan).
  bool other_shards = false;    // else a key of another shard is an error
  bool long_runs = false;       // else it starts again with a longer time slice
  bool in_transaction = false;  // it is such a transaction
};

// Precondition: the call's record has begun. A long weak script must not depend on a majority.
inline ScriptReach script_reach(const Evaluation& evaluation, bool invokes_script, bool confined) {
  return {.other_shards = invokes_script && !confined, .long_runs = invokes_script && evaluation.log().agreed()};
}

// The shard whose record is being built.
struct ScriptShard {
  ShardId id;
  // Adds a data command to the record. Any outcome but kDone stops the script.
  absl::FunctionRef<Outcome(Call&)> run;
  ScriptReach reach = {};
  // Only in a transaction: lets the worker serve others for a loop iteration. Returns false if the script has to stop.
  std::optional<absl::FunctionRef<bool()>> pause = {};
};

}  // namespace capstan
