#include "cluster/membership/clock_vote.h"

#include <algorithm>
#include <cstdlib>
#include <utility>
#include <vector>

namespace capstan::cluster {
namespace {

constexpr int64_t kClockAnswerWaitMs = 1000;
constexpr int64_t kClockSampleLifetimeMs = 5000;

}  // namespace

ClockVote::ClockVote(int64_t own_origin_ms, int64_t now_ms)
    : origin_ms_(own_origin_ms),
      own_origin_ms_(own_origin_ms),
      check_start_ms_(now_ms),
      check_end_ms_(now_ms + kClockAnswerWaitMs) {}

void ClockVote::expect_answer(int64_t now_ms) {
  check_end_ms_ = std::clamp(now_ms + kClockAnswerWaitMs, check_end_ms_, check_start_ms_ + kLongestCheckMs);
}

// An estimate moves only as far as a new sample demands, so a slow answer does not spoil it.
void ClockVote::add_sample(unsigned node, int64_t wall_ms, int64_t asked_ms, int64_t now_ms) {
  if (asked_ms > now_ms || now_ms - asked_ms > kAgreementMs) return;
  const int64_t lowest_ms = wall_ms - now_ms;
  const int64_t highest_ms = wall_ms - asked_ms;
  Sample& sample = samples_.try_emplace(node, Sample{lowest_ms + (highest_ms - lowest_ms) / 2}).first->second;
  sample = {std::clamp(sample.origin_ms, lowest_ms, highest_ms), now_ms};
}

bool ClockVote::update(int64_t own_origin_ms, size_t members, int64_t now_ms) {
  const bool has_stepped = std::abs(own_origin_ms - std::exchange(own_origin_ms_, own_origin_ms)) > kToleranceMs;
  if (has_stepped) {
    samples_.clear();  // the other clocks may have been set too
    state_ = State::kChecking;
    check_start_ms_ = now_ms;
    check_end_ms_ = now_ms + kLongestCheckMs;
  }
  std::erase_if(samples_,
                [now_ms](const auto& each) { return now_ms - each.second.taken_ms > kClockSampleLifetimeMs; });
  const std::optional<int64_t> majority_ms = majority_origin_ms(members);
  // A correction outlasts its majority, because the loss of a node does not make this clock right.
  if (majority_ms || state_ == State::kWrong) {
    origin_ms_ = majority_ms.value_or(origin_ms_);
    const int64_t limit_ms = state_ == State::kWrong ? kAgreementMs : kToleranceMs;
    state_ = std::abs(own_origin_ms - origin_ms_) > limit_ms ? State::kWrong : State::kTrusted;
  } else if (now_ms >= check_end_ms_ || samples_.size() + 1 >= members) {
    state_ = State::kTrusted;
  }
  if (state_ == State::kTrusted) origin_ms_ = own_origin_ms;
  return has_stepped;
}

// Returns the median of the majority whose clocks are closest together, if they agree.
std::optional<int64_t> ClockVote::majority_origin_ms(size_t members) const {
  std::vector<int64_t> origins{own_origin_ms_};
  for (const auto& [node, sample] : samples_) origins.push_back(sample.origin_ms);
  std::ranges::sort(origins);
  const size_t majority = members / 2 + 1;
  std::optional<int64_t> median_ms;
  int64_t least_spread_ms = kAgreementMs;
  for (size_t first = 0; first + majority <= origins.size(); ++first) {
    const int64_t spread_ms = origins[first + majority - 1] - origins[first];
    if (spread_ms > least_spread_ms) continue;
    least_spread_ms = spread_ms;
    median_ms = origins[first + (majority - 1) / 2];
  }
  return median_ms;
}

}  // namespace capstan::cluster
