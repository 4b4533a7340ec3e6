// Sends commands without waiting for each reply. An error reply throws and names its command, unless a handler takes
// it.
#pragma once

#include <deque>
#include <functional>

#include "tools/connection/reply_error.h"
#include "tools/connection/resp_socket.h"

namespace capstan::tools {

class WritePipeline {
 public:
  // Gets each reply with the number of its command, counted from 0. False: it does not take the reply.
  using ReplyHandler = std::function<bool(const resp::Reply&, uint64_t number)>;

  explicit WritePipeline(RespSocket& socket) : socket_(socket) {}

  void add(Words words);
  void add(std::initializer_list<std::string_view> words) { add(Words(words)); }
  // Adds `items` to the command that begins with `head` (RPUSH key), which is split when it gets long.
  void extend(std::initializer_list<std::string_view> head, std::initializer_list<std::string_view> items);
  void select(uint64_t database);
  uint64_t database() const { return database_; }
  // Waits for all replies.
  void drain();
  // For a request that does not go through the pipeline.
  RespSocket& drained_socket() {
    drain();
    return socket_;
  }

  void on_reply(ReplyHandler handler) { handler_ = std::move(handler); }
  // How many have been added, without one that extend() is building.
  uint64_t commands() const { return added_; }

 private:
  struct Batch {
    std::string bytes;
    size_t commands = 0;
  };

  void close_command();
  void count_command();
  void send_batch();
  void check_oldest_batch();

  RespSocket& socket_;
  ReplyHandler handler_;
  uint64_t added_ = 0;
  uint64_t answered_ = 0;
  uint64_t database_ = 0;
  // The command that extend() is building.
  std::vector<std::string> open_head_;
  std::string open_items_;
  size_t open_count_ = 0;
  Batch batch_;
  std::deque<Batch> in_flight_;
  size_t in_flight_bytes_ = 0;
};

}  // namespace capstan::tools
