// Decides when a task has been set aside often enough, so that the worker reads the rest from the disk itself.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstdint>

namespace capstan {

class Shard;
struct CommandResult;

class FetchBudget {
 public:
  // Calls `run`, which makes one attempt at the task on this shard.
  CommandResult attempt(Shard& shard, absl::FunctionRef<CommandResult()> run);
  // An attempt has ended with kFetch. Call it before Shard::fetch().
  void spend(Shard& shard);
  void use_up() { spent_ = kWhole; }
  // The last attempt has ended with kFetch.
  bool has_fetched() const { return spent_ != 0; }

 private:
  static constexpr uint16_t kWhole = 256;

  uint16_t spent_ = 0;       // since the task last made progress
  uint32_t attempt_us_ = 0;  // the CPU time of the last attempt; 0 for a first one
  uint64_t seed_ = 0;        // of its random draws
};

}  // namespace capstan
