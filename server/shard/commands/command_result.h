// What a command or transaction on a shard returns, besides the reply that it has written.
#pragma once

#include <vector>

#include "base/check.h"
#include "server/eval/event.h"
#include "server/replication/replication_log.h"
#include "server/table/command.h"

namespace capstan {

// How an attempt to run a request on a shard has ended. The first six values mean the same as in Outcome, but kWait
// also stands for a missing leader or a replica that lags.
enum class TaskOutcome : uint8_t {
  kDone = static_cast<uint8_t>(Outcome::kDone),
  kFetch = static_cast<uint8_t>(Outcome::kFetch),
  kAgain = static_cast<uint8_t>(Outcome::kAgain),
  kWait = static_cast<uint8_t>(Outcome::kWait),
  kBlock = static_cast<uint8_t>(Outcome::kBlock),
  kSpan = static_cast<uint8_t>(Outcome::kSpan),
  kHeld,      // it has replied, but the reply has to wait for CommandResult::completion
  kForward,   // another node has to run it
  kMoved,     // its slots have moved, so it has to be routed again
  kReturned,  // it is a run, and goes back to its connection without an effect
};

struct CommandResult {
  // Both are implicit, because most outcomes come with nothing else.
  CommandResult(TaskOutcome its_outcome) : outcome(its_outcome) {}
  CommandResult(Outcome of_command) : outcome(static_cast<TaskOutcome>(of_command)) {
    CHECK(of_command != Outcome::kLater);
  }

  bool replied() const { return outcome == TaskOutcome::kDone || outcome == TaskOutcome::kHeld; }

  TaskOutcome outcome;
  // With kBlock: a key that was read has a write whose fate is still open.
  bool saw_unsettled = false;
  // The record that was proposed, or nullptr. It is valid until the shard begins the next one, and views the
  // command's arguments.
  const Record* record = nullptr;
  // With kHeld: the condition that the reply waits for.
  Completion completion;
  // Keyspace notifications and messages, to be published once the completion is met.
  std::vector<Event> events;
};

}  // namespace capstan
