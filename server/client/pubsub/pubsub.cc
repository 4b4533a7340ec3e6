#include "server/client/pubsub/pubsub.h"

#include <array>
#include <deque>
#include <memory>
#include <optional>

#include "base/hash.h"
#include "server/client/client_host.h"
#include "server/client/client_set.h"
#include "server/client/redirector.h"
#include "server/config/memory_plan.h"
#include "server/execution/executor.h"
#include "server/process/log.h"

namespace capstan {
namespace {

// With more unconfirmed bytes on a worker, PUBLISH waits.
bool is_in_publisher_window(size_t bytes, const Settings& settings) {
  constexpr size_t kMinBytes = 1 << 20;
  constexpr size_t kMaxBytes = 4 << 20;
  return bytes < kMinBytes || bytes < std::min<size_t>(plan_memory(settings).links / settings.io_threads, kMaxBytes);
}

// A connection may always have one such message unconfirmed, so that a flood of large ones does not hold it up.
constexpr size_t kSmallMessageBytes = 4 << 10;
// Expiry cannot be slowed. A worker that lags by more than this misses messages.
constexpr size_t kMaxWorkerBacklogBytes = 64 << 20;

// The message that a publication is to those who listen by name, or by one pattern: written once for each protocol that
// one of them speaks.
class EncodedMessage {
 public:
  EncodedMessage(const Publication& publication, const Topic* pattern) : publication_(publication), pattern_(pattern) {}

  const Topic* pattern() const { return pattern_; }
  void push_to(Connection& connection, FanOut& fan_out) {
    const resp::Protocol protocol = connection.session.protocol;
    Form& form = forms_[protocol == resp::Protocol::kResp3];
    if (form.bytes.empty()) write(resp::Writer(form.bytes, protocol));
    fan_out.push(connection, form.bytes.view(), form.kept);
  }

 private:
  struct Form {
    resp::OutputBuffer bytes;
    std::shared_ptr<const std::string> kept;  // see FanOut::push()
  };

  void write(resp::Writer writer) const {
    writer.push(pattern_ != nullptr ? 4 : 3);
    writer.bulk(pattern_ != nullptr ? "pmessage" : publication_.sharded ? "smessage" : "message");
    if (pattern_ != nullptr) writer.bulk(pattern_->name);
    writer.bulk(publication_.channel);
    writer.bulk(publication_.message);
  }

  const Publication& publication_;
  const Topic* pattern_;
  std::array<Form, 2> forms_;
};

bool may_receive(const Session& session, const Publication& publication, const Topic* pattern) {
  if (publication.sentinel_event && publication.for_tls != session.tls) return false;
  if (publication.only_user != 0 && publication.only_user != hash64(session.user->name())) return false;
  if (session.listener == ListenerKind::kSentinel) return publication.sentinel_event;
  // An application that subscribes to all its channels does not expect these.
  if (publication.sentinel_event) return pattern == nullptr || pattern->name != "*";
  return session.listener == ListenerKind::kPlain || session.host.redirector().covers(publication);
}

// Subscribers on the sentinel port get only events that their own node creates.
bool hears_other_nodes(const Session& session) { return session.listener != ListenerKind::kSentinel; }

size_t size_of(std::span<const Publication> publications) {
  size_t bytes = 0;
  for (const Publication& each : publications) bytes += sizeof each + each.channel.size() + each.message.size();
  return bytes;
}

// Turns a record's events into publications, which view the events and this object.
class EventPublications {
 public:
  EventPublications(uint32_t own_flags, const std::map<unsigned, uint32_t>& peer_flags)
      : own_flags_(own_flags), peer_flags_(peer_flags) {}

  void add(const Event& event) {
    const bool sharded = event.event_class == EventClass::kShardMessage;
    if (sharded || event.event_class == EventClass::kMessage)
      return push({event.key, event.message, sharded}, event.id);
    add_notification(event, kKeyspaceChannels);
    add_notification(event, kKeyeventChannels);
  }
  std::span<const Publication> all() const { return all_; }

 private:
  void push(const Publication& publication, MessageId id) { all_.emplace_back(publication).id = id; }
  void add_notification(const Event& event, uint32_t channel_flag) {
    const uint32_t needed = channel_flag | static_cast<uint32_t>(event.event_class);
    const bool everywhere = (own_flags_ & needed) == needed;
    if (!everywhere && peer_flags_.empty()) return;
    const bool by_key = channel_flag == kKeyspaceChannels;
    const std::string_view key = event.key;
    std::string& channel = channels_.emplace_back(by_key ? "__keyspace@" : "__keyevent@");
    channel.append(std::to_string(event.database)).append("__:").append(by_key ? key : event.name);
    const std::string_view message = by_key ? event.name : key;
    const MessageId id{event.id.stream, event.id.position + (by_key ? 0 : 1)};
    if (everywhere) return push({channel, message}, id);
    for (const auto& [node, flags] : peer_flags_) {
      if ((flags & needed) == needed) push({channel, message, false, node}, id);
    }
  }

  const uint32_t own_flags_;
  const std::map<unsigned, uint32_t>& peer_flags_;
  std::deque<std::string> channels_;
  std::vector<Publication> all_;
};

}  // namespace

// A copy of publications for other workers, which only read it.
class PubSub::Batch {
 public:
  explicit Batch(std::span<const Publication> publications)
      : bytes_(size_of(publications)), publications_(publications.begin(), publications.end()) {
    text_.reserve(bytes_);
    for (Publication& publication : publications_) {
      publication.channel = keep(publication.channel);
      publication.message = keep(publication.message);
    }
  }
  Batch(const Batch&) = delete;

  size_t bytes() const { return bytes_; }
  std::span<const Publication> publications() const { return publications_; }

 private:
  std::string_view keep(std::string_view text) {
    text_.append(text);
    return std::string_view(text_).substr(text_.size() - text.size());
  }

  const size_t bytes_;
  std::vector<Publication> publications_;
  std::string text_;
};

PubSub::PubSub(ClientHost& host, unsigned workers) : host_(host), fan_out_(host, host.clients()), backlogs_(workers) {}

// ---- the relay

// Calls request(RemoteSubscribers&) on worker 0, and adds the delivery that it returns to `delivery`.
template <typename Request>
void PubSub::ask_relay(size_t bytes, PendingDelivery& delivery, Request request) {
  unconfirmed_bytes_ += bytes;
  const auto confirm = [bytes, awaiting = await_confirmation(delivery)](ClientHost& origin, size_t receivers) {
    origin.pubsub().release(bytes);
    awaiting->confirm(receivers);
  };
  host_.post(0, [ask = std::move(request), confirm, origin = host_.index()](ClientHost& first) {
    const auto answer = [&first, origin, confirm](size_t receivers) {
      first.post(origin, [confirm, receivers](ClientHost& host) { confirm(host, receivers); });
    };
    const Published remote = ask(*first.shared().remote_subscribers());
    if (!remote.pending) return answer(remote.receivers);
    remote.pending->on_done = answer;
  });
}

// Adds another delivery of this worker to `delivery`, and counts its bytes as unconfirmed until it ends.
void PubSub::await_delivery(const PendingDelivery& other, size_t bytes, PendingDelivery& delivery) {
  if (!other) return;
  unconfirmed_bytes_ += bytes;
  other->on_done = [this, bytes, awaiting = await_confirmation(delivery)](size_t receivers) {
    release(bytes);
    awaiting->confirm(receivers);
  };
}

// ---- subscriptions

bool PubSub::subscribe(Connection& connection, TopicKind kind, std::string_view name) {
  Session& session = connection.session;
  if (!session.subscriber)
    session.subscriber = std::make_unique<Subscriber>(&connection, host_.turn().monotonic_now_ms());
  const bool added = subscriptions_.add(*session.subscriber, kind, name);
  if (added) note_change(session, kind, name, true);
  note_subscriptions(session);
  return added;
}

PendingDelivery PubSub::announce() {
  PendingDelivery delivery;
  if (changes_.empty()) return delivery;
  auto request = [changes = std::exchange(changes_, {})](RemoteSubscribers& relay) {
    return Published{0, relay.announce(changes)};
  };
  if (host_.index() == 0) return request(*host_.shared().remote_subscribers()).pending;
  ask_relay(0, delivery, std::move(request));
  return delivery;
}

bool PubSub::unsubscribe(Connection& connection, TopicKind kind, std::string_view name) {
  Session& session = connection.session;
  fan_out_.flush(connection);
  const bool removed = session.subscriber && subscriptions_.remove(*session.subscriber, kind, name);
  if (removed) note_change(session, kind, name, false);
  note_subscriptions(session);
  announce();
  return removed;
}

std::vector<std::string> PubSub::unsubscribe_all(Connection& connection, TopicKind kind) {
  Session& session = connection.session;
  if (!session.subscriber) return {};
  fan_out_.flush(connection);
  std::vector<std::string> names = subscriptions_.remove_all(*session.subscriber, kind);
  for (const std::string& name : names) note_change(session, kind, name, false);
  note_subscriptions(session);
  announce();
  return names;
}

void PubSub::unsubscribe_all(Connection& connection) {
  for (size_t kind = 0; kind < kTopicKinds; ++kind) unsubscribe_all(connection, static_cast<TopicKind>(kind));
}

void PubSub::note_change(const Session& session, TopicKind kind, std::string_view name, bool added) {
  if (!hears_other_nodes(session)) return;
  host_.shared().subscriber_census().add(kind, name, added ? 1 : -1);
  if (host_.shared().remote_subscribers() != nullptr) changes_.push_back({kind, std::string(name), added});
}

void PubSub::note_subscriptions(Session& session) {
  const bool listens = session.subscriber && !session.subscriber->idle();
  if (!listens) session.subscriber.reset();
  session.set(kSubscribed, listens);
  const bool any = !subscriptions_.empty();
  if (any == has_subscribers()) return;
  has_subscribers_.store(any, std::memory_order_release);
  host_.shared().count_subscribed_worker(any);
}

void PubSub::disconnect_for_missed(TopicKind kind, std::string_view name, int64_t published_ms) {
  const Topic* const topic = subscriptions_.find(kind, name);
  if (topic == nullptr) return;
  std::vector<Connection*> affected;
  for (const Subscriber* const subscriber : topic->subscribers) {
    if (subscriber->since_ms <= published_ms && hears_other_nodes(subscriber->connection->session))
      affected.push_back(subscriber->connection);
  }
  if (affected.empty()) return;
  log_warning("closing " + std::to_string(affected.size()) + " subscriber(s) that missed messages from another node");
  for (Connection* const connection : affected) connection->close_after_output();
}

void PubSub::disconnect_all_for_overflow() {
  log_warning("closing the subscribers of worker " + std::to_string(host_.index()) + ", which missed messages");
  host_.clients().for_each([](Connection& connection) {
    if (connection.session.has(kSubscribed)) connection.close_after_output();
  });
}

// ---- flow control

bool PubSub::admit_publisher(Connection& connection, size_t message_bytes) {
  if (is_in_publisher_window(unconfirmed_bytes_ + fan_out_.memory_bytes(), host_.settings())) return true;
  // A connection with outstanding replies resumes when it has them.
  if (connection.outstanding() == 0) {
    if (message_bytes <= kSmallMessageBytes) return true;
    waiting_publishers_.push_back(connection.session.id);
  }
  connection.session.set(kStalled);
  return false;
}

void PubSub::release(size_t bytes) {
  unconfirmed_bytes_ -= bytes;
  if (!is_in_publisher_window(unconfirmed_bytes_, host_.settings())) return;
  for (const uint64_t client : std::exchange(waiting_publishers_, {})) {
    Connection* const connection = host_.clients().find(client);
    if (connection == nullptr) continue;
    connection->session.set(kStalled, false);
    host_.clients().resume_later(*connection);
  }
}

// ---- publications

bool PubSub::others_subscribe() const { return host_.shared().subscribed_workers() > (has_subscribers() ? 1u : 0u); }

Published PubSub::publish_here(std::span<const Publication> publications) {
  size_t messages = 0;
  for (const Publication& publication : publications) {
    if (publication.only_node || subscriptions_.empty() || !duplicates_.passes(publication.id)) continue;
    std::optional<EncodedMessage> encoded;
    const auto give = [&](Subscriber& subscriber, const Topic* pattern) {
      Connection& connection = *subscriber.connection;
      if (connection.dead() || !may_receive(connection.session, publication, pattern)) return;
      ++messages;
      if (!encoded || encoded->pattern() != pattern) encoded.emplace(publication, pattern);
      encoded->push_to(connection, fan_out_);
    };
    subscriptions_.for_each_receiver(publication.channel, publication.sharded, give);
  }
  Published published{messages, nullptr};
  if (!fan_out_.has_waiting()) return published;
  PendingDelivery handed_out;
  fan_out_.confirm_later(handed_out);
  await_delivery(handed_out, size_of(publications), published.pending);
  return published;
}

Published PubSub::publish(std::span<const Publication> publications, Reach reach) {
  Published published = publish_here(publications);
  RemoteSubscribers* const relay = reach == Reach::kCluster ? host_.shared().remote_subscribers() : nullptr;
  std::shared_ptr<const Batch> batch;
  const auto copy = [&]() -> const auto& {
    return batch ? batch : batch = std::make_shared<const Batch>(publications);
  };
  for (unsigned i = 0; i < host_.workers() && others_subscribe(); ++i) {
    if (i != host_.index() && host_.shared().host(i).pubsub().has_subscribers())
      send_to_worker(i, copy(), published.pending);
  }
  if (relay != nullptr && host_.index() == 0) {
    const Published remote = relay->send(publications);
    if (!remote.pending) published.receivers += remote.receivers;
    await_delivery(remote.pending, size_of(publications), published.pending);
  } else if (relay != nullptr) {
    ask_relay(size_of(publications), published.pending,
              [kept = copy()](RemoteSubscribers& remote) { return remote.send(kept->publications()); });
  }
  if (published.pending) published.pending->receivers = published.receivers;
  return published;
}

size_t PubSub::count_receivers(std::string_view channel, bool sharded) const {
  return host_.shared().subscriber_census().receivers(channel, sharded);
}

void PubSub::reply_receivers(const Published& published, const ReplyAddress& to) {
  const auto reply = [this, to](size_t receivers) { host_.deliver(to, ':' + std::to_string(receivers) + "\r\n", 0); };
  if (!published.pending) return reply(published.receivers);
  published.pending->done ? reply(published.pending->receivers) : void(published.pending->on_done = reply);
}

void PubSub::send_to_worker(unsigned worker, const std::shared_ptr<const Batch>& batch, PendingDelivery& delivery) {
  Backlog& backlog = backlogs_[worker];
  backlog.overflowed |= backlog.bytes > kMaxWorkerBacklogBytes;
  if (backlog.overflowed) return;
  backlog.bytes += batch->bytes();
  unconfirmed_bytes_ += batch->bytes();
  host_.post(worker, [batch, awaiting = await_confirmation(delivery), self = host_.index()](ClientHost& receiver) {
    const Published published = receiver.pubsub().publish_here(batch->publications());
    const auto confirm = [awaiting, messages = published.receivers, bytes = batch->bytes(),
                          from = receiver.index()](ClientHost& origin) {
      origin.pubsub().end_backlog(from, bytes);
      awaiting->confirm(messages);
    };
    if (!published.pending) return receiver.post(self, confirm);
    published.pending->on_done = [&receiver, self, confirm](size_t) { receiver.post(self, confirm); };
  });
}

void PubSub::end_backlog(unsigned worker, size_t bytes) {
  Backlog& backlog = backlogs_[worker];
  backlog.bytes -= bytes;
  if (std::exchange(backlog.overflowed, false))
    host_.post(worker, [](ClientHost& receiver) { receiver.pubsub().disconnect_all_for_overflow(); });
  release(bytes);
}

PendingDelivery PubSub::publish_events(std::span<const Event> events) {
  if (!host_.settings().cluster && host_.shared().subscribed_workers() == 0) return nullptr;
  EventPublications publications(host_.settings().notify_events, peer_events_);
  for (const Event& event : events) publications.add(event);
  return publications.all().empty() ? nullptr : publish(publications.all(), Reach::kCluster).pending;
}

void PubSub::set_peer_events(unsigned node, uint32_t flags) {
  peer_events_[node] = flags;
  host_.executor().want_events(wanted_event_classes());
}

uint32_t PubSub::wanted_event_classes() const {
  uint32_t classes = wanted_events(host_.settings().notify_events);
  for (const auto& [node, flags] : peer_events_) classes |= wanted_events(flags);
  return classes;
}

}  // namespace capstan
