// Chooses the role that nodes report to a connecting valkey-glide client. Belongs to worker 0.
//
// The client asks all its addresses at once, and needs exactly one primary among them. It does not say how many
// addresses it has. So each node holds its answer and tells the leader of shard 0, which sees who else is being asked:
//
//   every node, by the same client host      kSolePrimary, at once
//   only this node, for a whole window       kPrimary
//   anything else                            kOwn
//
//   role 1 ask <id> <client host>
//   role 1 answer <id> <role>
#pragma once

#include <cstdint>
#include <deque>
#include <functional>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/result.h"
#include "server/client/reported_role.h"

namespace capstan {

class Worker;

inline constexpr std::string_view kRoleMessage = "role";

class RoleArbiter {
 public:
  using Done = std::function<void(ReportedRole)>;

  explicit RoleArbiter(Worker& worker) : worker_(worker) {}

  // Calls `done` once, perhaps before it returns. The role is kOwn if the leader cannot be asked.
  void choose(const std::string& client_host, const Done& done);
  Result<> receive(const std::string& node, std::span<const std::string_view> words);
  // Once per loop iteration.
  void poll();

 private:
  // At the leader.
  struct Question {
    uint64_t id;
    std::string client_host;
    int64_t deadline_ms;
  };

  void add_question(const std::string& node, uint64_t id, const std::string& client_host);
  // Answers the oldest question of that host, or of any host if it is empty, on each of the nodes.
  void answer_oldest(const std::vector<std::string>& nodes, std::string_view client_host, ReportedRole role);
  std::vector<std::string> nodes_asked_by(std::string_view client_host) const;
  bool includes_every_node(const std::vector<std::string>& nodes) const;
  int64_t window_ms() const;
  bool send(std::string_view node, std::string_view verb, uint64_t id, std::string_view value);

  Worker& worker_;
  std::map<std::string, std::deque<Question>> questions_;  // by node, oldest first; no queue is empty
};

}  // namespace capstan
