// Decides which commands may run on a shard that is being restored or is a standby.
#pragma once

#include "formats/feed/feed_messages.h"
#include "server/table/command.h"

namespace capstan::backup {

inline constexpr std::string_view kLoadingError = "LOADING a restore or a standby's copy is incomplete";

class TargetGuard {
 public:
  // Call it whenever the applied state has changed.
  void set_state(const TargetState& state) { state_ = state; }

  // Only a loader may change the users' keys. Not even expiry may, because the source may have extended the TTL.
  bool read_only() const { return state_.role != TargetState::Role::kPrimary; }
  // Returns the error for a command that may not run, or else an empty string. Precondition: the shard takes no writes.
  std::string_view refusal(const CommandSpec& spec) const;

 private:
  TargetState state_;
};

}  // namespace capstan::backup
