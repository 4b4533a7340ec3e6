// A question for all connected nodes. The answers are collected in the asking worker's PeerRequests.
//   <name> 1 ask <worker> <id> <question>
//   <name> 1 answer <worker> <id> <answer>
#pragma once

#include <optional>
#include <span>

#include "base/protocol_version.h"
#include "base/result.h"
#include "server/node/peer_requests.h"

namespace capstan {

class Worker;

struct NodePoll {
  using Answers = PeerRequest::Answers;
  using Reply = std::function<void(std::string_view answer)>;
  // Calls `reply` once, on worker 0. Returns false instead if the question is malformed.
  using Answerer = std::function<bool(std::string_view question, const Reply& reply)>;

  // Calls `done` once, possibly before it returns. Leaves out this node, and nodes that disconnect, are declared dead
  // or time out. Asks nobody while the cluster's protocol version lacks `capability`.
  void ask(Worker& worker, std::string_view question, int64_t timeout_ms,
           const std::function<void(const Answers&)>& done) const;
  // On worker 0: a message from another node.
  Result<> receive(Worker& first, const std::string& node, std::span<const std::string_view> words,
                   const Answerer& answer) const;

  std::string_view name;
  bool (*is_valid_answer)(std::string_view answer);
  std::optional<Capability> capability = {};
};

}  // namespace capstan
