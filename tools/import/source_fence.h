// The fence that import --fence raises on its source at the cut-over.
#pragma once

#include "tools/connection/redis_fence.h"

namespace capstan::tools {

class SourceFence {
 public:
  // Throws if the constructor would fail. It changes nothing.
  static void check(const ConnectionOptions& source);
  // Raises the fence, and tells the operator how to lift it.
  explicit SourceFence(const ConnectionOptions& source) : SourceFence(source, ServerConnection(source)) {}

  // Throws if the source may have taken a write since the construction.
  void verify() const;
  // For the operator.
  std::string describe() const {
    return "The source is fenced. To let it take writes again, run " + fence_.lift_advice();
  }

 private:
  SourceFence(ConnectionOptions source, ServerConnection&& server);

  const ConnectionOptions source_;
  const std::string run_id_;
  const RedisFence fence_;
};

}  // namespace capstan::tools
