// Holds ordered maps or sets that are no longer needed, so that their entries can be freed a slice at a time.
#pragma once

#include <cstddef>
#include <utility>
#include <vector>

namespace capstan::lmdb_store {

template <typename Container>
class Discarded {
 public:
  // Empties the container in constant time.
  void take(Container& container) {
    if (!container.empty()) containers_.push_back(std::exchange(container, {}));
  }

  // Frees up to `count` entries, and calls before_freeing(entry) for each. Returns true if more are left.
  template <typename Visit>
  bool free(size_t count, Visit&& before_freeing) {
    if (containers_.empty()) return false;
    Container& container = containers_.back();
    auto end = container.begin();
    for (; count > 0 && end != container.end(); --count, ++end) before_freeing(*end);
    container.erase(container.begin(), end);
    if (container.empty()) containers_.pop_back();
    return !containers_.empty();
  }
  bool free(size_t count) {
    return free(count, [](const auto&) {});
  }

 private:
  std::vector<Container> containers_;
};

}  // namespace capstan::lmdb_store
