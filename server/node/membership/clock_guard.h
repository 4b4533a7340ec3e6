// Keeps a wrong system clock from changing data (docs/internals/model.md, "The cluster's time"). About once a second it
// asks the other nodes for their system clocks:
//
//   clock 1 ask <the sender's steady time>
//   clock 1 tell <that time again> <system time>
//
// It applies the verdict of cluster::ClockVote to wall_ms(). Belongs to worker 0.
#pragma once

#include <cstdint>
#include <optional>
#include <span>
#include <string_view>

#include "base/result.h"
#include "cluster/membership/clock_vote.h"

namespace capstan {

class Node;

inline constexpr std::string_view kClockMessage = "clock";

class ClockGuard {
 public:
  explicit ClockGuard(Node& node) : node_(node) {}

  // Does nothing if the guard runs already, or until all nodes know its message.
  void start();
  // About ten times a second.
  void tick();
  void peer_connected(unsigned node);
  Result<> receive(unsigned node, std::span<const std::string_view> words);
  bool clock_is_wrong() const { return is_wrong_; }

 private:
  void ask(unsigned node);
  void update();

  Node& node_;
  std::optional<cluster::ClockVote> vote_;
  int64_t next_round_ms_ = 0;
  bool is_wrong_ = false;
};

}  // namespace capstan
