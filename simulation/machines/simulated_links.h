// One node's ends of the simulated network. SimulatedCluster makes and breaks the links, and carries their messages.
#pragma once

#include <map>
#include <set>
#include <utility>

#include "cluster/net/peer_links.h"

namespace capstan {

class SimulatedLinks final : public cluster::PeerLinks {
 public:
  using Words = std::span<const std::string_view>;
  using Send = std::function<void(std::string_view to, std::string_view messages)>;
  struct GuestCall {
    std::string host;  // a node's name
    std::vector<std::string> request;
    std::function<void(const cluster::GuestReply&)> done;
  };

  SimulatedLinks(cluster::Nodes nodes, Callbacks callbacks, uint64_t process, Send send)
      : nodes_(std::move(nodes)), callbacks_(std::move(callbacks)), process_(process), send_(std::move(send)) {}

  // --- for the network
  void connect(const std::string& node);
  void disconnect(const std::string& node);
  // Precondition: connected(node).
  void receive(const std::string& node, Words words);
  // The node has stated its version on this link. No message may overtake that one.
  bool is_greeted_by(std::string_view node) const { return connected(node) && links_.find(node)->second.greeted; }
  std::vector<GuestCall> take_guest_calls() { return std::exchange(guest_calls_, {}); }
  cluster::GuestReply answer_guest(const std::string& guest, const std::vector<std::string>& request) const;

  // --- for the node
  Result<> start(event_base*) override { return {}; }
  void add_peer(const cluster::Node& node) override;
  void remove_peer(std::string_view name) override;
  const cluster::Nodes& nodes() const override { return nodes_; }
  void call(const std::string& host, uint16_t, std::vector<std::string> request,
            std::function<void(const cluster::GuestReply&)> done) override {
    guest_calls_.push_back({host, std::move(request), std::move(done)});
  }
  bool connected(std::string_view node) const override { return links_.contains(node); }
  resp::OutputBuffer* begin(std::string_view node, cluster::Link::Lane lane) override;
  void append(std::string_view node, cluster::Lanes& messages) override;
  void flush() override;
  void share(std::string_view node) override { links_.find(node)->second.is_shared = true; }
  bool send_now(std::string_view node, cluster::Lanes& messages) override;
  // No node sends a malformed message.
  void reset(std::string_view, const std::string& why) override { CHECK(false, why); }
  uint64_t own_process() const override { return process_; }

  // There are no addresses, TLS, secrets, relays or backlogs.
  void set_announced(std::string_view, std::optional<cluster::Endpoint>) override {}
  void set_tls(std::shared_ptr<const cluster::TlsContext>) override {}
  Result<> set_secrets(const cluster::Nodes&) override { return {}; }
  std::vector<std::string> awaited_for_secret() const override { return {}; }
  void set_relaying(bool) override {}
  std::string_view relay_of(std::string_view) const override { return {}; }
  std::string_view refusal_of(std::string_view) const override { return {}; }
  size_t backlog(std::string_view) const override { return 0; }
  size_t memory_bytes() const override { return 0; }
  SharedBytes take_large_message() override { return {}; }
  int64_t round_trip_us(std::string_view) const override { return 0; }
  bool is_lossy(std::string_view node) const override { return lossy_peers.contains(node); }

  std::set<std::string, std::less<>> lossy_peers;  // only reported: their messages still arrive

 private:
  struct OpenLink : cluster::Lanes {
    bool is_shared = false;
    bool greeted = false;
  };

  void send_lanes(std::string_view node, cluster::Lanes& messages);

  cluster::Nodes nodes_;
  const Callbacks callbacks_;
  const uint64_t process_;
  const Send send_;
  std::map<std::string, OpenLink, std::less<>> links_;
  std::vector<GuestCall> guest_calls_;
};

}  // namespace capstan
