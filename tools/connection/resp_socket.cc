#include "tools/connection/resp_socket.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>

#include <cerrno>
#include <charconv>
#include <cstring>

#include "cluster/net/address.h"

namespace capstan::tools {
namespace {

void append_header(std::string& out, char type, size_t number) {
  char line[24] = {type};
  char* const end = std::to_chars(line + 1, line + 21, number).ptr;
  std::memcpy(end, "\r\n", 2);
  out.append(line, static_cast<size_t>(end + 2 - line));
}

// Some commands wait without a timeout, and must still notice a dead machine.
void enable_keepalive(int descriptor) {
  const auto set = [descriptor](int level, int option, int value) {
    setsockopt(descriptor, level, option, &value, sizeof value);
  };
  set(SOL_SOCKET, SO_KEEPALIVE, 1);
  set(IPPROTO_TCP, TCP_KEEPIDLE, 15);
  set(IPPROTO_TCP, TCP_KEEPINTVL, 5);
  set(IPPROTO_TCP, TCP_KEEPCNT, 3);
}

Result<std::vector<cluster::SocketAddress>> socket_addresses(const ConnectionOptions& options) {
  if (options.unix_socket.empty()) return cluster::resolve(options.host, static_cast<uint16_t>(options.port));
  sockaddr_un path{.sun_family = AF_UNIX};
  options.unix_socket.copy(path.sun_path, sizeof path.sun_path - 1);
  cluster::SocketAddress address{.size = sizeof path};
  std::memcpy(&address.storage, &path, sizeof path);
  return std::vector{address};
}

// Tries each address of the host.
cluster::Channel connect_channel(const ConnectionOptions& options) {
  const std::string failed = "cannot connect to " + options.address() + ": ";
  const auto addresses = socket_addresses(options);
  if (!addresses) throw ConnectionError(failed + addresses.error().message);
  const auto tls = options.tls ? options.tls->context() : nullptr;
  std::string problem;
  for (const cluster::SocketAddress& address : *addresses) {
    const Result<int> descriptor = cluster::connect_to(address);
    if (!descriptor) {
      problem = descriptor.error().message;
      continue;
    }
    cluster::Channel channel(*descriptor, tls.get(), cluster::Channel::Side::kConnecting, options.host);
    int error = ETIMEDOUT;
    socklen_t size = sizeof error;
    if (channel.await(POLLOUT, options.timeout_s * 1000)) getsockopt(*descriptor, SOL_SOCKET, SO_ERROR, &error, &size);
    if (error == 0) return channel;
    problem = std::strerror(error);
  }
  throw ConnectionError(failed + problem);
}

}  // namespace

std::string ConnectionOptions::address() const {
  if (!unix_socket.empty()) return unix_socket;
  return (host.contains(':') ? "[" + host + "]" : host) + ":" + std::to_string(port);
}

ConnectionOptions ConnectionOptions::at(const std::string& other) const {
  const size_t colon = other.rfind(':');
  ConnectionOptions options = *this;
  options.host = other.starts_with('[') ? other.substr(1, colon - 2) : other.substr(0, colon);
  options.port = std::stoi(other.substr(colon + 1));
  return options;
}

void append_array_header(std::string& out, size_t count) { append_header(out, '*', count); }

void append_bulk(std::string& out, std::string_view word) {
  append_header(out, '$', word.size());
  out.append(word).append("\r\n");
}

RespSocket::RespSocket(const ConnectionOptions& options)
    : address_(options.address()),
      tls_note_(options.tls ? options.tls->note() : ""),
      channel_(connect_channel(options)),
      timeout_ms_(options.timeout_s * 1000) {
  enable_keepalive(channel_.descriptor());
  if (const Result<> secured = channel_.await_handshake(timeout_ms_); !secured) fail(secured.error());
}

void RespSocket::fail(const std::string& problem) {
  channel_.close();
  throw ConnectionError(address_ + ": " + problem);
}

// The channel reports the failures of TLS as kInvalid.
void RespSocket::fail(const Error& error) {
  fail(error.message + (error.code == ErrorCode::kInvalid ? tls_note_ : ""));
}

bool RespSocket::await(short events, int timeout_ms) {
  if (channel_.descriptor() < 0) fail("the connection is closed");
  return channel_.await(events, timeout_ms);
}

void RespSocket::send(std::string_view bytes) {
  while (!bytes.empty() || channel_.unsent() > 0) {
    // A server that refuses our certificate says so after the handshake, and closes the connection.
    if (input_.empty() && await(POLLRDHUP, 0)) receive_within(0);
    if (!await(POLLOUT, timeout_ms_)) fail("cannot send in time");
    const ssize_t sent = channel_.send(bytes);
    if (sent < 0 && errno != EAGAIN) fail(channel_.failure("cannot send"));
    if (sent > 0) bytes.remove_prefix(static_cast<size_t>(sent));
  }
}

void RespSocket::send_command(std::initializer_list<std::string_view> words) {
  std::string bytes;
  append_array_header(bytes, words.size());
  for (const std::string_view word : words) append_bulk(bytes, word);
  send(bytes);
}

bool RespSocket::receive_within(int timeout_ms) {
  char block[64 << 10];
  ssize_t size = 0;
  do {
    if (!await(POLLIN, timeout_ms)) return false;
    size = channel_.receive(block);
  } while (size < 0 && errno == EAGAIN);
  if (size == 0) fail("the server closed the connection; see its log");
  if (size < 0) fail(channel_.failure("cannot receive"));
  input_.erase(0, used_).append(block, static_cast<size_t>(size));
  used_ = 0;
  return true;
}

void RespSocket::receive() {
  if (!receive_within(timeout_ms_)) fail("no reply in time");
}

bool RespSocket::take_reply(resp::Reply& reply) {
  if (cluster::begins_as_tls(input())) fail("this port needs TLS");
  const resp::ReplyParser::Outcome outcome = parser_.next(input(), reply);
  if (outcome == resp::ReplyParser::Outcome::kMalformed) fail("protocol error");
  if (outcome == resp::ReplyParser::Outcome::kIncomplete) return false;
  consume(reply.bytes.size());
  return true;
}

resp::Reply RespSocket::read_reply() {
  resp::Reply reply;
  while (!take_reply(reply)) receive();
  return reply;
}

std::string RespSocket::read_line() {
  constexpr size_t kMaxLineBytes = 4096;
  for (;; receive()) {
    while (input().starts_with('\n')) consume(1);
    if (const size_t end = input().find("\r\n"); end != std::string_view::npos) {
      std::string line(input().substr(0, end));
      consume(end + 2);
      return line;
    }
    if (input().size() > kMaxLineBytes) fail("protocol error");
  }
}

}  // namespace capstan::tools
