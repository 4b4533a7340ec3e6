// The limits of a connection: idle time, output and memory.
#include <poll.h>

#include <algorithm>

#include "server/client/client_host.h"
#include "server/client/connection.h"
#include "server/client/finishing_transaction.h"
#include "server/process/log.h"

namespace capstan {
namespace {

// The client may have sent or read something while the worker was busy.
bool is_socket_ready(int descriptor, bool to_read, bool to_write) {
  pollfd state{descriptor, static_cast<short>((to_read ? POLLIN : 0) | (to_write ? POLLOUT : 0)), 0};
  return poll(&state, 1, 0) > 0 && (state.revents & state.events) != 0;
}

}  // namespace

void Connection::check_limits() {
  const int64_t now_ms = host_.turn().monotonic_now_ms();
  if (channel_.handshaking() && now_ms - session.last_interaction_ms > host_.settings().tls_handshake_timeout_ms)
    return close_for_tls(channel_.unfinished());
  if (waits_for_server() && !writing_) {
    idle_since_ms_.reset();
  } else if (!idle_since_ms_) {
    idle_since_ms_ = now_ms;
  }
  if (is_idle_too_long()) return close_now();
  // A socket signals only when much of its buffer is free, so this finds the progress of a slow reader sooner.
  if (writing_) host_.clients().list_output(*this);
  notice_hangup();
  check_output_limit();
  free_empty_buffers();
  host_.clients().eviction().recount(*this);
}

// ---- time

bool Connection::waits_for_server() const {
  return outstanding() > 0 || holding() || (session.flags & (kPostponed | kAwaitsReadIndex)) != 0;
}

bool Connection::is_idle_too_long() const {
  const int64_t timeout_ms = host_.settings().timeout_s * 1000;
  if (timeout_ms == 0 || !idle_since_ms_ || host_.turn().monotonic_now_ms() - *idle_since_ms_ < timeout_ms)
    return false;
  if (waits_for_server() || (session.flags & (kMonitoring | kSubscribed)) != 0) return false;
  return !is_socket_ready(descriptor_, reading_, writing_);
}

bool Connection::is_stalled() const {
  constexpr int64_t kStalledAfterMs = 2000;
  return (writing_ || !input_.empty() || session.has(kInMulti)) && idle_since_ms_ &&
         host_.turn().monotonic_now_ms() - *idle_since_ms_ >= kStalledAfterMs &&
         !is_socket_ready(descriptor_, reading_, writing_);
}

// ---- output

void Connection::check_output_limit() {
  const int64_t now_ms = host_.turn().monotonic_now_ms();
  const Settings& settings = host_.settings();
  const OutputLimit& limit = session.has(kSubscribed) ? settings.output_limit_pubsub : settings.output_limit_normal;
  const size_t bytes = output_bytes();
  const bool over_soft = limit.soft_bytes != 0 && bytes > limit.soft_bytes;
  if (!over_soft) {
    over_soft_limit_since_ms_ = 0;
  } else if (over_soft_limit_since_ms_ == 0) {
    over_soft_limit_since_ms_ = now_ms;
  }
  if (bytes > host_.hard_output_bytes(session)) return close_for_output_limit();
  if (dead_ || !over_soft || now_ms - over_soft_limit_since_ms_ <= limit.soft_seconds * 1000) return;
  host_.stats().counters().output_buffer_disconnections.add();
  close_now();
}

bool Connection::gateway_limits_replies() const {
  return gateway_ != nullptr && gateway_->max_reply_bytes() < host_.hard_output_bytes(session);
}

size_t Connection::max_reply_bytes() const {
  if (!gateway_limits_replies()) [[likely]]
    return host_.hard_output_bytes(session);
  const size_t limit = gateway_->max_reply_bytes();
  return std::max(limit - std::min(limit, output_bytes()), Gateway::kShortReplyBytes);
}

void Connection::close_for_output_limit() {
  if (dead_) return;
  if (host_.hard_output_bytes(session) == host_.settings().client_memory.hard_bytes) return evict();
  host_.stats().counters().output_buffer_disconnections.add();
  close_now();
}

// ---- memory

void Connection::evict() {
  if (dead_) return;
  log_info("closing client " + session.peer_address + " because of maxmemory-clients: it uses " +
           std::to_string(memory_bytes()) + " bytes");
  host_.stats().counters().evicted_clients.add();
  close_now();
}

// The connection itself is freed only at the end of the loop iteration, in which other clients may need the memory.
void Connection::drop_buffers() {
  input_ = {};
  output_ = {};
}

void Connection::free_empty_buffers() {
  if (input_.empty()) input_ = {};
  if (output_.empty()) output_ = {};
  if (places_.empty()) places_ = std::vector<Place>();
  if (session.queue.empty()) session.queue = std::vector<TransactionCommand>();
  if (input_.empty()) parser.free_memory();
}

}  // namespace capstan
