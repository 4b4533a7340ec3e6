// The table of a worker's requests that wait for other nodes: polls, role arbitration and repairs. It gives out the
// ids, matches the answers and applies the deadlines. Each user writes and parses its own peer messages.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <set>
#include <string>

namespace capstan {

struct PeerRequest {
  using Answers = std::map<std::string, std::string>;  // by node

  std::string_view type;  // the name of its peer message, which is a constant
  int64_t deadline_ms = 0;
  // Runs once: after the last awaited answer, at the deadline, or when `check` fails.
  std::function<void(const PeerRequest&)> done;
  // Optional. Runs at every tick, and may send the question again. Returns false if no answer can come any more.
  std::function<bool(PeerRequest&)> check = {};
  std::set<std::string> awaited = {};  // nodes
  Answers answers = {};
  uint64_t id = 0;
};

class PeerRequests {
 public:
  // `seed` differs between starts, so a late answer never matches a new request.
  explicit PeerRequests(uint64_t seed) : last_id_(seed / 2) {}

  // The reference is valid until the request finishes.
  PeerRequest& add(PeerRequest request) {
    request.id = ++last_id_;
    return requests_[last_id_] = std::move(request);
  }
  size_t count(std::string_view type) const {
    return std::ranges::count(requests_, type, [](const auto& entry) { return entry.second.type; });
  }
  // Returns nullptr unless that request awaits an answer from the node.
  PeerRequest* find(std::string_view type, uint64_t id, const std::string& node) {
    const auto found = requests_.find(id);
    const bool matches = found != requests_.end() && found->second.type == type && found->second.awaited.contains(node);
    return matches ? &found->second : nullptr;
  }
  void take_answer(std::string_view type, uint64_t id, const std::string& node, std::string answer) {
    PeerRequest* const request = find(type, id, node);
    if (request == nullptr) return;
    request->answers.emplace(node, std::move(answer));
    request->awaited.erase(node);
    if (request->awaited.empty()) finish(id);
  }
  void finish(uint64_t id) {
    if (const auto entry = requests_.extract(id)) entry.mapped().done(entry.mapped());
  }
  void tick(int64_t now_ms) {
    for (auto next = requests_.begin(); next != requests_.end();) {
      const uint64_t id = next->first;
      const auto check = next->second.check;  // a copy, because this node may answer at once
      if (now_ms >= next->second.deadline_ms || (check && !check(next->second))) finish(id);
      next = requests_.upper_bound(id);
    }
  }

 private:
  uint64_t last_id_;
  std::map<uint64_t, PeerRequest> requests_;
};

}  // namespace capstan
