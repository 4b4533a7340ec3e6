// The names of the cluster's nodes and the state of the link to each; empty on a single node. Peers writes it, and any
// thread may read it.
#pragma once

#include <algorithm>
#include <array>
#include <atomic>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/check.h"

namespace capstan {

class PeerStates {
 public:
  // Of names in the life of a process, with those of removed nodes.
  static constexpr size_t kCapacity = 4096;

  explicit PeerStates(const std::vector<std::string>& first_names) {
    for (const std::string& name : first_names) add(name);
  }

  // By node number. Names are only ever added.
  std::span<const std::string> names() const { return {names_.data(), size_.load(std::memory_order_acquire)}; }
  std::optional<unsigned> find(std::string_view name) const {
    const std::span<const std::string> known = names();
    const auto found = std::find(known.begin(), known.end(), name);
    if (found == known.end()) return std::nullopt;
    return static_cast<unsigned>(found - known.begin());
  }
  bool connected(unsigned node) const { return connected_[node].load(std::memory_order_relaxed); }
  // As gossip has declared. The link to a frozen node stays connected.
  bool is_dead(unsigned node) const { return dead_[node].load(std::memory_order_relaxed); }
  // By node; never to itself.
  std::vector<bool> connections() const {
    return std::vector<bool>(connected_.data(), connected_.data() + names().size());
  }

  // Does nothing if the name is known.
  void add(const std::string& name) {
    if (find(name)) return;
    CHECK(size_ < kCapacity, "too many nodes have joined since the start; restart this node");
    names_[size_] = name;
    ++size_;
  }
  void set_connected(unsigned node, bool on) { connected_[node].store(on, std::memory_order_relaxed); }
  void set_dead(unsigned node, bool on) { dead_[node].store(on, std::memory_order_relaxed); }

 private:
  std::vector<std::string> names_{kCapacity};
  std::atomic<size_t> size_ = 0;
  std::array<std::atomic<bool>, kCapacity> connected_{};
  std::array<std::atomic<bool>, kCapacity> dead_{};
};

}  // namespace capstan
