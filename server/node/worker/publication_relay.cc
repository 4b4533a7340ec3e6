#include "server/node/worker/publication_relay.h"

#include <algorithm>
#include <functional>
#include <string>

#include "cluster/map/replica_placement.h"
#include "server/client/client_host.h"
#include "server/replication/peer_message.h"

namespace capstan {
namespace {

// A slow link must show progress within a large batch too.
constexpr uint64_t kBytesPerConfirmation = 256 << 10;

std::string_view kind_word(TopicKind kind) { return std::string_view("012").substr(static_cast<size_t>(kind), 1); }

// These return the size of the message.
size_t write_publication(resp::OutputBuffer& out, const Publication& publication) {
  const size_t before = out.size();
  {
    MessageWriter message(out);
    write_fields(message, kPublishMessage, "1", publication.sharded ? 1 : 0, publication.channel, publication.message);
    if (publication.id.stream != 0) write_fields(message, publication.id.stream, publication.id.position);
  }
  return out.size() - before;
}

size_t write_pubsub_message(resp::OutputBuffer& out, std::initializer_list<std::string_view> envelope,
                            std::span<const std::string_view> words) {
  const size_t before = out.size();
  {
    MessageWriter message(out);
    write_fields(message, kPubSubMessage, "1");
    for (const std::string_view word : envelope) message.word(word);
    for (const std::string_view word : words) message.word(word);
  }
  return out.size() - before;
}

}  // namespace

PublicationRelay::Peer& PublicationRelay::peer(unsigned node) {
  may_have_work_ = true;
  if (node >= peers_.size()) peers_.resize(node + 1);
  return peers_[node];
}

int64_t PublicationRelay::now_ms() { return host_.turn().monotonic_now_ms(); }

int64_t& PublicationRelay::last_published_ms(std::string_view channel) {
  published_ms_.resize(kChannelBuckets);
  return published_ms_[std::hash<std::string_view>()(channel) % kChannelBuckets];
}

// ---- writing

void PublicationRelay::write(unsigned node, Words words) { write_pubsub_message(transport_.to_peer(node), {}, words); }

void PublicationRelay::write_counted(unsigned node, Words words) {
  peer(node).window.add_sent(write_pubsub_message(transport_.to_peer(node), {}, words));
}

void PublicationRelay::write_via(unsigned node, std::string_view from, std::string_view to,
                                 std::span<const std::string_view> words) {
  Peer& next = peer(node);
  if (next.confirms && next.window.has_room())
    next.window.add_sent(write_pubsub_message(transport_.to_peer(node), {"via", from, to}, words));
}

void PublicationRelay::write_via_others(unsigned node, Words words) {
  const cluster::Nodes& members = *host_.settings().cluster;
  const std::string& name = states_.names()[node];
  if (name == members.me || members.find(name) == nullptr) return;
  for (unsigned other = 0; other < nodes(); ++other) {
    if (other != node) write_via(other, members.me, name, words);
  }
}

void PublicationRelay::request_confirmation(unsigned node) {
  Peer& to = peer(node);
  if (to.requested == to.window.sent()) return;
  to.requested = to.window.sent();
  write(node, {"confirm", std::to_string(to.requested)});
}

// ---- publications

Published PublicationRelay::send(std::span<const Publication> publications) {
  for (const Publication& publication : publications) last_published_ms(publication.channel) = now_ms();
  Published sent;
  for (unsigned node = 0; node < nodes(); ++node) send_to(node, publications, sent);
  if (sent.pending) sent.pending->receivers = sent.receivers;
  return sent;
}

void PublicationRelay::send_to(unsigned node, std::span<const Publication> publications, Published& sent) {
  Peer& to = peer(node);
  const bool reachable = to.confirms && to.window.has_room();
  if (reachable) report_missed(node);
  const uint64_t before = to.window.sent();
  size_t subscribers = 0;
  for (const Publication& publication : publications) {
    if (publication.only_node.value_or(node) != node) continue;
    if (!reachable || (to.topics.complete() && !to.topics.covers(publication))) {
      if (!reachable) to.topics.note_missed(publication, now_ms());
      to.skipped_ms = now_ms();
      continue;
    }
    to.window.add_sent(write_publication(transport_.to_peer(node), publication));
    to.awaited_counts.note_sent();
    subscribers += to.topics.note_sent(publication, to.window.sent(), now_ms());
    if (to.window.sent() - to.requested >= kBytesPerConfirmation) request_confirmation(node);
  }
  if (to.window.sent() == before) return;
  to.window.await_publication(sent.pending);
  sent.receivers += subscribers;
  // Several publications are a record's events, whose count is no reply.
  if (sent.pending && publications.size() == 1) to.awaited_counts.await(sent.pending, subscribers, to.window.sent());
}

// Precedes later publications, so that a subscriber gets no message after the gap.
void PublicationRelay::report_missed(unsigned node) {
  Peer& to = peer(node);
  const uint64_t before = to.window.sent();
  bool any = false;
  // All reports share one position, so that none counts as confirmed before the last.
  to.topics.take_missed(before + 1, [&](TopicKind kind, std::string_view name, int64_t published_ms) {
    write(node, {"missed", kind_word(kind), name, std::to_string(now_ms() - published_ms)});
    any = true;
  });
  if (any) to.window.add_sent(1);
}

// ---- this node's topics

PendingDelivery PublicationRelay::announce(std::span<const TopicChange> changes) {
  bool waits = false;
  for (const TopicChange& change : changes) {
    auto& topics = own_topics_[static_cast<size_t>(change.kind)];
    OwnTopic& topic = topics[change.name];
    if (!change.added) {
      if (--topic.subscribers > 0) {
        announce_subscribers(change, topic.subscribers);
        continue;
      }
      topics.erase(change.name);
      announce_topic("remove", change.kind, change.name);
    } else if (++topic.subscribers == 1) {
      topic.since_ms = now_ms();
      announce_topic("add", change.kind, change.name);
      waits = true;
    } else {
      announce_subscribers(change, topic.subscribers);
      waits |= !topic.answered();
    }
  }
  PendingDelivery delivery;
  for (unsigned node = 0; waits && node < nodes(); ++node) peer(node).window.await_subscription(delivery);
  for (const TopicChange& change : changes) {
    auto& topics = own_topics_[static_cast<size_t>(change.kind)];
    const auto topic = topics.find(change.name);
    if (change.added && topic != topics.end() && topic->second.subscribers == 1) topic->second.announcement = delivery;
  }
  return delivery;
}

// A node without a link needs the topics only to report what they miss.
void PublicationRelay::announce_topic(std::string_view verb, TopicKind kind, std::string_view name) {
  for (unsigned node = 0; node < nodes(); ++node) {
    if (peer(node).confirms) {
      write_counted(node, {verb, kind_word(kind), name});
    } else {
      write_via_others(node, {verb, kind_word(kind), name});
    }
  }
}

// Messages reach a known topic anyway, so no command waits for this.
void PublicationRelay::announce_subscribers(const TopicChange& change, size_t subscribers) {
  for (unsigned node = 0; node < nodes(); ++node) {
    if (peer(node).confirms) write(node, {"add", kind_word(change.kind), change.name, std::to_string(subscribers)});
  }
}

void PublicationRelay::send_topics(unsigned node) {
  peer(node).confirms = true;
  write_counted(node, {"begin"});
  for (size_t kind = 0; kind < kTopicKinds; ++kind) {
    for (const auto& [name, topic] : own_topics_[kind])
      write_counted(node, {"add", kind_word(static_cast<TopicKind>(kind)), name, std::to_string(topic.subscribers)});
  }
  write_counted(node, {"end"});
}

// ---- links and time

void PublicationRelay::link_changed(unsigned node) {
  Peer& changed = peer(node);
  ++changed.link;
  forget_subscribers(node);
  changed.awaited_counts.link_lost();
  changed.unreported_counts = {};
  if (states_.connected(node)) return send_topics(node);
  changed.confirms = false;
  changed.topics.link_lost(changed.window.confirmed());
  if (changed.window.confirmed() < changed.window.sent()) changed.skipped_ms = now_ms();
  changed.requested = changed.window.sent();
  changed.window.confirm(changed.window.sent());
}

void PublicationRelay::flush() {
  if (!may_have_work_) return;
  for (unsigned node = 0; node < nodes(); ++node) {
    if (!peer(node).confirms) continue;
    if (peer(node).window.has_room()) report_missed(node);
    request_confirmation(node);
  }
  may_have_work_ = false;
}

void PublicationRelay::tick() {
  may_have_work_ = true;
  for (unsigned node = 0; node < nodes(); ++node) {
    Peer& each = peer(node);
    each.window.tick();
    if (each.confirms && each.window.has_room()) continue;
    if (!each.confirms && host_.settings().cluster->find(states_.names()[node]) == nullptr) {
      forget_subscribers(node);
      each.topics = {};
    }
    each.topics.visit_newly_missed([&](TopicKind kind, std::string_view name, int64_t published_ms) {
      write_via_others(node, {"missed", kind_word(kind), name, std::to_string(now_ms() - published_ms)});
    });
  }
}

// ---- receiving

Result<> PublicationRelay::receive(unsigned node, std::span<const std::string_view> words) {
  if (words[0] == kPubSubMessage) {
    WordReader in(words.subspan(2));
    if (take_message(node, in)) return {};
    return Error{ErrorCode::kInvalid, "a malformed publish/subscribe message"};
  }
  if (words.size() < 5 || (words[2] != "0" && words[2] != "1"))
    return Error{ErrorCode::kInvalid, "a malformed publication"};
  Publication publication{words[3], words[4], words[2] == "1"};
  if (WordReader id(words.subspan(5)); id.more()) {
    const MessageId given{id.number<uint64_t>(), id.number<uint64_t>()};
    if (id.ok()) publication.id = given;
  }
  Published published = host_.pubsub().publish({&publication, 1}, PubSub::Reach::kNode);
  peer(node).unreported_counts.add(std::move(published));
  return {};
}

bool PublicationRelay::take_message(unsigned node, WordReader& in) {
  const std::string_view verb = in.next();
  if (verb == "via") return take_via(in);
  if (verb == "begin") {
    peer(node).topics.begin_list();
  } else if (verb == "end") {
    peer(node).topics.end_list();
  } else if (verb == "confirm" || verb == "confirmed") {
    const auto position = in.number<uint64_t>();
    const std::string_view report = in.more() ? in.next() : "";
    if (in.ok()) verb == "confirm" ? confirm_after_delivery(node, position) : take_confirmation(node, position, report);
  } else {
    return take_about_topic(node, verb, in);
  }
  return in.ok();
}

bool PublicationRelay::take_via(WordReader& in) {
  const std::string_view from = in.next();
  const std::string_view to = in.next();
  if (!in.ok()) return false;
  if (to == host_.settings().cluster->me) {
    const std::optional<unsigned> origin = states_.find(from);
    const std::string_view verb = in.next();
    // On a link of its own, the origin has listed its topics later.
    return !origin || (verb != "missed" && states_.connected(*origin)) || take_about_topic(*origin, verb, in);
  }
  if (const std::optional<unsigned> target = states_.find(to)) write_via(*target, from, to, in.rest());
  return true;
}

bool PublicationRelay::take_about_topic(unsigned node, std::string_view verb, WordReader& in) {
  if (verb != "add" && verb != "remove" && verb != "missed") return in.ok();  // from a newer release
  const auto number = in.number<size_t>();
  const std::string_view name = in.next();
  const int64_t age_ms = verb == "missed" ? in.number<int64_t>() : 0;
  const uint32_t subscribers = verb != "add" ? 0 : in.more() ? in.number<uint32_t>() : 1;
  if (!in.ok() || number >= kTopicKinds || age_ms < 0) return false;
  const auto kind = static_cast<TopicKind>(number);
  if (verb == "add") take_topic(node, kind, name);
  if (verb != "missed" && states_.connected(node)) take_subscribers(node, kind, name, subscribers);
  if (verb == "remove") peer(node).topics.remove(kind, name);
  if (verb == "missed") take_missed(kind, name, age_ms);
  return true;
}

// The node may have answered the subscription without waiting for this one. So it is told of the last publication that
// it did not get and that may have matched, and compares the times.
void PublicationRelay::take_topic(unsigned node, TopicKind kind, std::string_view name) {
  Peer& from = peer(node);
  if (!from.topics.add(kind, name)) return;
  const int64_t published_ms =
      kind == TopicKind::kPattern ? from.skipped_ms : std::min(from.skipped_ms, last_published_ms(name));
  if (published_ms != 0) from.topics.note_missed(kind, name, published_ms);
}

void PublicationRelay::take_subscribers(unsigned node, TopicKind kind, std::string_view name, uint32_t subscribers) {
  host_.shared().subscriber_census().add(kind, name, peer(node).topics.set_subscribers(kind, name, subscribers));
}

// Without a link, they get no messages.
void PublicationRelay::forget_subscribers(unsigned node) {
  peer(node).topics.clear_subscribers([this](TopicKind kind, std::string_view name, int64_t change) {
    host_.shared().subscriber_census().add(kind, name, change);
  });
}

// The counts come first, because the confirmation ends their deliveries.
void PublicationRelay::take_confirmation(unsigned node, uint64_t position, std::string_view report) {
  peer(node).awaited_counts.take_report(position, report);
  peer(node).window.confirm(position);
}

void PublicationRelay::take_missed(TopicKind kind, std::string_view name, int64_t age_ms) {
  const auto& topics = own_topics_[static_cast<size_t>(kind)];
  const auto topic = topics.find(table_key(name));
  const int64_t published_ms = now_ms() - age_ms;
  if (topic == topics.end() || !topic->second.answered() || topic->second.since_ms > published_ms) return;
  host_.pubsub().disconnect_for_missed(kind, name, published_ms);
  for (unsigned i = 1; i < host_.workers(); ++i) {
    host_.post(i, [kind, kept = std::string(name), published_ms](ClientHost& worker) {
      worker.pubsub().disconnect_for_missed(kind, kept, published_ms);
    });
  }
}

// Reports about new topics go first: the node ignores them only while the subscription is unanswered.
void PublicationRelay::confirm_after_delivery(unsigned node, uint64_t position) {
  const auto answer = [this, node, position, link = peer(node).link](size_t) {
    if (peer(node).link != link) return;
    if (peer(node).confirms) report_missed(node);
    write(node, {"confirmed", std::to_string(position), peer(node).unreported_counts.take_report()});
  };
  const PendingDelivery on_workers = host_.pubsub().publish({}, PubSub::Reach::kNode).pending;
  if (!on_workers) return answer(0);
  on_workers->on_done = answer;
}

}  // namespace capstan
