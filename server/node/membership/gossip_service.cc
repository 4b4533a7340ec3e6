#include "server/node/membership/gossip_service.h"

#include <algorithm>
#include <tuple>
#include <utility>

#include "base/clock.h"
#include "server/client/pubsub/pubsub.h"
#include "server/execution/executor.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/process/log.h"
#include "server/replication/peer_message.h"
#include "server/shard/quorums/shard_quorums.h"

namespace capstan {
namespace {

constexpr std::string_view kGossipVersion = "1";

std::string own_metadata(const Settings& settings, const cluster::PeerLinks& links, bool leads_last) {
  Announcement own = own_announcement(settings);
  own.leads_last = leads_last;
  std::set<std::string>& lossy = own.lossy_peers.emplace();
  for (const cluster::Node& peer : links.nodes().all) {
    if (links.is_lossy(peer.name)) lossy.insert(peer.name);
  }
  return own.encode();
}

// Only the sender notices a loss, so the reports of both ends count.
cluster::LinkQuality link_quality(const MemberDirectory::Snapshot& directory, const std::string& a,
                                  const std::string& b) {
  cluster::LinkQuality quality = cluster::LinkQuality::kGood;
  for (const auto& [from, to] : {std::tie(a, b), std::tie(b, a)}) {
    const MemberView& view = directory.find(from);
    const auto& lossy = view.announcement.lossy_peers;
    if (lossy && lossy->contains(to)) return cluster::LinkQuality::kLossy;
    if (!lossy || view.health == cluster::Health::kDead) quality = cluster::LinkQuality::kUnknown;
  }
  return quality;
}

}  // namespace

std::optional<cluster::Endpoint> announced_endpoint(const cluster::Node& listed, const Announcement& announced) {
  if (announced.cluster_host.empty() && announced.cluster_port == 0) return std::nullopt;
  return cluster::Endpoint{announced.cluster_host.empty() ? listed.host : announced.cluster_host,
                           announced.cluster_port == 0 ? listed.cluster_port : announced.cluster_port};
}

GossipService::GossipService(Node& node, cluster::PeerLinks& links, uint64_t seed)
    : node_(node),
      links_(links),
      swim_(
          links.nodes().me, [this](const std::string& to, const cluster::SwimMessage& message) { send(to, message); },
          seed) {
  swim_.set_metadata(own_metadata(*node.settings(), links, false));
  publish();
}

void GossipService::tick() {
  refresh();
  for (const cluster::Node& peer : links_.nodes().all) {
    if (const int64_t measured_us = links_.round_trip_us(peer.name))
      swim_.set_round_trip(peer.name, measured_us / 1000);
  }
  swim_.tick(monotonic_ms());
  call_unconnected_peer();
  publish();
}

void GossipService::refresh() {
  follow_peers();
  const Settings& settings = node_.worker(0).settings();
  // An older leader would keep handing the shard back to this node.
  const bool leads_last = node_.active_protocol().supports(Capability::kLastResorts) &&
                          (settings.leads_last || node_.peers()->clock_guard().clock_is_wrong());
  if (!swim_.set_metadata(own_metadata(settings, links_, leads_last))) return;
  for (const cluster::Node& peer : links_.nodes().all) greet(peer.name);
  publish();
}

void GossipService::follow_peers() {
  const std::vector<cluster::Node>& peers = links_.nodes().all;
  const auto is_member = [this](const cluster::Node& peer) { return swim_.members().contains(peer.name); };
  if (peers.size() == swim_.members().size() && std::all_of(peers.begin(), peers.end(), is_member)) return;
  std::vector<std::string> names;
  for (const cluster::Node& peer : peers) names.push_back(peer.name);
  swim_.set_members(names);
}

// ---- over links

bool GossipService::accepted(std::string_view name) const {
  const std::optional<unsigned> number = node_.peer_states().find(name);
  return number && node_.peer_states().connected(*number);
}

void GossipService::greet(const std::string& name) {
  if (accepted(name)) send(name, swim_.greeting(name));
}

void GossipService::send(const std::string& to, const cluster::SwimMessage& message) {
  resp::OutputBuffer* const out = accepted(to) ? links_.begin(to, cluster::Link::Lane::kUrgent) : nullptr;
  if (out == nullptr) return;
  const std::string bytes = message.encode();
  MessageWriter writer(*out);
  write_fields(writer, kGossipMessage, kGossipVersion, bytes);
  ++traffic_.messages_sent;
  traffic_.bytes_sent += bytes.size();
}

Result<> GossipService::receive(const std::string& from, std::span<const std::string_view> words) {
  const std::optional<cluster::SwimMessage> message =
      words.size() >= 3 ? cluster::SwimMessage::decode(words[2]) : std::nullopt;
  if (!message) return Error{ErrorCode::kInvalid, "a malformed gossip message"};
  ++traffic_.messages_received;
  const uint64_t changes = swim_.changes();
  if (!swim_.members().contains(from)) follow_peers();
  swim_.receive(from, *message);
  if (swim_.changes() != changes) publish();
  return {};
}

// ---- by guest calls

std::vector<std::string> GossipService::guest_greeting(const std::string& to) {
  return {std::string(kGossipMessage), std::string(kGossipVersion), swim_.greeting(to).encode(),
          links_.nodes().cluster_name};
}

void GossipService::call_unconnected_peer() {
  const cluster::Nodes& nodes = links_.nodes();
  const auto directory = node_.members().snapshot();
  if (!announced_endpoint(nodes.self(), directory->find(nodes.me).announcement)) return;
  const cluster::Node& peer = nodes.all[++guest_turn_ % nodes.all.size()];
  if (peer.name == nodes.me || links_.connected(peer.name) || !calling_.insert(peer.name).second) return;
  cluster::Endpoint to{peer.host, peer.cluster_port};
  if (guest_turn_ / nodes.all.size() % 2 == 0) {
    to = announced_endpoint(peer, directory->find(peer.name).announcement).value_or(to);
  }
  links_.call(to.host, to.port, guest_greeting(peer.name), [this, name = peer.name](const cluster::GuestReply& reply) {
    calling_.erase(name);
    if (!reply) return;
    const Result<> taken = receive(name, std::vector<std::string_view>(reply->begin(), reply->end()));
    if (!taken) log_warning("cluster: " + name + " sent " + taken.error().message);
  });
}

std::vector<std::string> GossipService::answer_guest(const cluster::Guest& guest,
                                                     std::span<const std::string_view> request) {
  const bool valid = request.size() >= 4 && request[0] == kGossipMessage && request[1] == kGossipVersion &&
                     request[3] == links_.nodes().cluster_name;
  if (!valid || !receive(guest.name, request)) return {};
  return guest_greeting(guest.name);
}

// ---- results

void GossipService::publish() {
  follow_peers();
  const auto previous = node_.members().snapshot();
  auto next = std::make_shared<MemberDirectory::Snapshot>();
  next->traffic = traffic_;
  next->counters = swim_.counters();
  for (const cluster::Node& peer : links_.nodes().all) {
    const cluster::Swim::Member& member = swim_.members().at(peer.name);
    MemberView& view = next->members[peer.name];
    view = {member.health, Announcement::decode(member.metadata), accepted(peer.name), links_.round_trip_us(peer.name),
            std::string(links_.relay_of(peer.name))};
    if (peer.name != links_.nodes().me) apply_changes(peer, previous->find(peer.name), view);
  }
  node_.members().publish(std::move(next));
}

void GossipService::apply_changes(const cluster::Node& peer, const MemberView& before, const MemberView& now) {
  links_.set_announced(peer.name, announced_endpoint(peer, now.announcement));
  if ((before.health == cluster::Health::kDead) != (now.health == cluster::Health::kDead)) {
    if (const std::optional<unsigned> number = node_.peer_states().find(peer.name))
      node_.peer_states().set_dead(*number, now.health == cluster::Health::kDead);
    log_info("gossip: " + peer.name + " is " + std::string(cluster::health_name(now.health)));
  }
  const uint32_t events = now.announcement.notify_events;
  if (events == before.announcement.notify_events) return;
  const std::optional<unsigned> number = node_.peer_states().find(peer.name);
  if (!number) return;
  const auto adopt = [number = *number, events](Worker& worker) { worker.pubsub().set_peer_events(number, events); };
  adopt(node_.worker(0));  // before a forwarded command that follows on the same link
  for (unsigned i = 1; i < node_.workers(); ++i) node_.worker(0).post(i, adopt);
}

void apply_member_state(Worker& worker) {
  const auto directory = worker.node().members().snapshot();
  std::vector<std::string_view> dead;
  std::vector<std::string> last_resorts;
  for (const auto& [name, member] : directory->members) {
    if (member.health == cluster::Health::kDead) dead.push_back(name);
    if (member.announcement.leads_last) last_resorts.push_back(name);
  }
  for (const auto& shard : worker.executor().shards()) {
    if (shard->quorums() != nullptr) shard->quorums()->mark_failed(dead);
    shard->driver().set_round_trips(
        [&](const std::string& node) { return directory->find(node).round_trip_us * 1000; });
    shard->driver().avoid_lossy_links(
        [&](const std::string& a, const std::string& b) { return link_quality(*directory, a, b); }, boot_ns());
    if (shard->replica().exists()) shard->control().avoid_last_resorts(last_resorts, boot_ns());
  }
}

}  // namespace capstan
