#include "server/tools/resp_socket.h"

#include <poll.h>
#include <sys/socket.h>

#include <cerrno>
#include <charconv>
#include <cstring>

namespace capstan::tools {
namespace {

void append_header(std::string& out, char type, size_t number) {
  char line[24] = {type};
  char* const end = std::to_chars(line + 1, line + 21, number).ptr;
  std::memcpy(end, "\r\n", 2);
  out.append(line, static_cast<size_t>(end + 2 - line));
}

}  // namespace

void append_array_header(std::string& out, size_t count) { append_header(out, '*', count); }

void append_bulk(std::string& out, std::string_view word) {
  append_header(out, '$', word.size());
  out.append(word).append("\r\n");
}

bool RespSocket::await(short events, int timeout_ms) const {
  pollfd state{descriptor_, events, 0};
  while (poll(&state, 1, timeout_ms) < 0) {
    if (errno != EINTR) fail(std::strerror(errno));
  }
  return state.revents != 0;
}

void RespSocket::send(std::string_view bytes) {
  while (!bytes.empty()) {
    if (!await(POLLOUT, timeout_ms_)) fail("cannot send in time");
    const ssize_t sent = ::send(descriptor_, bytes.data(), bytes.size(), MSG_DONTWAIT | MSG_NOSIGNAL);
    if (sent < 0 && errno != EAGAIN) fail(std::strerror(errno));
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
  if (!await(POLLIN, timeout_ms)) return false;
  char block[64 << 10];
  const ssize_t size = recv(descriptor_, block, sizeof block, 0);
  if (size <= 0) fail(size == 0 ? "the server closed the connection; see its log" : std::strerror(errno));
  input_.erase(0, used_).append(block, static_cast<size_t>(size));
  used_ = 0;
  return true;
}

void RespSocket::receive() {
  if (!receive_within(timeout_ms_)) fail("no reply in time");
}

bool RespSocket::take_reply(resp::Reply& reply) {
  const resp::ReplyParser::Outcome outcome = parser_.next(input(), reply);
  if (outcome == resp::ReplyParser::Outcome::kMalformed) throw std::runtime_error(address_ + ": protocol error");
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
