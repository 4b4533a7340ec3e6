// A client's end of a socket to a simulated node. Requests are pipelined, and replies are matched to them in order.
#pragma once

#include <deque>
#include <functional>
#include <string>
#include <vector>

#include "server/config/listener.h"
#include "server/table/level.h"
#include "server/testing/command_model_testing.h"

namespace capstan {

struct SimulatedRequest {
  uint64_t client = 1;  // names the connection, which its first request opens; below 2^32
  Consistency consistency;
  std::vector<CommandWords> commands;  // several are sent between MULTI and EXEC
  bool is_last = false;                // the connection is closed after the reply
  Database database = 0;
  ListenerKind port = ListenerKind::kPlain;
};

struct SimulatedReply {
  std::string bytes;             // of a transaction: its commands' replies in a row, or a null array if it was aborted
  bool connection_lost = false;  // `bytes` is then UNCERTAIN
  // A client does not see the following. They are right only for a request that is alone on its connection.
  unsigned node = 0;                  // that evaluated the request, unless it was split
  std::vector<SimulatedReply> parts;  // the shards' replies to a split command
  ShardId shard = 0;                  // of a part

  bool failed() const { return bytes.starts_with('-'); }
  // The request may or may not have taken effect.
  bool uncertain() const { return bytes.starts_with("-UNCERTAIN"); }
  // The error promises that the request has had no effect. Of a split command it promises this for one part.
  bool refused() const;
};

class SimulatedConnection {
 public:
  using OnReply = std::function<void(const SimulatedReply&)>;
  using Callbacks = std::vector<std::function<void()>>;

  // Takes over a non-blocking socket, whose other end belongs to that worker.
  SimulatedConnection(int descriptor, unsigned worker) : descriptor_(descriptor), worker_(worker) {}
  SimulatedConnection(const SimulatedConnection&) = delete;
  ~SimulatedConnection();

  unsigned worker() const { return worker_; }
  size_t unanswered() const { return requests_.size(); }
  bool has_unsent() const { return !output_.empty(); }
  bool has_ended() const { return ended_; }
  // The reply that is expected next; nullptr if there is none.
  SimulatedReply* next_reply() { return requests_.empty() ? nullptr : &requests_.front().reply; }

  // `blank` becomes the reply.
  void add(const SimulatedRequest& request, SimulatedReply blank, OnReply on_reply);
  // Receives RESP3 pushes, whatever arrives while no request is open, and the loss of the connection.
  void listen(OnReply on_message) { on_message_ = std::move(on_message); }
  // May stop in the middle of a command.
  void send(Random& random);
  // These only collect the callbacks, which may open and close connections.
  void receive(Callbacks& callbacks);
  void lose(Callbacks& callbacks);

 private:
  struct OpenRequest {
    SimulatedReply reply;
    OnReply on_reply;
    size_t awaited = 0;  // replies, with those to SELECT, MULTI and queued commands
    bool is_transaction = false;
    bool is_last = false;
  };

  void add_command(const Consistency& consistency, const CommandWords& words);
  void take_reply(std::string_view bytes, Callbacks& callbacks);

  const int descriptor_;
  const unsigned worker_;
  Database database_ = 0;
  std::string output_;
  std::string input_;
  std::deque<OpenRequest> requests_;
  OnReply on_message_;
  bool ended_ = false;
};

// The elements of a reply that is an array of strings or numbers. A null is an empty string.
std::vector<std::string> array_elements(std::string_view reply);
// Splits replies that stand in a row.
std::vector<std::string> split_replies(std::string_view bytes);

}  // namespace capstan
