// The limits under which a Lua sandbox runs (lua/sandbox.h).
#pragma once

#include <cstddef>
#include <cstdint>

namespace capstan {
struct MemoryRules;
}

namespace capstan::scripting {

class ScriptClaim;
class ScriptMemory;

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
  const MemoryRules* memory_rules = nullptr;  // they apply besides memory_bytes
  bool can_postpone = false;                  // see MemoryNeed
  size_t retained_bytes = SIZE_MAX;           // after the script; at most a quarter of memory_bytes in any case
  ScriptMemory* node_memory = nullptr;        // it needs memory_rules and a claim
  ScriptClaim* claim = nullptr;
};

enum class Exceeded : uint8_t {
  kNothing,
  kTime,
  kMemory,
  kInterrupted,
  kRequestLimit,  // the node has too little memory for the request
  kPostponed,     // the node has to make room first
  kCrowdedOut,    // the script has to start again once its ScriptClaim has a reservation
};

}  // namespace capstan::scripting
