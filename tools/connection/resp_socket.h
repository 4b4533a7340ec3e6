// A blocking connection, plain or with TLS, with buffered RESP input. After a ConnectionError it stays closed.
#pragma once

#include <span>
#include <stdexcept>
#include <string>

#include "cluster/net/channel.h"
#include "resp/reply_items.h"
#include "tools/connection/tls_files.h"

namespace capstan::tools {

using Words = std::span<const std::string_view>;

// The node cannot be reached, or did not answer in time.
struct ConnectionError : std::runtime_error {
  using runtime_error::runtime_error;
};

struct ConnectionOptions {
  std::string host = "127.0.0.1";
  int port = 6379;
  std::string user;
  std::string password;
  std::shared_ptr<TlsFiles> tls;  // nullptr: plain
  int timeout_s = 10;
  std::string unix_socket;      // if set, it replaces the host and the port
  bool checks_release = false;  // the server is a Capstan, and ServerConnection asks for its release

  std::string address() const;
  // The same options for "host:port" or "[IPv6]:port".
  ConnectionOptions at(const std::string& other) const;
};

class RespSocket {
 public:
  // Connects, but does not authenticate.
  explicit RespSocket(const ConnectionOptions& options);
  ~RespSocket() { channel_.notify_close(); }

  const std::string& address() const { return address_; }
  int descriptor() const { return channel_.descriptor(); }
  // 0: none.
  void set_timeout(int seconds) { timeout_ms_ = seconds == 0 ? -1 : seconds * 1000; }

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
  [[noreturn]] void fail(const std::string& problem);
  [[noreturn]] void fail(const Error& error);
  bool await(short events, int timeout_ms);

  const std::string address_;
  const std::string tls_note_;
  cluster::Channel channel_;
  int timeout_ms_;
  std::string input_;
  size_t used_ = 0;
  resp::ReplyParser parser_;
};

void append_array_header(std::string& out, size_t count);
void append_bulk(std::string& out, std::string_view word);

}  // namespace capstan::tools
