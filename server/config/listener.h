// The kinds of client port. The kind decides how commands are answered and says nothing about the transport, so any
// kind can listen on TCP, a Unix socket or TLS.
#pragma once

#include <cstdint>

namespace capstan {

enum class ListenerKind : uint8_t {
  kPlain,     // serves every key, forwarding where necessary
  kRedirect,  // acts as a Redis Cluster node
  kSentinel,  // acts as a Redis Sentinel, without access to data
};

struct ClientPort {
  ListenerKind kind = ListenerKind::kPlain;
  bool tls = false;
};

}  // namespace capstan
