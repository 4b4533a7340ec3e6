#include "server/client/client_set.h"

#include <sys/socket.h>
#include <unistd.h>

#include <algorithm>
#include <utility>

#include "server/client/client_host.h"
#include "server/client/monitor_feed.h"
#include "server/client/tracking/client_tracking.h"
#include "server/client/write_pause.h"
#include "server/execution/executor.h"

namespace capstan {
namespace {

constexpr size_t kReceiveBytes = 256 << 10;
constexpr size_t kReceiveRoom = 64 << 10;  // for one recv
// New connections per readiness of a listener; others get their turn in between.
constexpr int kMaxAccepts = 64;

// Closes its socket if the receiving worker ends before it has taken that.
class SocketInTransit {
 public:
  explicit SocketInTransit(int descriptor) : descriptor_(descriptor) {}
  SocketInTransit(SocketInTransit&& other) noexcept : descriptor_(other.take()) {}
  ~SocketInTransit() {
    if (descriptor_ >= 0) close(descriptor_);
  }
  int take() { return std::exchange(descriptor_, -1); }

 private:
  int descriptor_;
};

}  // namespace

ClientSet::ClientSet(ClientHost& host)
    : host_(host),
      eviction_(host, *this),
      shares_(host, *this, host.executor().reply_turns(), host.row_room()),
      reserve_(host),
      promotions_(host, *this, host.redirector()),
      receive_buffer_(kReceiveBytes) {}

ClientSet::~ClientSet() {
  for (event* const accept_event : accept_events_) {
    close(event_get_fd(accept_event));
    event_free(accept_event);
  }
}

void ClientSet::listen_on(int descriptor, ClientPort port) {
  ports_[descriptor] = port;
  event* const accept_event = event_new(host_.base(), descriptor, EV_READ | EV_PERSIST, &ClientSet::on_accept, this);
  CHECK(accept_event != nullptr && event_add(accept_event, nullptr) == 0);
  accept_events_.push_back(accept_event);
}

void ClientSet::on_accept(evutil_socket_t listener, short, void* self) {
  static_cast<ClientSet*>(self)->accept_all(listener);
}

void ClientSet::accept_all(int listener) {
  for (int i = 0; i < kMaxAccepts; ++i) {
    const int descriptor = accept4(listener, nullptr, nullptr, SOCK_NONBLOCK | SOCK_CLOEXEC);
    if (descriptor < 0) return;
    const unsigned worker = host_.shared().placement().choose(host_.index(), host_.owners());
    if (worker != host_.index()) {
      hand_over(worker, descriptor, ports_.at(listener));
    } else if (add(descriptor, ports_.at(listener))->session.has(kInReserve)) {
      return;  // a displaced connection keeps its descriptor until the end of the loop iteration
    }
  }
}

void ClientSet::hand_over(unsigned worker, int descriptor, ClientPort port) {
  host_.post(worker, [socket = SocketInTransit(descriptor), port](ClientHost& receiver) mutable {
    receiver.clients().take_over(socket.take(), port);
  });
}

// It counts as in transit until the end of the loop iteration, when a connection that it displaces has been closed.
void ClientSet::take_over(int descriptor, ClientPort port) {
  add(descriptor, port);
  ++taken_over_;
}

Connection* ClientSet::admit(int descriptor, ClientPort port) {
  const uint64_t id = host_.shared().next_client_id();
  Connection& connection = *(connections_[id] = std::make_unique<Connection>(host_, descriptor, id, port));
  if (const auto& nodes = host_.settings().cluster)
    connection.session.public_id = public_client_id(host_, nodes->me, id);
  host_.shared().placement().opened(host_.index());
  reserve_.add(connection);
  return &connection;
}

Connection* ClientSet::add(int descriptor, ClientPort port) {
  Connection* const connection = admit(descriptor, port);
  connection->open();
  departures_.check_accepted(*connection);
  return connection;
}

Connection* ClientSet::add_for(Gateway& gateway, int descriptor) {
  Connection* const connection = admit(descriptor);
  connection->attach(gateway);
  connection->open();
  departures_.check_accepted(*connection);
  return connection;
}

Connection* ClientSet::find(uint64_t client) {
  const auto found = connections_.find(client);
  return found == connections_.end() || found->second->dead() ? nullptr : found->second.get();
}

Connection* ClientSet::find_by_public_id(uint64_t id) {
  Connection* const found = find(host_.settings().cluster ? id / kClientIdStep : id);
  return found != nullptr && found->session.public_id == id ? found : nullptr;
}

std::span<char> ClientSet::receive_room() {
  if (receive_buffer_.size() - received_bytes_ < kReceiveRoom) process_received();
  return std::span(receive_buffer_).subspan(received_bytes_, kReceiveRoom);
}

void ClientSet::add_received(Connection& connection, size_t bytes) {
  received_.push_back({&connection, {receive_buffer_.data() + received_bytes_, bytes}});
  received_bytes_ += bytes;
}

void ClientSet::process_received() {
  if (received_.size() > 1) host_.dispatcher().prefetch(received_);
  for (const Received& received : received_) {
    received.connection->process(received.bytes);
    eviction_.after_commands(*received.connection);
  }
  received_.clear();
  received_bytes_ = 0;
}

void ClientSet::resume_later(Connection& connection) { resumable_.push_back(connection.session.id); }

bool ClientSet::has_work() const {
  return !resumable_.empty() || !with_output_.empty() || !handshakes_.empty() ||
         host_.pubsub().fan_out().has_waiting() || host_.dispatcher().stalled_reads().has_resumable();
}

void ClientSet::resume_connections() {
  handshakes_.begin_some();
  host_.dispatcher().stalled_reads().resume();
  shares_.resume();
  for (const uint64_t id : std::exchange(resumable_, {})) {
    Connection* const connection = find(id);
    if (connection == nullptr) continue;
    connection->resume();
    eviction_.after_commands(*connection);
  }
}

bool ClientSet::send(lmdb_store::Position written, bool needs_sync, uint64_t next_round) {
  bool needs_round = false;
  // send() may list connections again (never for this turn's replies): by index.
  for (size_t i = 0; i < with_output_.size(); ++i) {
    Connection& connection = *with_output_[i];
    connection.listed = false;
    const bool awaits_round = connection.take_sync_request();
    if (needs_sync || awaits_round) {
      needs_round |= awaits_round;
      if (!connection.holding()) holding_.push_back(&connection);
      connection.hold({needs_sync ? written : 0, awaits_round ? next_round : 0});
    }
    connection.send();
  }
  with_output_.clear();
  eviction_.enforce_hard_limit();
  host_.pubsub().fan_out().begin_turn();
  return needs_round;
}

void ClientSet::retire(Connection& connection) {
  host_.monitors().remove(connection);
  eviction_.recount(connection);
  // At once: clients that come in this turn may have its place.
  reserve_.remove(connection);
  host_.shared().placement().closed(host_.index());
  retired_.push_back(connection.session.id);
  if (!host_.settings().cluster) return;
  host_.post_to_executors([client = connection.session.id](Executor& each) { each.sessions().client_closed(client); });
}

void ClientSet::free_retired() {
  for (; taken_over_ > 0; --taken_over_) host_.shared().placement().arrived(host_.index());
  if (retired_.empty()) return;
  const auto dead = [](const Connection* connection) { return connection->dead(); };
  std::erase_if(with_output_, dead);
  std::erase_if(holding_, dead);
  for (const uint64_t id : retired_) {
    const auto connection = connections_.find(id);
    host_.pubsub().unsubscribe_all(*connection->second);
    host_.tracking().disable(connection->second->session);
    connections_.erase(connection);
  }
  retired_.clear();
}

void ClientSet::pause(int64_t until_ms, bool all) {
  // The longer of two stays, as in redis-server 7.0.15.
  if (until_ms != 0) until_ms = std::max(until_ms, paused_until_ms_);
  paused_until_ms_ = until_ms;
  host_.set_flag(kPausedAll, until_ms != 0 && all);
  host_.set_flag(kPausedWrites, until_ms != 0 && !all);
  for (const auto& shard : host_.executor().shards()) shard->pause_expiry(until_ms != 0);
  if (until_ms != 0) return;
  host_.write_pause().reset();
  resume_postponed();
}

void ClientSet::resume_postponed() {
  for_each([this](Connection& connection) {
    if (!connection.session.has(kPostponed)) return;
    connection.session.set(kPostponed, false);
    resume_later(connection);
  });
  std::ranges::sort(resumable_);  // the hash table's order differs from run to run
}

void ClientSet::stop_accepting() {
  for (event* const accept_event : accept_events_) event_del(accept_event);
  host_.set_flag(kShuttingDown, true);
  // Before other nodes lead, from whom they might still get something that nobody would hear of.
  for_each([](Connection& connection) {
    if (connection.session.blocked) connection.close_now();
  });
}

void ClientSet::release(SyncPoint synced) {
  std::erase_if(holding_, [synced](Connection* connection) { return connection->release(synced); });
}

void ClientSet::tick(int64_t now_ms) {
  departures_.tick();
  if (paused_until_ms_ != 0 && now_ms >= paused_until_ms_) pause(0, false);
  if ((host_.flags() & kSlotsClosed) != 0) resume_postponed();  // so that they can time out
  shares_.tick();
  promotions_.tick();
  if (now_ms - last_check_ms_ < 1000) return;
  last_check_ms_ = now_ms;
  uint64_t small_bytes = 0;
  for_each([&small_bytes](Connection& connection) {
    connection.check_limits();
    if (connection.counted_bytes == 0) small_bytes += connection.memory_bytes();
  });
  uncounted_bytes_ = small_bytes;
  eviction_.close_stalled_clients();
  reserve_.tick();
}

}  // namespace capstan
