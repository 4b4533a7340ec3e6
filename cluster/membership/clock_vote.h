// Decides which time a node uses: that of its system clock, or that of a majority of nodes whose clocks agree. No I/O.
//
// A clock is described by its *origin*: its reading less this node's steady clock, which is `now_ms` here. An origin
// stays the same while time passes, so samples of different ages can be compared.
#pragma once

#include <cstddef>
#include <cstdint>
#include <map>
#include <optional>

namespace capstan::cluster {

class ClockVote {
 public:
  enum class State : uint8_t {
    kChecking,  // after the start or a step of the system clock, the answers are still due
    kTrusted,   // the system clock is near the majority's, or there is no majority
    kWrong,
  };

  // The clocks of a majority agree if they are this close together.
  static constexpr int64_t kAgreementMs = 1000;
  // A clock is wrong beyond this distance from the majority's, and stays so until it agrees again.
  static constexpr int64_t kToleranceMs = 2000;
  static constexpr int64_t kLongestCheckMs = 3000;

  ClockVote(int64_t own_origin_ms, int64_t now_ms);

  // A link has come up, so a check waits a little longer for that node's answer.
  void expect_answer(int64_t now_ms);
  // The node's system clock showed `wall_ms` at some moment between `asked_ms` and `now_ms`.
  void add_sample(unsigned node, int64_t wall_ms, int64_t asked_ms, int64_t now_ms);
  // `members` includes this node. Returns true if the system clock has stepped, so that all nodes must be asked again.
  bool update(int64_t own_origin_ms, size_t members, int64_t now_ms);

  State state() const { return state_; }
  // The origin of the time to use. During a check it is still the one from before the step.
  int64_t origin_ms() const { return origin_ms_; }

 private:
  struct Sample {
    int64_t origin_ms = 0;
    int64_t taken_ms = 0;
  };

  std::optional<int64_t> majority_origin_ms(size_t members) const;

  State state_ = State::kChecking;
  int64_t origin_ms_;
  int64_t own_origin_ms_;
  int64_t check_start_ms_;
  int64_t check_end_ms_;
  std::map<unsigned, Sample> samples_;
};

}  // namespace capstan::cluster
