// While an import follows a live server, only that server may expire keys: a command that renews a TTL can arrive after
// the old TTL has passed. So expiry times are moved far into the future, and moved back at cut-over.
#pragma once

#include "server/tools/write_pipeline.h"

namespace capstan::tools {

class ExpiryHold {
 public:
  int64_t hold(int64_t expire_at_ms);
  // Adds the command to the pipeline, with any expiry time held.
  void forward(Words command, WritePipeline& target);
  // Restores the expiry times in all databases. `target` writes to `socket`.
  void release(RespSocket& socket, WritePipeline& target) const;

 private:
  std::string hold_argument(std::string_view amount, int64_t unit_ms, bool relative);

  bool holds_any_ = false;
};

}  // namespace capstan::tools
