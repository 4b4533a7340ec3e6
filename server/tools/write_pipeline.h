// Sends commands without waiting for each reply. Any error reply throws, and names its command.
#pragma once

#include <deque>

#include "server/tools/resp_socket.h"

namespace capstan::tools {

class WritePipeline {
 public:
  explicit WritePipeline(RespSocket& socket) : socket_(socket) {}

  void add(Words words);
  void add(std::initializer_list<std::string_view> words) { add(Words(words)); }
  // Adds `items` to the command that begins with `head` (RPUSH key), which is split when it gets long.
  void extend(std::initializer_list<std::string_view> head, std::initializer_list<std::string_view> items);
  void select(uint64_t database);
  // Waits for all replies.
  void drain();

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
