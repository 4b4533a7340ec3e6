// Decides when a task has been set aside often enough, so that the worker reads the rest from the disk itself.
#pragma once

#include <absl/functional/function_ref.h>

#include <cstddef>
#include <cstdint>

namespace capstan {

class Shard;
struct CommandResult;

class FetchBudget {
 public:
  // Calls `run`, which makes one attempt at the task on this shard.
  CommandResult attempt(Shard& shard, absl::FunctionRef<CommandResult()> run);
  // The last attempt has ended with kFetch.
  bool has_fetched() const { return spent_ != 0; }
  void use_up() { spent_ = kWhole; }

 private:
  static constexpr uint16_t kWhole = 256;

  static uint16_t cost(size_t cold_pages, int64_t attempt_ns);

  uint16_t spent_ = 0;  // since the task last made progress
};

}  // namespace capstan
