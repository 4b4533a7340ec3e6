#include "server/node/membership/release_check.h"

#include <event2/event.h>
#include <fmt/format.h>

#include <algorithm>
#include <map>
#include <memory>
#include <optional>
#include <utility>

#include "base/clock.h"
#include "cluster/membership/run_history.h"
#include "cluster/membership/version_negotiation.h"
#include "cluster/net/links.h"
#include "server/node/membership/map_startup.h"
#include "server/node/membership/peer_gate.h"
#include "server/node/worker/peer_compatibility.h"
#include "server/process/log.h"
#include "server/replication/peer_message.h"

namespace capstan {
namespace {

// A peer with a lower name makes the link, and may have a stale address of this node in its DNS cache.
constexpr int64_t kVersionPatienceMs = 60'000;
constexpr int64_t kBetweenVersionCallsMs = 1000;
constexpr timeval kVersionPollInterval{0, 20'000};

class ReleaseSurvey {
 public:
  ReleaseSurvey(const cluster::Nodes& nodes, cluster::LinksOptions options, ShardId initial_shards);

  Result<> run();

 private:
  struct Peer {
    cluster::Node node;
    std::optional<ProtocolVersion> supported;
    bool is_unreachable = false;
    int64_t next_call_ms = 0;  // INT64_MAX during a call

    bool is_awaited() const { return !supported && !is_unreachable; }
  };

  void ask_for_version(Peer& peer);
  void check_whether_it_runs(Peer& peer);
  void pass_gate(const std::string& name);
  void take_message(const std::string& name, std::span<const std::string_view> words);

  const ShardId initial_shards_;
  std::map<std::string, Peer> peers_;
  const std::unique_ptr<event_base, decltype(&event_base_free)> base_{event_base_new(), &event_base_free};
  cluster::Links links_;
};

std::vector<std::string> answer_during_survey(const cluster::Guest&, std::span<const std::string_view> request) {
  if (request[0] == cluster::kVersionMessage) return answer_version_request(kNewestProtocol);
  return {"wait", "this node is starting"};
}

ReleaseSurvey::ReleaseSurvey(const cluster::Nodes& nodes, cluster::LinksOptions options, ShardId initial_shards)
    : initial_shards_(initial_shards),
      links_(nodes, std::move(options),
             {.up = std::bind_front(&ReleaseSurvey::pass_gate, this),
              .message = std::bind_front(&ReleaseSurvey::take_message, this),
              .report = [](const std::string& what) { log_info("cluster: " + what); },
              .guest = answer_during_survey},
             current_platform().random_word()) {
  CHECK(base_ != nullptr);
  for (const cluster::Node& node : nodes.all) {
    if (node.name != nodes.me) peers_[node.name].node = node;
  }
}

Result<> ReleaseSurvey::run() {
  if (Result<> started = links_.start(base_.get()); !started) return started;
  for (const int64_t deadline_ms = monotonic_ms() + kVersionPatienceMs;;) {
    const Peer* awaited = nullptr;
    for (auto& [name, peer] : peers_) {
      if (peer.supported && *peer.supported < kOldestProtocol) return old_release_error(name, *peer.supported);
      if (!peer.is_awaited()) continue;
      awaited = &peer;
      if (monotonic_ms() >= peer.next_call_ms) ask_for_version(peer);
    }
    if (awaited == nullptr) return {};
    if (monotonic_ms() >= deadline_ms) {
      return Error{ErrorCode::kInvalid, awaited->node.name +
                                            " is running, but has not told its release. Check the cluster secret and "
                                            "the addresses on both nodes, or stop it"};
    }
    event_base_loopexit(base_.get(), &kVersionPollInterval);
    event_base_dispatch(base_.get());
    links_.flush();
  }
}

void ReleaseSurvey::ask_for_version(Peer& peer) {
  peer.next_call_ms = INT64_MAX;
  const auto take_reply = [this, &peer](const cluster::GuestReply& reply) {
    if (!reply) return check_whether_it_runs(peer);
    const std::vector<std::string_view> words(reply->begin(), reply->end());
    take_message(peer.node.name, words);
  };
  links_.call(peer.node.host, peer.node.cluster_port, {std::string(cluster::kVersionMessage)}, take_reply);
}

// Releases from 0.2 on answer this request. Release 0.1 refuses the handshake, which also shows that it runs.
void ReleaseSurvey::check_whether_it_runs(Peer& peer) {
  const auto take_reply = [&peer](const cluster::GuestReply& reply) {
    peer.is_unreachable = !reply && reply.error().code != ErrorCode::kInvalid;
    peer.next_call_ms = monotonic_ms() + kBetweenVersionCallsMs;
  };
  links_.call(peer.node.host, peer.node.cluster_port, fetch_map_request(cluster::kFirstEpoch), take_reply);
}

void ReleaseSurvey::pass_gate(const std::string& name) {
  constexpr uint64_t kUnknownDisk = 0;
  resp::OutputBuffer* const out = links_.begin(name, cluster::Link::Lane::kUrgent);
  send_fields(out, kDirectoryMessage, "hello", initial_shards_, kUnknownDisk, cluster::RunHistory());
  send_fields(out, kDirectoryMessage, "verdict", "current");
}

// Release 0.1 has neither the gate's messages nor a version message.
void ReleaseSurvey::take_message(const std::string& name, std::span<const std::string_view> words) {
  WordReader in(words);
  const std::string_view type = in.next();
  Peer& peer = peers_.at(name);
  if (type == kDirectoryMessage || peer.supported) return;
  peer.supported = type == cluster::kVersionMessage ? in.number<ProtocolVersion>() : kFirstProtocol;
}

Result<> check_no_hold(const Settings& settings, std::string_view what) {
  if (!settings.holds_upgrade) return {};
  return Error{ErrorCode::kInvalid,
               fmt::format("cluster-hold-upgrade cannot hold the upgrade of {}, whose first start is final. Copy the "
                           "data directory, and remove the directive (see docs/guide/upgrading.md)",
                           what)};
}

// The previous release would apply the eviction policy to all keys.
Result<> check_way_back(const Settings& settings) {
  if (!settings.holds_upgrade || !settings.eviction.is_confined()) return {};
  return Error{ErrorCode::kInvalid,
               "maxmemory-patterns cannot be set while the upgrade is held, because the previous release would evict "
               "the other keys too. Set it after CAPSTAN FINISHUPGRADE"};
}

}  // namespace

// A directory without an identity has never been part of a cluster, and a removed node has no peers.
Result<> check_peer_releases(const Settings& settings) {
  if (!settings.cluster) return check_no_hold(settings, "a single node");
  if (was_removed(settings)) return {};
  const Result<std::optional<cluster::Identity>> identity = load_identity(settings);
  if (!identity || !*identity) return identity ? Result<>() : identity.error();
  const Result<ProtocolVersion> stored = PeerCompatibility::load_version(shards_directory(settings));
  if (!stored) return stored.error();
  if (*stored >= kOldestProtocol) return *stored < kNewestProtocol ? check_way_back(settings) : Result<>();
  if (Result<> checked = check_no_hold(settings, fmt::format("a release before 0.{}", kOldestProtocol)); !checked)
    return checked;

  const Result<std::optional<cluster::ClusterMap>> map = load_map(settings);
  if (!map) return map.error();
  cluster::Nodes nodes = *settings.cluster;
  if (*map) cluster::update_node_list(nodes, **map, *settings.cluster);
  std::erase_if(nodes.all, [](const cluster::Node& node) { return node.removed; });
  std::ranges::sort(nodes.all, {}, &cluster::Node::name);
  Result<cluster::LinksOptions> options = links_options(settings);
  if (!options) return options.error();

  log_info(fmt::format("cluster: this directory has protocol version {}; asking the other nodes for theirs", *stored));
  const Result<> checked = ReleaseSurvey(nodes, std::move(*options), settings.shards).run();
  if (checked) return {};
  return Error{checked.error().code, checked.error().message + ". The data directory is unchanged"};
}

std::vector<std::string> answer_version_request(ProtocolVersion supported) {
  return {std::string(cluster::kVersionMessage), std::to_string(supported)};
}

// Release 0.N has introduced protocol version N.
Error old_release_error(std::string_view peer, ProtocolVersion supported) {
  return {
      ErrorCode::kInvalid,
      fmt::format("{0} runs release 0.{1}, and a rolling upgrade works only from 0.{2}. Either upgrade all nodes to "
                  "0.{2} first, or stop all nodes and then start them with this release (see "
                  "docs/guide/upgrading.md)",
                  peer, supported, kOldestProtocol)};
}

}  // namespace capstan
