#include "server/client/departure_watch.h"

#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>

#include <algorithm>
#include <utility>

#include "server/client/client_host.h"
#include "server/client/client_set.h"
#include "server/process/freeze_detector.h"

namespace capstan {
namespace {

bool has_peer_closed(int descriptor) {
  pollfd state{descriptor, POLLRDHUP, 0};
  return poll(&state, 1, 0) > 0 && (state.revents & (POLLRDHUP | POLLHUP | POLLERR)) != 0;
}

// If the socket's buffer is full, the rest of the input and its end are still at the client's machine.
bool may_hide_its_end(int descriptor) {
  constexpr int kPerhapsFullBytes = 32 << 10;
  int unread = 0;
  return ioctl(descriptor, FIONREAD, &unread) == 0 && unread >= kPerhapsFullBytes;
}

// Returns how long ago the last data arrived. A Unix socket does not say, so it gets a guess.
int64_t input_age_ms(int descriptor) {
  constexpr int64_t kGuessMs = 200;
  tcp_info info{};
  socklen_t size = sizeof info;
  return getsockopt(descriptor, IPPROTO_TCP, TCP_INFO, &info, &size) == 0 ? info.tcpi_last_data_recv : kGuessMs;
}

}  // namespace

// ---- freezes

void DepartureWatch::notice_freeze() {
  if (freezes_ == nullptr) return;
  const int64_t froze_ms = freezes_->poll();
  if (std::exchange(froze_ms_, froze_ms) == froze_ms) [[likely]]
    return;
  if (std::ranges::count(host_.settings().cluster->all, false, &cluster::Node::removed) < 2) return;
  thawed_ms_ = monotonic_ms();
  clients_.for_each([this](Connection& connection) { check_after_freeze(connection); });
}

void DepartureWatch::check_accepted(Connection& connection) {
  constexpr int64_t kLongestBacklogMs = 10'000;
  notice_freeze();
  if (thawed_ms_ == 0 || connection.dead()) return;
  const int64_t since_thaw_ms = monotonic_ms() - thawed_ms_;
  if (since_thaw_ms < kLongestBacklogMs && input_age_ms(connection.descriptor()) >= since_thaw_ms)
    check_after_freeze(connection);
}

// A client that had left before the freeze has not given up because of it.
void DepartureWatch::check_after_freeze(Connection& connection) {
  constexpr int64_t kHoldMs = 200;
  constexpr size_t kReadAheadBytes = 16 << 20;
  if (connection.descriptor() < 0 || connection.has_ended()) return;
  if (has_peer_closed(connection.descriptor())) return connection.abandon();
  if (connection.gateway() != nullptr || !may_hide_its_end(connection.descriptor())) return;
  connection.session.set(kAwaitsHangup);
  connection.read_ahead(kReadAheadBytes);
  held_.push_back(connection.session.id);
  held_until_ms_ = monotonic_ms() + kHoldMs;
}

void DepartureWatch::end_holding() {
  for (const uint64_t id : std::exchange(held_, {})) {
    Connection* const connection = clients_.find(id);
    if (connection == nullptr) continue;
    connection->session.set(kAwaitsHangup, false);
    connection->read_ahead(0);
    if (connection->has_ended() || has_peer_closed(connection->descriptor())) connection->abandon();
    clients_.resume_later(*connection);
  }
}

// ---- shards without a leader

// The oldest request may be in a log already, and commit when the leader is back. The later ones wait behind it.
bool DepartureWatch::has_waited_for_leader(Connection& connection) const {
  constexpr int64_t kLongWaitMs = 500;
  const RequestStep* const step = connection.pipeline.oldest_step();
  if (step == nullptr || !step->is_strong() || connection.outstanding() == 0) return false;
  if (connection.waited_ns(step->place) < kLongWaitMs * 1'000'000) return false;
  return std::ranges::any_of(leaderless_since_ms_, [&](const auto& each) {
    return (step->target == each.first || step->target == RequestStep::kSeveralShards) &&
           host_.turn().monotonic_now_ms() - each.second >= kLongWaitMs;
  });
}

// The connections come first, so they are checked once more when a leader has returned.
void DepartureWatch::check_leaders() {
  constexpr size_t kReadAheadBytes = 1 << 20;
  const auto check = [this](Connection& connection) {
    if (connection.session.has(kAwaitsHangup) || connection.session.has(kAbandoned)) return;
    const bool has_waited = has_waited_for_leader(connection);
    connection.read_ahead(has_waited ? kReadAheadBytes : 0);
    if (has_waited && (connection.has_ended() || has_peer_closed(connection.descriptor()))) connection.abandon();
  };
  const bool had_outage = !leaderless_since_ms_.empty();
  if (had_outage) clients_.for_each(check);
  std::map<ShardId, int64_t> before = std::exchange(leaderless_since_ms_, {});
  for (const ShardId shard : host_.slot_table().ids()) {
    if (!host_.has_leader(shard))
      leaderless_since_ms_[shard] = before.try_emplace(shard, host_.turn().monotonic_now_ms()).first->second;
  }
  if (!had_outage || !leaderless_since_ms_.empty()) return;
  clients_.for_each([](Connection& connection) {
    if (!connection.session.has(kAwaitsHangup)) connection.read_ahead(0);
  });
}

// ---- the loop

void DepartureWatch::turn() {
  notice_freeze();
  if (std::ranges::any_of(leaderless_since_ms_, [this](const auto& each) { return host_.has_leader(each.first); }))
    check_leaders();
}

void DepartureWatch::tick() {
  if (!host_.settings().cluster) return;
  notice_freeze();
  if (!held_.empty() && monotonic_ms() >= held_until_ms_) end_holding();
  check_leaders();
}

}  // namespace capstan
