// Buffered RESP on an open socket, for transfers that do not fit ServerConnection's one reply per request.
#pragma once

#include <span>
#include <stdexcept>
#include <string>

#include "resp/reply_items.h"

namespace capstan::tools {

using Words = std::span<const std::string_view>;

struct SocketError : std::runtime_error {
  using runtime_error::runtime_error;
};

class RespSocket {
 public:
  // Does not own the descriptor. `address` is for errors.
  RespSocket(int descriptor, std::string address, int timeout_s)
      : descriptor_(descriptor), address_(std::move(address)), timeout_ms_(timeout_s * 1000) {}

  void send(std::string_view bytes);
  void send_command(std::initializer_list<std::string_view> words);

  // Views of the input are valid until more is received.
  std::string_view input() const { return std::string_view(input_).substr(used_); }
  void consume(size_t bytes) { used_ += bytes; }
  // False: nothing came in that time.
  bool receive_within(int timeout_ms);
  void receive();
  // Takes a reply from the input. False: it is incomplete.
  bool take_reply(resp::Reply& reply);
  resp::Reply read_reply();
  // Skips empty lines, which a server sends while it prepares a snapshot.
  std::string read_line();

 private:
  [[noreturn]] void fail(const std::string& problem) const { throw SocketError(address_ + ": " + problem); }
  bool await(short events, int timeout_ms) const;

  const int descriptor_;
  const std::string address_;
  const int timeout_ms_;
  std::string input_;
  size_t used_ = 0;
  resp::ReplyParser parser_;
};

void append_array_header(std::string& out, size_t count);
void append_bulk(std::string& out, std::string_view word);

}  // namespace capstan::tools
