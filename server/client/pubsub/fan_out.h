// Hands messages to the connections of a worker's subscribers. Each gets its own copy, so one loop iteration hands out
// only so many bytes. The other messages wait here, stored once, until those have been sent. Belongs to the worker.
#pragma once

#include <deque>
#include <memory>
#include <string>
#include <string_view>

#include "server/client/pubsub/delivery.h"

namespace capstan {

class ClientContext;
class ClientSet;
class Connection;

class FanOut {
 public:
  FanOut(ClientContext& context, ClientSet& clients) : context_(context), clients_(clients) {}

  // `kept` is null before the message's first receiver, and holds its one copy if any receiver has to wait.
  void push(Connection& connection, std::string_view message, std::shared_ptr<const std::string>& kept);
  // If messages are waiting, the delivery ends only after they have been handed out.
  void confirm_later(PendingDelivery& delivery);
  // Hands out the connection's messages now, so that they precede the reply to a change of its subscriptions.
  void flush(Connection& connection);

  bool has_waiting() const { return !waiting_.empty(); }
  size_t memory_bytes() const { return waiting_.size() * sizeof(Waiting) + kept_bytes_; }
  // Call it once per loop iteration, after the output was sent.
  void begin_turn();

 private:
  // A message for a client, or the confirmation of the messages before it.
  struct Waiting {
    uint64_t client = 0;
    std::shared_ptr<const std::string> message;
    PendingDelivery delivery;
  };

  bool has_room() const;
  void hand_out(Waiting& waiting);

  ClientContext& context_;
  ClientSet& clients_;
  size_t kept_bytes_ = 0;  // of the messages in waiting_, which it outlives
  std::deque<Waiting> waiting_;
  size_t pushed_bytes_ = 0;  // since begin_turn()
};

}  // namespace capstan
