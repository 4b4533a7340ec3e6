// Publish/subscribe. What a connection listens to is its worker's matter (pubsub.h); PUBLISH reaches the
// subscribers of all workers and nodes, and PUBSUB asks them all.
#include <algorithm>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "cluster/map/replica_placement.h"
#include "server/client/connection.h"
#include "server/client/finishing_transaction.h"
#include "server/commands/data/common/help.h"
#include "server/node/node.h"
#include "server/node/sentinel/redis_sentinels.h"
#include "server/node/sentinel/subscriber_counts.h"
#include "server/node/worker/worker.h"

namespace capstan {
namespace {

constexpr uint32_t kFlags = kPubsub | kNoscript | kLoading | kStale | kWhileSubscribed | kLetsOthersPass;
constexpr uint32_t kPublishFlags = kPubsub | kLoading | kStale | kFast | kMayReplicate | kLetsOthersPass;
constexpr uint32_t kPubsubFlags = kPubsub | kLoading | kStale;

// ---- SUBSCRIBE, UNSUBSCRIBE and those like them

struct Kind {
  TopicKind topics;
  std::string_view subscribed;
  std::string_view unsubscribed;
};
constexpr Kind kChannels{TopicKind::kChannel, "subscribe", "unsubscribe"};
constexpr Kind kPatterns{TopicKind::kPattern, "psubscribe", "punsubscribe"};
constexpr Kind kShardChannels{TopicKind::kShardChannel, "ssubscribe", "sunsubscribe"};

// The confirmations that one command is answered with, one for each name.
class Confirmations {
 public:
  Confirmations(Call& call, const Kind& kind) : call_(call), kind_(kind), writer_(bytes_, call.session->protocol) {}

  // name: nullopt if there was nothing to unsubscribe from. topics: how many of the kind are left.
  void add(std::string_view what, std::optional<std::string_view> name, size_t topics) {
    writer_.push(3);
    writer_.bulk(what);
    if (name) {
      writer_.bulk(*name);
    } else {
      writer_.null();
    }
    writer_.integer(static_cast<int64_t>(topics + others()));
  }

  // To Redis they are messages: CLIENT REPLY OFF and SKIP hold them back as little as any other.
  Outcome send() {
    Session& session = *call_.session;
    if (session.has(kReplyOff) || session.has(kReplySkip)) {
      session.connection.push(bytes_.view());
    } else {
      call_.reply().raw(bytes_.view());
    }
    return Outcome::kDone;
  }

  // Messages that arrive meanwhile wait behind the reply.
  Outcome send_after(const PendingDelivery& announcement) {
    const Session& session = *call_.session;
    if (!announcement || (session.exec_commands > 0 && session.has(kReplyOff))) return send();
    announcement->on_done = [later = LaterReply(session), bytes = std::string(bytes_.view())](size_t) {
      later.send(bytes);
    };
    return Outcome::kLater;
  }

 private:
  // Channels and patterns are counted together.
  size_t others() const {
    const Session& session = *call_.session;
    if (kind_.topics == TopicKind::kChannel) return session.subscriptions(TopicKind::kPattern);
    if (kind_.topics == TopicKind::kPattern) return session.subscriptions(TopicKind::kChannel);
    return 0;
  }

  Call& call_;
  const Kind& kind_;
  resp::OutputBuffer bytes_;
  resp::Writer writer_;
};

Outcome subscribe_to(Call& call, const Kind& kind) {
  Session& session = *call.session;
  Confirmations confirmations(call, kind);
  for (const std::string_view name : call.args.subspan(1)) {
    session.host.pubsub().subscribe(session.connection, kind.topics, name);
    confirmations.add(kind.subscribed, name, session.subscriptions(kind.topics));
  }
  return confirmations.send_after(session.host.pubsub().announce());
}

Outcome unsubscribe_from(Call& call, const Kind& kind) {
  Session& session = *call.session;
  Confirmations confirmations(call, kind);
  for (const std::string_view name : call.args.subspan(1)) {
    session.host.pubsub().unsubscribe(session.connection, kind.topics, name);
    confirmations.add(kind.unsubscribed, name, session.subscriptions(kind.topics));
  }
  if (call.args.size() > 1) return confirmations.send();
  const std::vector<std::string> names = session.host.pubsub().unsubscribe_all(session.connection, kind.topics);
  for (size_t i = 0; i < names.size(); ++i) confirmations.add(kind.unsubscribed, names[i], names.size() - 1 - i);
  if (names.empty()) confirmations.add(kind.unsubscribed, std::nullopt, 0);
  return confirmations.send();
}

Outcome subscribe(Call& call) { return subscribe_to(call, kChannels); }
Outcome psubscribe(Call& call) { return subscribe_to(call, kPatterns); }
Outcome unsubscribe(Call& call) { return unsubscribe_from(call, kChannels); }
Outcome punsubscribe(Call& call) { return unsubscribe_from(call, kPatterns); }
Outcome sunsubscribe(Call& call) { return unsubscribe_from(call, kShardChannels); }

// Within EXEC, Redis refuses this one alone: the others were there before it had thought of that.
Outcome ssubscribe(Call& call) {
  if (call.session->exec_commands > 0) {
    return reply_error(call, "ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client");
  }
  return subscribe_to(call, kShardChannels);
}

// ---- PUBLISH, SPUBLISH

// In the shard part of a transaction. The client's worker has counted the receivers, and replaces this reply.
Outcome publish_with_record(Call& call, bool sharded) {
  call.eval().events().push_back({.event_class = sharded ? EventClass::kShardMessage : EventClass::kMessage,
                                  .key = std::string(call.args[1]),
                                  .message = std::string(call.args[2])});
  call.reply().integer(0);
  return Outcome::kDone;
}

Outcome publish_message(Call& call, bool sharded) {
  if (call.session == nullptr) return publish_with_record(call, sharded);
  Session& session = *call.session;
  const FinishingTransaction* const exec =
      session.exec_commands > 0 ? session.connection.finishing_at(session.reply_address.place) : nullptr;
  if (exec != nullptr && exec->recorded_publications > 0) {
    const size_t position = exec->recorded_receivers.size() - exec->recorded_publications;
    call.reply().integer(static_cast<int64_t>(exec->recorded_receivers[position]));
    return Outcome::kDone;
  }
  if (!sharded && call.args[1] == kSentinelHelloChannel)
    correct_redis_sentinel(worker_of(session), call.args[2], session.tls);
  const Publication publication{.channel = call.args[1], .message = call.args[2], .sharded = sharded};
  const Published published = session.host.pubsub().publish({&publication, 1}, PubSub::Reach::kCluster);
  if (!published.pending) {
    call.reply().integer(static_cast<int64_t>(published.receivers));
    return Outcome::kDone;
  }
  published.pending->on_done = [later = LaterReply(*call.session)](size_t messages) { later.send_count(messages); };
  return Outcome::kLater;
}

Outcome publish(Call& call) { return publish_message(call, false); }
Outcome spublish(Call& call) { return publish_message(call, true); }

// ---- PUBSUB

// Cluster clients ask every node and add up the answers, so only the plain port counts the whole cluster.
template <typename Write>
Outcome reply_from_counts(Call& call, TopicKind kind, bool by_name, Write write) {
  SubscriberQuery query{kind, by_name, {}};
  for (const std::string_view word : call.args.subspan(2)) query.words.emplace(word);
  const auto send = [later = LaterReply(*call.session), write](const SubscriberCounts& counts) {
    later.compose([&](resp::Writer& writer) { write(writer, counts); });
  };
  const auto count = call.session->listener == ListenerKind::kPlain && !call.session->asks_every_node
                         ? count_cluster_subscribers
                         : count_node_subscribers;
  count(worker_of(*call.session), query, send);
  return Outcome::kLater;
}

Outcome reply_channels(Call& call, TopicKind kind) {
  if (call.args.size() > 3) return reply_wrong_subcommand(call, "PUBSUB");
  return reply_from_counts(call, kind, false, [](resp::Writer& writer, const SubscriberCounts& counts) {
    writer.array(counts.by_topic.size());
    for (const auto& [name, count] : counts.by_topic) writer.bulk(name);
  });
}

Outcome reply_subscribers(Call& call, TopicKind kind) {
  const auto names = std::make_shared<const std::vector<std::string>>(call.args.begin() + 2, call.args.end());
  return reply_from_counts(call, kind, true, [names](resp::Writer& writer, const SubscriberCounts& counts) {
    writer.array(2 * names->size());
    for (const std::string& name : *names) {
      const auto found = counts.by_topic.find(name);
      writer.bulk(name);
      writer.integer(found == counts.by_topic.end() ? 0 : static_cast<int64_t>(found->second));
    }
  });
}

Outcome channels(Call& call) { return reply_channels(call, TopicKind::kChannel); }
Outcome shardchannels(Call& call) { return reply_channels(call, TopicKind::kShardChannel); }
Outcome numsub(Call& call) { return reply_subscribers(call, TopicKind::kChannel); }
Outcome shardnumsub(Call& call) { return reply_subscribers(call, TopicKind::kShardChannel); }

Outcome numpat(Call& call) {
  return reply_from_counts(call, TopicKind::kPattern, false, [](resp::Writer& writer, const SubscriberCounts& counts) {
    writer.integer(static_cast<int64_t>(counts.by_topic.size()));
  });
}

Outcome help(Call& call) {
  return reply_help(call, "PUBSUB",
                    {
                        "CHANNELS [<pattern>]",
                        "    The channels that somebody listens to by name; those that match, if a pattern is given.",
                        "NUMPAT",
                        "    How many different patterns there are subscriptions to.",
                        "NUMSUB [<channel> ...]",
                        "    Of each channel its name and how many clients listen to it by name.",
                        "SHARDCHANNELS [<pattern>]",
                        "    As CHANNELS, of shard channels.",
                        "SHARDNUMSUB [<shardchannel> ...]",
                        "    As NUMSUB, of shard channels.",
                    });
}

constexpr CommandDefaults kDefaults = {.group = "pubsub"};

constexpr CommandSpec kSubcommands[] = {
    {.name = "channels",
     .arity = -2,
     .flags = kPubsubFlags,
     .run = channels,
     .since = "2.8.0",
     .complexity = "O(N) for N channels with subscribers",
     .summary = "Replies the channels that somebody listens to",
     .syntax = "[<pattern:pattern>]"},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = help,
     .since = "6.2.0",
     .complexity = "O(1)",
     .summary = "Lists the subcommands"},
    {.name = "numpat",
     .arity = 2,
     .flags = kPubsubFlags,
     .run = numpat,
     .since = "2.8.0",
     .complexity = "O(N) for N patterns",
     .summary = "Replies how many different patterns somebody listens to"},
    {.name = "numsub",
     .arity = -2,
     .flags = kPubsubFlags,
     .run = numsub,
     .since = "2.8.0",
     .complexity = "O(N) for N channels that are asked for",
     .summary = "Replies how many clients listen to each channel",
     .syntax = "[<channel:string> …]"},
    {.name = "shardchannels",
     .arity = -2,
     .flags = kPubsubFlags,
     .run = shardchannels,
     .since = "7.0.0",
     .complexity = "O(N) for N shard channels with subscribers",
     .summary = "Replies the shard channels that somebody listens to",
     .syntax = "[<pattern:pattern>]"},
    {.name = "shardnumsub",
     .arity = -2,
     .flags = kPubsubFlags,
     .run = shardnumsub,
     .since = "7.0.0",
     .complexity = "O(N) for N shard channels that are asked for",
     .summary = "Replies how many clients listen to each shard channel",
     .syntax = "[<shardchannel:string> …]"},
};

constexpr CommandSpec kCommands[] = {
    {.name = "psubscribe",
     .arity = -2,
     .flags = kFlags,
     .traits = kSubscribes | kTakesPatterns | kOnSentinelPort,
     .run = psubscribe,
     .since = "2.0.0",
     .complexity = "O(N) for N patterns",
     .summary = "Listens to all channels that match a pattern",
     .syntax = "<pattern:pattern> …"},
    {.name = "publish",
     .arity = 3,
     .flags = kPublishFlags,
     .run = publish,
     .since = "2.0.0",
     .complexity = "O(N+M) for N clients that get the message and M patterns",
     .summary = "Sends a message to all who listen to a channel",
     .syntax = "<channel:string> <message:string>"},
    {.name = "pubsub",
     .arity = -2,
     .since = "2.8.0",
     .complexity = "that of the subcommand",
     .summary = "Commands about channels and who listens to them",
     .subcommands = kSubcommands},
    {.name = "punsubscribe",
     .arity = -1,
     .flags = kFlags,
     .traits = kUnsubscribes | kTakesPatterns | kOnSentinelPort,
     .run = punsubscribe,
     .since = "2.0.0",
     .complexity = "O(N) for N patterns",
     .summary = "Listens no longer to these patterns, or to any",
     .syntax = "[<pattern:pattern> …]"},
    {.name = "spublish",
     .arity = 3,
     .flags = kPublishFlags,
     .keys = {1, 1, 1},
     .run = spublish,
     .key_use = kNotKey,
     .since = "7.0.0",
     .complexity = "O(N) for N clients that get the message",
     .summary = "Sends a message to all who listen to a shard channel",
     .syntax = "<shardchannel:string> <message:string>"},
    {.name = "ssubscribe",
     .arity = -2,
     .flags = kFlags,
     .traits = kSubscribes,
     .keys = {1, -1, 1},
     .run = ssubscribe,
     .key_use = kNotKey,
     .since = "7.0.0",
     .complexity = "O(N) for N shard channels",
     .summary = "Listens to shard channels",
     .syntax = "<shardchannel:string> …"},
    {.name = "subscribe",
     .arity = -2,
     .flags = kFlags,
     .traits = kSubscribes | kOnSentinelPort,
     .run = subscribe,
     .since = "2.0.0",
     .complexity = "O(N) for N channels",
     .summary = "Listens to channels",
     .syntax = "<channel:string> …"},
    {.name = "sunsubscribe",
     .arity = -1,
     .flags = kFlags,
     .traits = kUnsubscribes,
     .keys = {1, -1, 1},
     .run = sunsubscribe,
     .key_use = kNotKey,
     .since = "7.0.0",
     .complexity = "O(N) for N shard channels",
     .summary = "Listens no longer to these shard channels, or to any",
     .syntax = "[<shardchannel:string> …]"},
    {.name = "unsubscribe",
     .arity = -1,
     .flags = kFlags,
     .traits = kUnsubscribes | kOnSentinelPort,
     .run = unsubscribe,
     .since = "2.0.0",
     .complexity = "O(N) for N channels",
     .summary = "Listens no longer to these channels, or to any",
     .syntax = "[<channel:string> …]"},
};

}  // namespace

CommandFamily pubsub_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
