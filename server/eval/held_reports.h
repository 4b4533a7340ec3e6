// The statistics, MONITOR lines and log lines of a script or transaction. While it may still be set aside for a cold
// page, they are held, so that only the attempt that counts leaves any. Belongs to the shard's worker.
#pragma once

#include <cstdint>
#include <functional>
#include <utility>
#include <vector>

namespace capstan {

class HeldReports {
 public:
  using Report = std::move_only_function<void()>;

  void hold() { state_ = State::kHolding; }
  // False also after very many reports. They would take much memory, and so long an attempt is too costly to repeat.
  bool is_holding() const { return state_ != State::kPassing; }

  // Runs it at once, unless reports are held.
  void add(Report report) {
    constexpr size_t kMaxHeld = 4096;
    if (state_ == State::kPassing) return report();
    if (state_ == State::kHolding) held_.push_back(std::move(report));
    if (held_.size() == kMaxHeld) release();
  }

  // Forgets the held reports, and all further ones until release().
  void drop() {
    state_ = State::kDropping;
    held_.clear();
  }
  void release() {
    state_ = State::kPassing;
    for (Report& report : held_) report();
    held_.clear();
  }

 private:
  enum class State : uint8_t { kPassing, kHolding, kDropping };

  State state_ = State::kPassing;
  std::vector<Report> held_;
};

}  // namespace capstan
