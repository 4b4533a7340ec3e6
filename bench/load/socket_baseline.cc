// capstan-socket-baseline PORT VALUE_BYTES: a server on 127.0.0.1 that makes only the socket calls. It shows the limit
// that the kernel and the load generator set. It parses nothing, and answers each '*' with the same bulk string.
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sys/epoll.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cstdio>
#include <span>
#include <string>

#include "base/check.h"
#include "base/number_text.h"

namespace capstan::bench {
namespace {

int listen_on(uint16_t port) {
  const int listener = socket(AF_INET, SOCK_STREAM, 0);
  const int on = 1;
  setsockopt(listener, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on);  // connections inherit it
  const sockaddr_in address{AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}};
  CHECK(bind(listener, reinterpret_cast<const sockaddr*>(&address), sizeof address) == 0, "cannot bind the port");
  CHECK(listen(listener, SOMAXCONN) == 0);
  return listener;
}

void watch(int poller, int descriptor) {
  epoll_event event{.events = EPOLLIN, .data = {.fd = descriptor}};
  CHECK(epoll_ctl(poller, EPOLL_CTL_ADD, descriptor, &event) == 0);
}

[[noreturn]] void serve(int listener, const std::string& reply) {
  const int poller = epoll_create1(0);
  watch(poller, listener);
  std::array<epoll_event, 128> events{};
  std::array<char, 16 << 10> input{};
  std::string replies;
  for (;;) {
    const int ready = epoll_wait(poller, events.data(), events.size(), -1);
    for (const epoll_event& event : std::span(events).first(static_cast<size_t>(std::max(ready, 0)))) {
      if (event.data.fd == listener) {
        watch(poller, accept(listener, nullptr, nullptr));
        continue;
      }
      const ssize_t received = std::max<ssize_t>(recv(event.data.fd, input.data(), input.size(), 0), 0);
      const size_t bytes = static_cast<size_t>(std::count(input.data(), input.data() + received, '*')) * reply.size();
      while (replies.size() < bytes) replies += reply;
      if (received == 0 || send(event.data.fd, replies.data(), bytes, MSG_NOSIGNAL) < 0) close(event.data.fd);
    }
  }
}

}  // namespace
}  // namespace capstan::bench

int main(int argc, char** argv) {
  const auto number = [&](int index) { return argc == 3 ? capstan::parse_integer(argv[index]).value_or(-1) : -1; };
  const int64_t port = number(1), bytes = number(2);
  if (port < 1 || port > UINT16_MAX || bytes < 0 || bytes > 4096) {
    std::fputs("usage: capstan-socket-baseline PORT VALUE_BYTES (at most 4096)\n", stderr);
    return 2;
  }
  capstan::bench::serve(capstan::bench::listen_on(static_cast<uint16_t>(port)),
                        "$" + std::to_string(bytes) + "\r\n" + std::string(static_cast<size_t>(bytes), 'x') + "\r\n");
}
