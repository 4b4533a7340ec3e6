// The limits under which a Lua sandbox runs (lua/sandbox.h).
#pragma once

#include <cstddef>
#include <cstdint>

namespace capstan::scripting {

class Pauser {
 public:
  // Lets other work run, and calls Sandbox::continue_until(). Returns false to interrupt the script.
  virtual bool pause() = 0;

 protected:
  ~Pauser() = default;
};

struct SandboxLimits {
  int64_t deadline_ms = INT64_MAX;  // of coarse_ms()
  size_t memory_bytes = SIZE_MAX;
  uint64_t polls = UINT64_MAX;  // limits the work independently of the machine's speed
  Pauser* pauser = nullptr;
  int64_t pause_at_ms = INT64_MAX;
};

enum class Exceeded : uint8_t { kNothing, kTime, kMemory, kInterrupted };

}  // namespace capstan::scripting
