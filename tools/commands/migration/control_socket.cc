#include "tools/commands/migration/control_socket.h"

#include <absl/strings/str_format.h>
#include <poll.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <algorithm>
#include <fstream>
#include <random>
#include <set>

#include "base/hash.h"
#include "tools/connection/cluster_nodes.h"

namespace capstan::tools {
namespace {

// A name is capstan-admin/KIND/NODE/PEER/RANDOM. It has only 107 bytes, so the addresses are hashed.
std::string name_part(const std::string& address) { return absl::StrFormat("%016x/", hash64(address)); }

std::string name_prefix(const ToolName& tool) { return "capstan-admin/" + tool.kind + "/"; }

int open_control_socket() {
  const int descriptor = ::socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0);
  if (descriptor < 0) throw std::system_error(errno, std::generic_category(), "cannot open a Unix socket");
  return descriptor;
}

// `attach` is bind or connect.
bool attach_to_name(decltype(&::connect) attach, int descriptor, const std::string& name) {
  sockaddr_un address{.sun_family = AF_UNIX, .sun_path = {}};
  const size_t length = name.copy(address.sun_path + 1, sizeof(address.sun_path) - 1);
  const auto size = static_cast<socklen_t>(offsetof(sockaddr_un, sun_path) + 1 + length);
  return attach(descriptor, reinterpret_cast<const sockaddr*>(&address), size) == 0;
}

std::set<std::string> names_with_prefix(const std::string& prefix) {
  std::ifstream table("/proc/net/unix");
  if (!table) throw std::runtime_error("cannot read /proc/net/unix, which lists the running tools");
  std::set<std::string> names;
  for (std::string line; std::getline(table, line);) {
    if (const size_t at = line.find(" @" + prefix); at != std::string::npos) names.insert(line.substr(at + 2));
  }
  return names;
}

// A cluster that is down is known only by the given address.
std::vector<std::string> addresses_of_cluster(const ConnectionOptions& entry) {
  std::vector<std::string> addresses = {entry.address()};
  try {
    ServerConnection server(entry);
    const OtherNodes others = other_nodes(server, entry);
    for (const ConnectionOptions& node : others.announced) {
      if (others.usable) addresses.push_back(node.address());
    }
  } catch (const std::runtime_error&) {
    return addresses;
  }
  return addresses;
}

}  // namespace

ControlSocket ControlSocket::listen(const ToolName& tool) {
  ControlSocket listener(open_control_socket());
  const std::string name = name_prefix(tool) + name_part(tool.cluster.address()) + name_part(tool.peer) +
                           std::to_string(std::random_device()());
  if (!attach_to_name(::bind, listener.descriptor_, name) || ::listen(listener.descriptor_, SOMAXCONN) != 0)
    throw std::system_error(errno, std::generic_category(), "cannot listen on a Unix socket");
  return listener;
}

std::vector<ControlSocket> ControlSocket::find(const ToolName& tool) {
  std::vector<ControlSocket> found;
  for (const std::string& node : addresses_of_cluster(tool.cluster)) {
    const std::string prefix = name_prefix(tool) + name_part(node) + (tool.peer.empty() ? "" : name_part(tool.peer));
    for (const std::string& name : names_with_prefix(prefix)) {
      ControlSocket candidate(open_control_socket());
      if (!attach_to_name(::connect, candidate.descriptor_, name)) continue;
      if (geteuid() != 0 && candidate.peer_user() != geteuid())
        throw std::runtime_error("the " + tool.kind + " runs as another user; repeat this as that user, or as root");
      found.push_back(std::move(candidate));
    }
  }
  return found;
}

ControlSocket::~ControlSocket() {
  if (descriptor_ >= 0) ::close(descriptor_);
}

std::optional<ControlSocket> ControlSocket::accept(int timeout_ms) const {
  if (!await_input(timeout_ms)) return std::nullopt;
  ControlSocket caller(::accept4(descriptor_, nullptr, nullptr, SOCK_CLOEXEC));
  if (const uid_t user = caller.peer_user(); user != 0 && user != geteuid()) return std::nullopt;
  return caller;
}

// CBOR, because reports may have key names that are not UTF-8.
void ControlSocket::send(const Json& message) const {
  const std::vector<uint8_t> bytes = Json::to_cbor(message);
  ::send(descriptor_, bytes.data(), bytes.size(), MSG_NOSIGNAL | MSG_DONTWAIT);
}

Json ControlSocket::receive(int timeout_ms) const {
  constexpr size_t kMaxMessageBytes = 1 << 20;
  if (!await_input(timeout_ms)) return nullptr;
  std::vector<uint8_t> bytes(kMaxMessageBytes);
  bytes.resize(static_cast<size_t>(std::max<ssize_t>(::recv(descriptor_, bytes.data(), bytes.size(), 0), 0)));
  const Json message = Json::from_cbor(bytes, true, false);
  return message.is_discarded() ? Json() : message;
}

bool ControlSocket::await_input(int timeout_ms) const {
  pollfd wanted{.fd = descriptor_, .events = POLLIN, .revents = 0};
  int ready = 0;
  do {
    ready = ::poll(&wanted, 1, timeout_ms);
  } while (ready < 0 && errno == EINTR);
  return ready > 0;
}

// Returns an ID that no user has if the socket is not connected.
uid_t ControlSocket::peer_user() const {
  ucred peer{};
  socklen_t size = sizeof(peer);
  return ::getsockopt(descriptor_, SOL_SOCKET, SO_PEERCRED, &peer, &size) == 0 ? peer.uid : static_cast<uid_t>(-1);
}

}  // namespace capstan::tools
