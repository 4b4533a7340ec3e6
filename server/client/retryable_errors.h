// Some clients repeat a command, or its whole pipeline, after an error that means "refused" in Redis. So a connection
// holds such an error until the writes that had arrived behind it are answered, and turns it into UNCERTAIN unless they
// were all refused too. It does the same if the command itself took effect.
//
// Commands are identified by their place, the position of their reply in the connection's order.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

#include "formats/protocol/error_table.h"

namespace capstan {

class RetryableErrors {
 public:
  // The connection keeps one per outstanding command.
  struct Command {
    bool pending_write = false;
    bool part_applied = false;  // it spans shards, and may have changed one of them
    bool held = false;          // its reply is a retryable error that has not been released
    uint64_t pipeline_end = 0;  // the next place when the held error was first examined
  };
  // One pass over the outstanding commands, from the last to the first.
  struct Pass {
    uint64_t next_place;
    bool more_to_come;  // commands have arrived that may still write
    uint64_t first_pending_write = UINT64_MAX;
  };
  enum class Verdict : uint8_t { kUnchanged, kRelease, kReleaseAsUncertain };

  static std::string as_uncertain(const Command& command, std::string_view error) {
    const std::string cause(error.substr(error.find(' ')));
    if (is_kept_write(error)) return "-UNCERTAIN" + cause;
    if (command.part_applied) return "-UNCERTAIN this command may have taken effect in some of its shards:" + cause;
    return "-" + std::string(kUncertainPipelinePrefix) + std::string(error.substr(1));
  }

  void next_command_writes(bool writes) { next_command_writes_ = writes; }
  Command begin_command() { return {.pending_write = std::exchange(next_command_writes_, false)}; }

  // One shard's reply to a command that spans several.
  void answer_part(Command& command, uint64_t place, std::string_view reply) {
    if (!command.pending_write || is_refusal(reply)) return;
    last_write_place_ = std::max(last_write_place_, place);
    command.part_applied = true;
  }
  // Sets command.held if the reply has to wait.
  void answer(Command& command, uint64_t place, std::string_view reply, bool may_hold) {
    if (command.pending_write && !is_refusal(reply)) last_write_place_ = std::max(last_write_place_, place);
    command.pending_write = false;
    command.held = may_hold && classify_reply(reply).is_retried();
    if (command.held) ++held_;
  }

  bool any_held() const { return held_ > 0; }
  Verdict examine(Command& command, uint64_t place, std::string_view reply, Pass& pass) {
    if (command.pending_write) pass.first_pending_write = place;
    if (!command.held) return Verdict::kUnchanged;
    if (command.pipeline_end == 0) command.pipeline_end = pass.next_place;
    const bool uncertain =
        pass.more_to_come || last_write_place_ > place || command.part_applied || is_kept_write(reply);
    if (!uncertain && pass.first_pending_write < command.pipeline_end) return Verdict::kUnchanged;
    command.held = false;
    --held_;
    return uncertain ? Verdict::kReleaseAsUncertain : Verdict::kRelease;
  }

 private:
  // The write ran, and then missed its quorum.
  static bool is_kept_write(std::string_view error) {
    return classify_reply(error).effect == ErrorClass::Effect::kApplied;
  }
  static bool is_refusal(std::string_view reply) { return classify_reply(reply).is_retried() && !is_kept_write(reply); }

  bool next_command_writes_ = false;
  uint64_t last_write_place_ = 0;  // of the latest write that may have taken effect
  size_t held_ = 0;
};

}  // namespace capstan
