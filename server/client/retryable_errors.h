// Some clients repeat a whole pipeline after CLUSTERDOWN or TRYAGAIN. So a connection holds such an error until the
// writes that had arrived behind it are answered, and turns it into UNCERTAIN unless they were all refused too.
//
// Commands are identified by their place, the position of their reply in the connection's order.
#pragma once

#include <algorithm>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

namespace capstan {

class RetryableErrors {
 public:
  // The connection keeps one per outstanding command.
  struct Command {
    bool pending_write = false;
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

  static bool is_retryable(std::string_view reply) {
    return reply.starts_with('-') && (reply.starts_with("-CLUSTERDOWN ") || reply.starts_with("-TRYAGAIN "));
  }
  static std::string as_uncertain(std::string_view error) {
    return "-UNCERTAIN a later write of this pipeline may take effect, although this command failed:" +
           std::string(error.substr(error.find(' ')));
  }

  void next_command_writes(bool writes) { next_command_writes_ = writes; }
  // The next command is either answered at once or becomes outstanding.
  void answer_at_once(uint64_t place) {
    if (std::exchange(next_command_writes_, false)) last_write_place_ = place;
  }
  Command begin_command() { return {.pending_write = std::exchange(next_command_writes_, false)}; }

  // One shard's reply to a command that spans several.
  void answer_part(const Command& command, uint64_t place, std::string_view reply) {
    if (command.pending_write && !is_retryable(reply)) last_write_place_ = std::max(last_write_place_, place);
  }
  // Sets command.held if the reply has to wait.
  void answer(Command& command, uint64_t place, std::string_view reply, bool client_may_retry) {
    answer_part(command, place, reply);
    command.pending_write = false;
    command.held = client_may_retry && is_retryable(reply);
    if (command.held) ++held_;
  }

  bool any_held() const { return held_ > 0; }
  Verdict examine(Command& command, uint64_t place, Pass& pass) {
    if (command.pending_write) pass.first_pending_write = place;
    if (!command.held) return Verdict::kUnchanged;
    if (command.pipeline_end == 0) command.pipeline_end = pass.next_place;
    const bool uncertain = pass.more_to_come || last_write_place_ > place;
    if (!uncertain && pass.first_pending_write < command.pipeline_end) return Verdict::kUnchanged;
    command.held = false;
    --held_;
    return uncertain ? Verdict::kReleaseAsUncertain : Verdict::kRelease;
  }

 private:
  bool next_command_writes_ = false;
  uint64_t last_write_place_ = 0;  // of the latest write that may have taken effect
  size_t held_ = 0;
};

}  // namespace capstan
