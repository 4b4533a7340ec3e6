#include "server/client/pubsub.h"

#include <array>
#include <memory>
#include <optional>

#include "server/client/client_host.h"

namespace capstan {
namespace {

// The message that a publication is to those who listen by name, or by one pattern: written once for each protocol that
// one of them speaks.
class EncodedMessage {
 public:
  EncodedMessage(const Publication& publication, const Topic* pattern) : publication_(publication), pattern_(pattern) {}

  const Topic* pattern() const { return pattern_; }
  std::string_view in(resp::Protocol protocol) {
    resp::OutputBuffer& bytes = forms_[protocol == resp::Protocol::kResp3];
    if (bytes.empty()) write(resp::Writer(bytes, protocol));
    return bytes.view();
  }

 private:
  void write(resp::Writer writer) const {
    writer.push(pattern_ != nullptr ? 4 : 3);
    writer.bulk(pattern_ != nullptr ? "pmessage" : publication_.sharded ? "smessage" : "message");
    if (pattern_ != nullptr) writer.bulk(pattern_->name);
    writer.bulk(publication_.channel);
    writer.bulk(publication_.message);
  }

  const Publication& publication_;
  const Topic* pattern_;
  std::array<resp::OutputBuffer, 2> forms_;
};

// On its way to other workers, who only read it.
struct OwnedPublication {
  std::string channel;
  std::string message;
  bool sharded;
  bool sentinel_event;
  bool for_tls;
  explicit OwnedPublication(const Publication& publication)
      : channel(publication.channel),
        message(publication.message),
        sharded(publication.sharded),
        sentinel_event(publication.sentinel_event),
        for_tls(publication.for_tls) {}
  Publication view() const { return {channel, message, sharded, std::nullopt, sentinel_event, for_tls}; }
};

// Touched on the publisher's worker alone.
struct Tally {
  unsigned left = 0;  // workers that have not answered
  size_t messages = 0;
  absl::AnyInvocable<void(size_t)> done;
  void add(size_t more) {
    messages += more;
    if (--left == 0) done(messages);
  }
};

bool may_receive(const Session& session, const Publication& publication, const Topic* pattern) {
  if (publication.sentinel_event && publication.for_tls != session.tls) return false;
  if (session.listener == ListenerKind::kSentinel) return publication.sentinel_event;
  // An application that subscribes to all its channels does not expect these.
  if (publication.sentinel_event) return pattern == nullptr || pattern->name != "*";
  return session.listener == ListenerKind::kPlain || session.host.redirector().covers(publication);
}

}  // namespace

// ---- subscriptions

bool PubSub::subscribe(Connection& connection, TopicKind kind, std::string_view name) {
  Session& session = connection.session;
  if (!session.subscriber) session.subscriber = std::make_unique<Subscriber>(&connection);
  const bool added = subscriptions_.add(*session.subscriber, kind, name);
  note_subscriptions(session);
  return added;
}

bool PubSub::unsubscribe(Connection& connection, TopicKind kind, std::string_view name) {
  Session& session = connection.session;
  const bool removed = session.subscriber && subscriptions_.remove(*session.subscriber, kind, name);
  note_subscriptions(session);
  return removed;
}

std::vector<std::string> PubSub::unsubscribe_all(Connection& connection, TopicKind kind) {
  Session& session = connection.session;
  if (!session.subscriber) return {};
  std::vector<std::string> names = subscriptions_.remove_all(*session.subscriber, kind);
  note_subscriptions(session);
  return names;
}

void PubSub::unsubscribe_all(Connection& connection) {
  Session& session = connection.session;
  if (!session.subscriber) return;
  subscriptions_.remove_all(*session.subscriber);
  note_subscriptions(session);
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

// ---- publications

bool PubSub::others_subscribe() const { return host_.shared().subscribed_workers() > (has_subscribers() ? 1u : 0u); }

size_t PubSub::publish_here(const Publication& publication) {
  size_t messages = 0;
  std::optional<EncodedMessage> encoded;
  const auto give = [&](Subscriber& subscriber, const Topic* pattern) {
    Connection& connection = *subscriber.connection;
    if (connection.dead() || !may_receive(connection.session, publication, pattern)) return;
    if (!encoded || encoded->pattern() != pattern) encoded.emplace(publication, pattern);
    connection.push(encoded->in(connection.session.protocol));
    ++messages;
  };
  subscriptions_.for_each_receiver(publication.channel, publication.sharded, give);
  return messages;
}

void PubSub::publish(const Publication& publication, absl::AnyInvocable<void(size_t)> done) {
  auto tally = std::make_shared<Tally>();
  tally->done = std::move(done);
  tally->messages = publish_here(publication);
  const auto owned = std::make_shared<const OwnedPublication>(publication);
  for (unsigned i = 0; i < host_.workers(); ++i) {
    if (i == host_.index() || !host_.shared().host(i).pubsub().has_subscribers()) continue;
    ++tally->left;
    host_.post(i, [owned, tally, self = host_.index()](ClientHost& worker) {
      const size_t messages = worker.pubsub().publish_here(owned->view());
      worker.post(self, [tally, messages](ClientHost&) { tally->add(messages); });
    });
  }
  if (tally->left > 0) return;
  ++tally->left;
  host_.post(host_.index(), [tally](ClientHost&) { tally->add(0); });
}

void PubSub::publish_events(std::span<const Event> events) {
  if (!host_.settings().cluster && host_.shared().subscribed_workers() == 0) return;
  for (const Event& event : events) {
    if (const bool sharded = event.event_class == EventClass::kShardMessage;
        sharded || event.event_class == EventClass::kMessage) {
      publish_elsewhere({event.key, event.message, sharded});
      deliver_publication(event.key, event.message, sharded);
      continue;
    }
    publish_event(event, kKeyspaceChannels);
    publish_event(event, kKeyeventChannels);
  }
}

void PubSub::publish_event(const Event& event, uint32_t channel_flag) {
  const uint32_t needed = channel_flag | static_cast<uint32_t>(event.event_class);
  const bool everywhere = (host_.settings().notify_events & needed) == needed;
  if (!everywhere && peer_events_.empty()) return;
  const bool by_key = channel_flag == kKeyspaceChannels;
  const std::string_view key = event.key;
  std::string channel = (by_key ? "__keyspace@" : "__keyevent@") + std::to_string(event.database) + "__:";
  channel.append(by_key ? key : event.name);
  const std::string_view message = by_key ? event.name : key;
  if (everywhere) {
    publish_elsewhere({channel, message});
    return deliver_publication(channel, message, false);
  }
  for (const auto& [node, flags] : peer_events_) {
    if ((flags & needed) == needed) publish_elsewhere({channel, message, false, node});
  }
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

void PubSub::deliver_publication(std::string_view channel, std::string_view message, bool sharded) {
  const Publication publication{channel, message, sharded};
  publish_here(publication);
  if (!others_subscribe()) return;
  const auto owned = std::make_shared<const OwnedPublication>(publication);
  for (unsigned i = 0; i < host_.workers(); ++i) {
    if (i == host_.index() || !host_.shared().host(i).pubsub().has_subscribers()) continue;
    host_.post(i, [owned](ClientHost& worker) { worker.pubsub().publish_here(owned->view()); });
  }
}

}  // namespace capstan
