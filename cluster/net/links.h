// All connections of this node to the other nodes of the cluster: one per pair, made by the node with the lower name,
// made again whenever it breaks. Carries messages, RESP arrays of any words, in order (but for urgent ones, link.h) and
// each at most once; what was on its way when a connection broke is lost, and both sides are told. If two nodes
// cannot reach each other, a third one carries their connection (relay.h) until the direct one works again.
//
// Thread: the one that turns the event base; callbacks come from its loop and from flush(), reset() and the like. From
// a callback everything but flush() and the destructor may be called.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <event2/event.h>

#include <cstdint>
#include <functional>
#include <list>
#include <memory>
#include <optional>
#include <shared_mutex>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/random.h"
#include "base/result.h"
#include "cluster/map/nodes.h"
#include "cluster/net/address.h"
#include "cluster/net/link.h"
#include "cluster/net/listener.h"
#include "cluster/net/peer_links.h"
#include "cluster/net/relay.h"
#include "cluster/net/secret_rotation.h"
#include "cluster/net/tls_context.h"
#include "resp/output_buffer.h"

namespace capstan::cluster {

struct LinksOptions {
  LinkLimits link;
  // nullptr: plain connections. One that is of the other kind than the peer's is refused.
  std::shared_ptr<const TlsContext> tls;
  ListenOptions listen;
  // Connections that were accepted and have not proved who they are. One more costs the oldest of them its place: who
  // holds them cannot keep a node out, which needs only a moment.
  size_t max_unproven = 64;
  // Between attempts to connect; doubled from one to the next, with jitter, until a link has lived for the longer one.
  int64_t reconnect_min_ms = 20;
  int64_t reconnect_max_ms = 250;
  // Whether peers should be told that this node is in a long computation. The keepalive thread calls it. May be empty.
  std::function<bool()> computing;
};

class GuestCall;
class KeepaliveThread;

class Links final : public PeerLinks, private Link::Owner {
 public:
  // The seed is for jitter alone. Precondition: nodes.me is in the list.
  Links(Nodes nodes, LinksOptions options, Callbacks callbacks, uint64_t seed);
  ~Links() override;
  Links(const Links&) = delete;
  Links& operator=(const Links&) = delete;

  Result<> start(event_base* base) override;
  void add_peer(const Node& node) override;
  void remove_peer(std::string_view name) override;
  void set_announced(std::string_view name, std::optional<Endpoint> endpoint) override;
  void set_tls(std::shared_ptr<const TlsContext> tls) override { options_.tls = std::move(tls); }
  Result<> set_secrets(const Nodes& configured) override;
  std::vector<std::string> awaited_for_secret() const override;
  void set_relaying(bool enabled) override { relaying_ = enabled; }
  std::string_view relay_of(std::string_view node) const override;
  std::string_view refusal_of(std::string_view node) const override;
  const Nodes& nodes() const override { return nodes_; }
  void call(const std::string& host, uint16_t cluster_port, std::vector<std::string> request,
            std::function<void(const GuestReply&)> done) override;
  bool connected(std::string_view node) const override;
  resp::OutputBuffer* begin(std::string_view node, Link::Lane lane = Link::Lane::kOrdered) override;
  void append(std::string_view node, Lanes& messages) override;
  void flush() override;
  void share(std::string_view node) override;
  bool send_now(std::string_view node, Lanes& messages) override;
  int64_t round_trip_us(std::string_view node) const override;
  bool is_lossy(std::string_view node) const override;
  void reset(std::string_view node, const std::string& why) override;
  uint64_t own_process() const override { return process_; }
  // Bytes that wait to be sent; 0 if not connected. Who has much to send holds back while it is high.
  size_t backlog(std::string_view node) const override;
  size_t memory_bytes() const override;
  SharedBytes take_large_message() override { return std::exchange(large_message, {}); }

 private:
  friend struct LinksProbe;

  // A series of failed handshakes.
  struct Refusals {
    std::string reason;
    int64_t first_ms = 0;
    int64_t last_ms = 0;

    void add(const Error& why);
    bool is_recent() const;
  };
  struct Peer {
    Links* links = nullptr;
    std::string name;
    Endpoint listed;
    std::optional<Endpoint> announced;
    bool removed = false;        // flush() erases it
    std::unique_ptr<Link> link;  // proven
    int64_t up_since_ms = 0;
    std::string relay;  // of `link`; empty: it is direct
    Refusals refusals;
    PacketLoss loss;
    // Of a node that this one connects to:
    std::unique_ptr<Link> dialing;
    std::unique_ptr<Lookup> lookup;
    std::unique_ptr<event, decltype(&event_free)> retry{nullptr, &event_free};
    int64_t retry_ms = 0;
    uint64_t attempts = 0;
    std::string reported;
    struct Detour {
      std::string relay;
      std::string ticket;
      Endpoint endpoint;
    };
    std::optional<Detour> detour;  // the current attempt goes through a relay

    bool is_heard() const { return link != nullptr && !link->frozen(); }
    // Of the current attempt.
    const Endpoint& endpoint() const {
      return detour ? detour->endpoint : announced && attempts % 2 == 0 ? *announced : listed;
    }
  };
  struct PendingCall {
    std::unique_ptr<GuestCall> call;
    std::function<void(const GuestReply&)> done;
  };

  std::span<char> receive_room() override { return receive_buffer_; }
  void on_proven(Link& link) override;
  void on_message(Link& link, std::span<const std::string_view> words) override;
  void on_broken(Link& link, const Error& why) override;
  void on_frozen(Link& link) override;
  void on_computing(Link& link) override { notify(callbacks_.computing, link.peer()); }
  void on_arriving(Link&, const ArrivingMessage& message) override { notify(callbacks_.arriving, message); }
  void on_secrets(Link& link) override;
  void on_sample(Link& link, const TcpSample& tcp) override;

  static void on_retry(evutil_socket_t, short, void* peer);
  void create_peer(const Node& node);
  void advance_calls();
  void answer_guest(Link& link, std::span<const std::string_view> request);
  void admit(int descriptor, const SocketAddress& from);
  void start_dialing(Peer& peer);
  void dial(Peer& peer);
  void dial_at(Peer& peer, const SocketAddress& address);
  void retry_in(Peer& peer, int64_t ms);
  void retry_later(Peer& peer, const Error& why);
  bool has_stable_direct_link(const Peer* peer) const;
  void ask_for_relay(const Peer& target);
  void take_relay_message(Peer& from, std::span<const std::string_view> words);
  void dial_through(const Peer& relay, Peer& target, std::string_view ticket);
  Handshake new_handshake(Handshake::Role role, const std::string& expected) const;
  void announce_secrets();
  void retire_secrets_if_unused();
  void bury(std::unique_ptr<Link>& link);
  void bury_dead_strangers();
  void report_trouble(Peer& peer, const std::string& what);
  void report_stranger(const std::string& what);
  Peer* find(std::string_view node) const;
  Link::Owner& owner() { return *this; }
  template <typename Callback, typename... Arguments>
  void notify(const Callback& callback, const Arguments&... arguments) {
    if (!callback) return;
    ++calls_;
    callback(arguments...);
    --calls_;
  }

  Nodes nodes_;
  SecretRotation secrets_{nodes_};
  bool review_secrets_ = false;  // the peers or their secrets have changed since the last flush()
  LinksOptions options_;
  const Callbacks callbacks_;
  Random random_;
  const uint64_t process_;
  event_base* base_ = nullptr;
  std::optional<Listener> listener_;
  std::optional<Relay> relay_;
  bool relaying_ = false;
  std::vector<char> receive_buffer_;

  // Lists, because callbacks may add to them during an iteration.
  std::list<Peer> peers_;
  std::list<PendingCall> guest_calls_;
  absl::flat_hash_map<std::string_view, Peer*> by_name_;
  std::vector<std::unique_ptr<Link>> strangers_;  // accepted, and unproven or guests; the oldest first
  std::vector<std::unique_ptr<Link>> dead_;       // freed where nobody is in a call of theirs
  bool broken_ = false;                           // a link, since it was last looked at
  int calls_ = 0;                                 // of callbacks that have not returned

  std::shared_mutex shared_mutex_;  // held while another thread uses one of these links
  absl::flat_hash_map<std::string_view, Link*> shared_;

  std::string last_stranger_;  // what was reported of them last
  int64_t last_stranger_ms_ = 0;
  uint64_t strangers_unreported_ = 0;

  std::unique_ptr<KeepaliveThread> keepalives_;  // last, so that it stops before the links are destroyed
};

}  // namespace capstan::cluster
