#include "server/client/tracking/tracking_relay.h"

#include <algorithm>

#include "server/client/client_host.h"
#include "server/client/tracking/client_tracking.h"
#include "server/execution/executor.h"
#include "server/replication/peer_message.h"

namespace capstan {
namespace {

std::string reset_notice() {
  std::string encoded;
  ChangeNotice{ChangeNotice::Kind::kReset, kAllReaders}.encode(encoded);
  return encoded;
}

}  // namespace

void TrackingRelay::poll() {
  if (subscribed_ != (host_.shared().tracking_clients() > 0)) update_subscriptions();
  host_.executor().shards().for_each_awake([this](Shard& shard) {
    if (!shard.notices().active()) return;
    shard.notices().drain([&](ChangeNotices::Subscriber subscriber, std::string notices) {
      if (subscriber == ChangeNotices::kThisNode) return distribute(std::move(notices));
      send(subscriber - 1, shard.id(), {"notices", notices});
    });
  });
}

void TrackingRelay::update_subscriptions() {
  subscribed_ = !subscribed_;
  for (const auto& shard : host_.executor().shards())
    shard->notices().set_subscribed(ChangeNotices::kThisNode, subscribed_);
  for (const unsigned node : nodes_) send_subscriptions(node);
}

void TrackingRelay::shard_opened(Shard& shard) {
  if (!subscribed_) return;
  shard.notices().set_subscribed(ChangeNotices::kThisNode, true);
  for (const unsigned node : nodes_) send(node, shard.id(), {"on"});
}

// To every node, because it may get a replica later.
void TrackingRelay::send_subscriptions(unsigned node) {
  for (const auto& shard : host_.executor().shards()) send(node, shard->id(), {subscribed_ ? "on" : "off"});
}

void TrackingRelay::send(unsigned node, ShardId shard, std::initializer_list<std::string_view> words) {
  if (!peers_.connected(node)) return;
  MessageWriter message(peers_.to_peer(node));
  write_fields(message, kTrackingMessage, "1", shard);
  for (const std::string_view word : words) message.word(word);
}

void TrackingRelay::receive(unsigned node, ShardId shard, std::span<const std::string_view> words) {
  if (words[3] == "notices" && words.size() > 4) return distribute(std::string(words[4]));
  if (words[3] == "on" || words[3] == "off")
    host_.executor().shard(shard)->notices().set_subscribed(node + 1, words[3] == "on");
}

// Notices are lost with a link. On a new link, a read may have left before this worker has subscribed again.
void TrackingRelay::link_changed(unsigned node) {
  if (!std::ranges::contains(nodes_, node)) nodes_.push_back(node);
  for (const auto& shard : host_.executor().shards()) shard->notices().set_subscribed(node + 1, false);
  if (!subscribed_ || host_.executor().shards().empty()) return;
  send_subscriptions(node);
  distribute(reset_notice());
}

void TrackingRelay::invalidate_all_caches() {
  for (const auto& shard : host_.executor().shards()) {
    if (!shard->notices().active()) continue;
    for (const unsigned node : nodes_) send(node, shard->id(), {"notices", reset_notice()});
    return distribute(reset_notice());
  }
}

void TrackingRelay::distribute(std::string notices) {
  const auto shared = std::make_shared<const std::string>(std::move(notices));
  host_.tracking().receive(*shared);
  for (unsigned i = 0; i < host_.workers(); ++i) {
    if (i != host_.index() && host_.shared().host(i).tracking().has_clients())
      host_.post(i, [shared](ClientHost& worker) { worker.tracking().receive(*shared); });
  }
}

}  // namespace capstan
