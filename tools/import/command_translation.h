// Turns a command of Redis' replication stream into commands that Capstan has. Pure, but for the clock.
//
// A source sends only commands that took effect, so their conditions (NX, IFEQ, GT, …) are dropped, unless they
// select among fields. Expiry times are held. A command that is not known here passes unchanged, and the target
// decides.
#pragma once

#include "tools/import/expiry_hold.h"

namespace capstan::tools {

using Command = std::vector<std::string>;

inline constexpr std::string_view kHeldFieldTtls = "held field TTLs";
inline constexpr std::string_view kResultMayDiffer = "result may differ";

struct Translation {
  std::vector<Command> commands;
  // If not empty, no commands have the same effect, so the keys that it wrote must be copied from the source.
  std::string_view copy_reason;
};

// A malformed command passes unchanged.
Translation translate(Command command, ExpiryHold& hold);

}  // namespace capstan::tools
