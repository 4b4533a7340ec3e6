#include "cluster/net/listener.h"

#include <unistd.h>

#include <cerrno>
#include <utility>

#include "base/check.h"

namespace capstan::cluster {
namespace {

constexpr int kMaxAcceptsPerIteration = 64;
// While the process has no descriptors or memory left.
constexpr timeval kAcceptPause{0, 100'000};

}  // namespace

Listener::Listener(event_base* base, Accept accept, Report report)
    : base_(base),
      accept_(std::move(accept)),
      report_(std::move(report)),
      resume_(event_new(base, -1, 0, &Listener::on_resume, this)) {
  CHECK(resume_ != nullptr);
}

Listener::~Listener() {
  for (event* const each : sockets_) {
    const int descriptor = event_get_fd(each);
    event_free(each);
    ::close(descriptor);
  }
  event_free(resume_);
}

Result<> Listener::open(const ListenOptions& options, const Endpoint& own) {
  const uint16_t port = options.port != 0 ? options.port : own.port;
  Result<> on_own_host;
  if (options.prefer_own_host) {
    on_own_host = listen_on(own.host, port);
    if (on_own_host || on_own_host.error().code == ErrorCode::kExists) return on_own_host;
  }
  for (const std::string& entry : options.bind) {
    const bool optional = entry.starts_with('-');
    const std::string host = entry.substr(optional ? 1 : 0);
    Result<> listening = listen_on(host == "*" ? "0.0.0.0" : host == "::*" ? "::" : host, port);
    if (!listening && (!optional || listening.error().code == ErrorCode::kExists)) return listening;
  }
  // This fails behind NAT, before the name resolves, and if `bind` covers the address already.
  if (!options.prefer_own_host) on_own_host = listen_on(own.host, port);
  return sockets_.empty() ? on_own_host : Result<>();
}

Result<> Listener::listen_on(const std::string& host, uint16_t port) {
  const Result<std::vector<SocketAddress>> addresses = resolve(host, port);
  if (!addresses) return addresses.error();
  const Result<int> descriptor = listen_at(addresses->front());
  if (!descriptor) {
    return Error{descriptor.error().code,
                 "cluster port " + host_and_port(host, port) + ": " + descriptor.error().message};
  }
  sockets_.push_back(event_new(base_, *descriptor, EV_READ | EV_PERSIST, &Listener::on_readable, this));
  CHECK(sockets_.back() != nullptr && event_add(sockets_.back(), nullptr) == 0);
  return {};
}

void Listener::on_readable(evutil_socket_t descriptor, short, void* self) {
  auto* const listener = static_cast<Listener*>(self);
  for (int i = 0; i < kMaxAcceptsPerIteration; ++i) {
    SocketAddress from;
    const int accepted = accept4(descriptor, from.get(), &from.size, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (accepted >= 0) {
      prepare_socket(accepted);
      listener->accept_(accepted, from);
    } else if (errno == EMFILE || errno == ENFILE || errno == ENOBUFS || errno == ENOMEM) {
      return listener->pause();
    } else if (errno != ECONNABORTED && errno != EINTR) {
      return;
    }
  }
}

// The socket stays readable, so without a pause the loop would spin.
void Listener::pause() {
  report_(system_error(errno, "cannot accept connections of other nodes").message);
  for (event* const each : sockets_) CHECK(event_del(each) == 0);
  CHECK(event_add(resume_, &kAcceptPause) == 0);
}

void Listener::on_resume(evutil_socket_t, short, void* self) {
  for (event* const each : static_cast<Listener*>(self)->sockets_) CHECK(event_add(each, nullptr) == 0);
}

}  // namespace capstan::cluster
