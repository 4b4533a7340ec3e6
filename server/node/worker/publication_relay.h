// Publish/subscribe between nodes. Each node tells the others its topics, and is sent only the publications that match.
// A sender that could not deliver a publication reports the topic, and the receiver disconnects its subscribers.
//
//   publish 1 <sharded: 0 or 1> <channel> <message> [<stream> <position>]     a MessageId
//   pubsub 1 begin                                      first on a link: an `add` for each topic follows,
//   pubsub 1 end                                        and then this; until then the node is sent everything
//   pubsub 1 add <kind> <name> [<subscribers>]          again whenever their number changes; the default is 1
//   pubsub 1 remove <kind> <name>
//   pubsub 1 confirm <position>                         answered when all before it has reached the connections:
//   pubsub 1 confirmed <position> [<receivers>]         see receiver_counts.h
//   pubsub 1 missed <kind> <name> <age in ms>           of the last publication that was not delivered
//   pubsub 1 via <from> <to> add|remove|missed …        through the other nodes, while the own link is down
//
// Release 0.8 omits and ignores the numbers of subscribers and receivers. Belongs to worker 0.
#pragma once

#include <absl/container/btree_map.h>

#include <array>
#include <deque>
#include <initializer_list>

#include "base/result.h"
#include "server/client/pubsub/pubsub.h"
#include "server/execution/executor_host.h"
#include "server/node/worker/confirmation_window.h"
#include "server/node/worker/peer_states.h"
#include "server/node/worker/peer_topics.h"
#include "server/node/worker/receiver_counts.h"

namespace capstan {

class WordReader;

inline constexpr std::string_view kPublishMessage = "publish";
inline constexpr std::string_view kPubSubMessage = "pubsub";

class PublicationRelay final : public RemoteSubscribers {
 public:
  // The references outlive the relay.
  PublicationRelay(ClientHost& host, const PeerStates& states, PeerTransport& transport)
      : host_(host), states_(states), transport_(transport) {}

  Published send(std::span<const Publication> publications) override;
  PendingDelivery announce(std::span<const TopicChange> changes) override;

  // A message of either name.
  Result<> receive(unsigned node, std::span<const std::string_view> words);
  // After the node's state in PeerStates has changed, and before the next message from it.
  void link_changed(unsigned node);
  // Before the messages of a loop iteration leave.
  void flush();
  // Ten times a second.
  void tick();

 private:
  using Words = std::initializer_list<std::string_view>;
  struct Peer {
    uint64_t link = 0;      // counts the changes of the link
    bool confirms = false;  // it is connected, and has been sent this node's topics
    PeerTopics topics;
    ConfirmationWindow window;
    AwaitedCounts awaited_counts;
    UnreportedCounts unreported_counts;
    uint64_t requested = 0;  // the last position that it was asked to confirm
    int64_t skipped_ms = 0;  // of the last publication that it did not get, for any reason
  };
  struct OwnTopic {
    size_t subscribers = 0;
    int64_t since_ms = 0;
    PendingDelivery announcement;

    bool answered() const { return !announcement || announcement->done; }
  };
  static constexpr size_t kChannelBuckets = 4096;

  size_t nodes() const { return states_.names().size(); }
  Peer& peer(unsigned node);
  int64_t now_ms();
  int64_t& last_published_ms(std::string_view channel);

  void send_to(unsigned node, std::span<const Publication> publications, Published& sent);
  void write(unsigned node, Words words);
  void write_counted(unsigned node, Words words);
  void write_via(unsigned node, std::string_view from, std::string_view to, std::span<const std::string_view> words);
  void write_via_others(unsigned node, Words words);
  void request_confirmation(unsigned node);
  void send_topics(unsigned node);
  void announce_topic(std::string_view verb, TopicKind kind, std::string_view name);
  void announce_subscribers(const TopicChange& change, size_t subscribers);
  void report_missed(unsigned node);

  bool take_message(unsigned node, WordReader& in);
  bool take_via(WordReader& in);
  bool take_about_topic(unsigned node, std::string_view verb, WordReader& in);
  void take_topic(unsigned node, TopicKind kind, std::string_view name);
  void take_subscribers(unsigned node, TopicKind kind, std::string_view name, uint32_t subscribers);
  void forget_subscribers(unsigned node);
  void take_confirmation(unsigned node, uint64_t position, std::string_view report);
  void take_missed(TopicKind kind, std::string_view name, int64_t age_ms);
  void confirm_after_delivery(unsigned node, uint64_t position);

  ClientHost& host_;
  const PeerStates& states_;
  PeerTransport& transport_;
  bool may_have_work_ = true;  // a Peer was used since the last flush()
  std::deque<Peer> peers_;     // by node
  // Sorted, so that a simulated run sends the same list each time.
  std::array<absl::btree_map<std::string, OwnTopic>, kTopicKinds> own_topics_;
  std::vector<int64_t> published_ms_;  // by a hash of the channel
};

}  // namespace capstan
