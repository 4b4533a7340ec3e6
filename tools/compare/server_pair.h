// Runs the comparisons of many keys over one pipeline to each server, with bounded replies and at a limited rate.
#pragma once

#include <functional>
#include <list>

#include "tools/compare/key_comparison.h"

namespace capstan::tools::compare {

class ServerPair {
 public:
  using ResultHandler = std::function<void(const KeyComparison&)>;

  // `rate` is in keys per second, and each KiB of a server's replies counts as a further key. 0: unlimited.
  ServerPair(const ConnectionOptions& here, const ConnectionOptions& there, const Rules& rules, uint64_t rate);

  ComparedServer& operator[](Side side) { return side == kHere ? here_ : there_; }
  // Compares keys of the selected database.
  void compare(std::span<const std::string> keys, Depth depth, const ResultHandler& handle);
  // Waits as long as the rate demands after work on so many keys.
  void pace(double keys);

 private:
  size_t window() const;
  size_t send_round(std::list<KeyComparison>& running);
  uint64_t receive(KeyComparison& comparison);

  ComparedServer here_;
  ComparedServer there_;
  RunningTools tools_;
  Rules rules_;
  const uint64_t rate_;
  int64_t paced_until_ns_ = 0;
  uint64_t bytes_per_key_ = 1 << 20;  // of replies in a round: a slowly falling maximum
};

}  // namespace capstan::tools::compare
