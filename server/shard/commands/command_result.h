// What a command or transaction on a shard returns, besides the reply that it has written.
#pragma once

#include <vector>

#include "server/eval/event.h"
#include "server/replication/replication_log.h"
#include "server/table/command.h"

namespace capstan {

struct CommandResult {
  // Implicit, because most outcomes come with nothing else.
  CommandResult(Outcome its_outcome) : outcome(its_outcome) {}

  bool replied() const { return outcome == Outcome::kDone || outcome == Outcome::kHeld; }

  Outcome outcome;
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
