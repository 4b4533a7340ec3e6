// Stops a command whose request needs more memory than the node can give it (docs/reference/storage.md, "Large
// requests"). It watches the thread's output buffers and the evaluation's MemoryMeter for as long as it exists.
//
// A request needs the larger of two amounts: what its evaluation has allocated, and what its reply and its record will
// take with their copies, beside the rows that it has loaded. To that comes what its parts on the node's other shards
// need.
//
// The guard only marks the request as stopped (MemoryMeter::is_stopped()). Whoever has begun the record must drop it.
#pragma once

#include "server/table/call.h"

namespace capstan {

// The guard has ended a command.
struct CommandCutShort {};

// How many times a node holds a reply that takes this route.
uint64_t copies_of_reply(const MemoryRules& rules, uint8_t route);

void check_unwatched_work(Evaluation& evaluation, Call call);
// Stops the call's request if unwatched work has made it too large. Returns whether it is stopped, also from before.
inline bool stop_if_too_large(Evaluation& evaluation, Call& call) {
  if (evaluation.memory().is_check_due()) [[unlikely]]
    check_unwatched_work(evaluation, call);
  return evaluation.memory().is_stopped();
}

class RequestGuard final : public MemoryWatcher {
 public:
  // Makes the command's next run do less. It is called after this run was cut short.
  using ShortenSteps = void (*)(Call&);

  RequestGuard(Call& call, size_t reply_start) : call_(call), reply_start_(reply_start) { resp::growth_watcher = this; }
  RequestGuard(const RequestGuard&) = delete;
  ~RequestGuard() { stop_watching(); }
  // Nothing throws CommandCutShort afterwards.
  static void stop_watching() { resp::growth_watcher = nullptr; }
  // Returns nullptr outside of a command.
  static RequestGuard* current() { return static_cast<RequestGuard*>(resp::growth_watcher); }

  // Cuts this run short if it reads and copies more than `max_bytes` before its first write, or if a read replies more.
  void limit_step(uint64_t max_bytes, ShortenSteps shorten) {
    step_ = {max_bytes, 0, call_.eval().memory().written_bytes()};
    shorten_steps_ = shorten;
  }
  void lift_step_limit() { shorten_steps_ = nullptr; }

  // Call it when the command has returned. It replaces a reply that exceeds the client's limit. Throws CommandCutShort.
  void finish(Outcome outcome) {
    // A command loads rows without charging them.
    constexpr uint64_t kBytesPerCommand = 4096;
    lift_step_limit();
    if (outcome != Outcome::kDone || call_.reply().over_limit()) [[unlikely]]
      return finish_slowly(outcome);
    call_.eval().memory().charge_allocated(call_.reply().position() - reply_start_ + kBytesPerCommand);
  }
  // Call it after CommandCutShort, and return its outcome.
  Outcome end_command();

 private:
  struct Step {
    uint64_t max_bytes;
    uint64_t charged_bytes;
    uint64_t written_bytes;  // of the meter when the step began
  };
  struct Estimate;

  void check(const MemoryDemand& demand, uint64_t charged_bytes) override;
  void before_growth(const resp::OutputBuffer& buffer, size_t bytes) override;
  void finish_slowly(Outcome outcome);
  void admit(const MemoryDemand& demand);
  bool ends_step(const MemoryDemand& demand, uint64_t charged_bytes);
  CommandState* state() const;
  bool can_postpone() const;
  bool is_joined() const;
  uint64_t request() const;
  uint64_t reply_copies() const;
  uint64_t reply_bytes(const MemoryDemand& demand) const;
  Estimate estimate(const MemoryDemand& demand, bool exact) const;
  void publish(const Estimate& estimate) const;

  Call& call_;
  const size_t reply_start_;
  ShortenSteps shorten_steps_ = nullptr;
  Step step_;  // only with shorten_steps_
};

}  // namespace capstan
