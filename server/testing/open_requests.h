// The requests that a simulated process has not answered yet. It stands in for the clients' connections: it gathers
// the parts of a split command, and holds replies until the end of the loop iteration.
#pragma once

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "server/execution/task.h"
#include "server/table/gather.h"
#include "server/table/router.h"

namespace capstan {

struct SimulatedReply {
  std::string bytes;  // of a transaction: its commands' replies in a row, or a null array if it was aborted
  unsigned node = 0;  // that evaluated the request, unless it was split
  // What the shards replied to a split command. A client does not see these. Empty if the connection was lost.
  std::vector<SimulatedReply> parts;
  ShardId shard = 0;  // of a part

  // The request may or may not have taken effect.
  bool uncertain() const { return bytes.starts_with("-UNCERTAIN"); }
  // The error promises that the request has had no effect. Of a split command it promises this for one part.
  bool refused() const;
};

class OpenRequests {
 public:
  using OnReply = std::function<void(const SimulatedReply&)>;

  size_t size() const { return requests_.size(); }
  // Returns the place of the reply.
  uint64_t open(OnReply on_reply);
  // The reply is joined from those of the parts.
  void expect_parts(uint64_t place, const std::vector<Part>& parts, std::unique_ptr<Gather> gather);
  // `weight`: for Join::kPick.
  void deliver(const ReplyAddress& to, SimulatedReply reply, uint64_t weight);
  // Hands the complete replies to their clients.
  void send();
  // Every client gets UNCERTAIN, also if its reply was complete.
  void disconnect();

 private:
  struct Request {
    OnReply on_reply;
    std::unique_ptr<Gather> gather;
    SimulatedReply reply;
  };

  std::map<uint64_t, Request> requests_;  // by place
  std::vector<uint64_t> complete_;        // places, in the order of their replies
  uint64_t last_place_ = 0;
};

}  // namespace capstan
