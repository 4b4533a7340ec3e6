// What a connection keeps of a command whose reply comes later. The command is counted when the reply is there, with
// the time that the client has waited, whichever worker or node ran it.
#pragma once

#include "base/clock.h"
#include "server/stats/command_log.h"
#include "server/table/command.h"

namespace capstan {

struct WaitingCommand {
  const CommandSpec* spec = nullptr;  // nullptr: it has been counted
  int64_t timeout_ms = 0;
  int64_t started_ns = 0;
  int64_t blocked_ns = 0;  // when it began to wait for an element or the like; 0: it has not
  LoggedWords words;
  size_t large_request_bytes = 0;  // 0: it is not large

  // As in Redis, the time that a command is blocked does not count.
  int64_t waited_ns() const { return (blocked_ns != 0 ? blocked_ns : monotonic_ns()) - started_ns; }
};

}  // namespace capstan
