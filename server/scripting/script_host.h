// What scripts need from the layers above them.
#pragma once

#include <absl/functional/function_ref.h>

#include "server/table/command.h"

namespace capstan {

namespace acl {
struct Denial;
}

// The worker that runs the scripts.
class ScriptHost {
 public:
  // For statistics and MONITOR.
  virtual void script_called(const Call& call, int64_t elapsed_ns, std::string_view reply) = 0;
  // For ACL LOG.
  virtual void script_denied(const acl::ScriptCaller& caller, const acl::Denial& denial) = 0;
  virtual size_t count_receivers(std::string_view channel, bool sharded) const = 0;

 protected:
  ~ScriptHost() = default;
};

// The shard whose record is being built.
struct ScriptShard {
  ShardId id;
  // Adds a data command to the record.
  absl::FunctionRef<Outcome(Call&)> run;
};

}  // namespace capstan
