// Turns a command of Redis' replication stream into commands that Capstan has. Pure, but for the clock.
//
// A source sends only commands that took effect, so their conditions (NX, IFEQ, GT, …) are dropped. Expiry times are
// held. A command that is not known here passes unchanged, and the target decides.
#pragma once

#include <functional>

#include "server/tools/import/expiry_hold.h"

namespace capstan::tools {

using Command = std::vector<std::string>;

struct Translation {
  std::vector<Command> commands;
  // No commands have the same effect, so the keys that it wrote must be copied from the source.
  bool needs_copy = false;
  // A part of the effect that is lost; empty: none.
  std::string_view unsupported;
};

// `target_has` takes the name of a command in lower case. A malformed command passes unchanged.
Translation translate(Command command, ExpiryHold& hold, const std::function<bool(const std::string&)>& target_has);

}  // namespace capstan::tools
