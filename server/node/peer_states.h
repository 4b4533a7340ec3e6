// The names of the cluster's nodes and the state of the link to each; empty on a single node. Peers writes it, and any
// thread may read it.
#pragma once

#include <algorithm>
#include <atomic>
#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

namespace capstan {

class PeerStates {
 public:
  explicit PeerStates(std::vector<std::string> names)
      : names_(std::move(names)), connected_(names_.size()), crowded_(names_.size()) {}

  const std::vector<std::string>& names() const { return names_; }
  std::optional<unsigned> find(std::string_view name) const {
    const auto found = std::find(names_.begin(), names_.end(), name);
    if (found == names_.end()) return std::nullopt;
    return static_cast<unsigned>(found - names_.begin());
  }
  bool connected(unsigned node) const { return connected_[node].load(std::memory_order_relaxed); }
  // So much waits for the node that publications, which nobody waits for, might cost it the connection.
  bool crowded(unsigned node) const { return crowded_[node].load(std::memory_order_relaxed); }
  // By node, in the order of their names; never to itself.
  std::vector<bool> connections() const { return {connected_.begin(), connected_.end()}; }

  void set_connected(unsigned node, bool on) { connected_[node].store(on, std::memory_order_relaxed); }
  void set_crowded(unsigned node, bool on) { crowded_[node].store(on, std::memory_order_relaxed); }

 private:
  const std::vector<std::string> names_;
  std::vector<std::atomic<bool>> connected_;
  std::vector<std::atomic<bool>> crowded_;
};

}  // namespace capstan
