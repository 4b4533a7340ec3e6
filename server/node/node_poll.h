// Asks all connected nodes a question, and collects their answers. Belongs to a worker.
//   <name> 1 ask <worker> <id> <question>
//   <name> 1 answer <worker> <id> <answer>
#pragma once

#include <functional>
#include <map>
#include <set>
#include <span>
#include <string>

#include "base/protocol_version.h"
#include "base/result.h"

namespace capstan {

class Worker;

class NodePoll {
 public:
  using Answers = std::map<std::string, std::string>;  // by node
  using Done = std::function<void(const Answers&)>;
  using Reply = std::function<void(std::string_view answer)>;

  struct Protocol {
    std::string_view name;
    ProtocolVersion since;
    // Runs on worker 0, and calls `reply` there once. Returns false instead if the question is malformed.
    std::function<bool(std::string_view question, const Reply& reply)> answer;
    std::function<bool(std::string_view answer)> is_valid_answer;
    // Returns nullptr if that worker never asks.
    std::function<NodePoll*(Worker&)> poll_of;
  };

  NodePoll(Worker& worker, Protocol protocol);

  // Calls `done` once, possibly before it returns. Leaves out this node, and nodes that disconnect, are declared dead
  // or time out. Asks nobody while the cluster's protocol version is too old.
  void ask(std::string_view question, int64_t timeout_ms, Done done);
  bool can_ask() const;

  // On worker 0: a message from another node.
  Result<> receive(const std::string& node, std::span<const std::string_view> words);
  // Several times a second.
  void tick();

 private:
  struct Request {
    std::set<std::string> waiting_for;  // nodes
    int64_t deadline_ms = 0;
    Answers answers;
    Done done;
  };

  bool send(const std::string& node, std::string_view verb, unsigned worker, uint64_t id, std::string_view body);
  void take_answer(uint64_t id, const std::string& node, const std::string& answer);
  void finish(uint64_t id);

  Worker& worker_;
  const Protocol protocol_;
  uint64_t last_id_;
  std::map<uint64_t, Request> requests_;
};

}  // namespace capstan
