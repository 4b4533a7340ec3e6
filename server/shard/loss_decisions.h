// Carries out the operator's decisions on a replica's lost keys (docs/reference/recovery.md, "Damaged keys"). The other
// replicas copy the result of ACCEPT-LOSS and KEEP-COPIES, so these two first wait for a survey of them all
// (loss_survey.h). Belongs to the shard's worker.
#pragma once

#include <deque>
#include <functional>
#include <optional>
#include <string>

#include "server/shard/shard_state.h"

namespace capstan {

class LossDecisions {
 public:
  enum class Kind : uint8_t {
    kAcceptLoss,  // the lost keys count as absent
    kKeepCopies,  // the unverified copies (damage_tracker.h) count as current
    kDropCopies,  // they are deleted
  };
  // Gets whether the keyspace has changed. The change is not durable yet.
  using Done = std::function<void(const Result<bool>&)>;

  // `shard` outlives the object.
  explicit LossDecisions(ShardState& shard) : shard_(shard) {}

  // Decisions run in order. `done` may be called at once.
  void request(Kind kind, Done done);
  // Call it often while decisions wait.
  void advance();
  void cancel();
  uint64_t accepted_ranges() const { return accepted_ranges_; }

 private:
  struct Request {
    Kind kind;
    Done done;
    int64_t deadline_ms = 0;
    bool surveyed = false;  // the survey has been restarted for it
    bool answered = false;  // a replica has answered with an obstacle
    std::string reason;     // why it waits
  };
  struct Refusal {
    std::string reason;
    bool final = true;  // waiting does not help
  };

  // nullopt: it has to wait.
  std::optional<Result<bool>> attempt(Request& request);
  std::optional<Refusal> check_own_replica(Kind kind);
  std::optional<Refusal> check_other_replicas(Request& request);
  Result<bool> apply(Kind kind);

  ShardState& shard_;
  std::deque<Request> requests_;
  uint64_t accepted_ranges_ = 0;
};

}  // namespace capstan
