#include "server/node/membership/membership.h"

#include <algorithm>
#include <utility>

#include "cluster/net/words.h"
#include "server/config/config.h"
#include "server/execution/executor.h"
#include "server/node/layout_keeper.h"
#include "server/node/membership/map_startup.h"
#include "server/node/node.h"
#include "server/node/user_store.h"
#include "server/node/worker/shard_lifecycle.h"
#include "server/node/worker/worker.h"
#include "server/process/log.h"

namespace capstan {

using cluster::ClusterMap;

namespace {

constexpr int64_t kMembershipCheckMs = 1000;
constexpr int64_t kOwnChangeTimeoutMs = 5000;

cluster::Nodes configured_nodes(const Settings& settings) {
  return cluster::parse_nodes(settings.cluster_lines).value();
}

std::string token_prefix(const ClusterMap& map) { return std::to_string(map.cluster_id) + '-'; }

// Tells a member from an earlier node of the same name, and from a node of another cluster.
std::string member_token(const ClusterMap& map, const cluster::MapNode& member) {
  return token_prefix(map) + std::to_string(member.id);
}

Result<cluster::Node> parse_guest_line(const cluster::Guest& guest, std::string_view line) {
  if (!line.starts_with("node ")) return Error{ErrorCode::kInvalid, "expected a node line"};
  const std::string lines[] = {"me " + guest.name, std::string(line)};
  const Result<cluster::Nodes> parsed = cluster::parse_nodes(lines);
  if (!parsed) return parsed.error();
  return parsed->self();
}

void warn_of_overridden_lines(const cluster::Nodes& configured, const ClusterMap& map) {
  for (const cluster::Node& node : configured.all) {
    if (map.find(node.name) == nullptr)
      log_info("cluster: " + node.name + " has a `cluster node` line but is not a member");
  }
  for (const auto& [name, value] : configured.placement) {
    if (map.settings.contains(name) && map.settings.at(name).value == value) continue;
    log_warning("cluster: the configured `cluster " + name + "` is not in effect; use CAPSTAN CONFIG SET");
  }
}

// A cluster that an earlier release has founded keeps that release's default.
Settings with_default_scope(const Settings& settings, const ClusterMap& map) {
  constexpr std::string_view kOldDefault[] = {"command-scope", "node"};
  const bool has_old_default = settings.is_command_scope_unset && !map.settings.contains(kOldDefault[0]) &&
                               !map.settings.contains(cluster::kDefaultScopeSetting);
  return has_old_default ? change_settings(settings, kOldDefault).value() : settings;
}

Result<> adopt_on_worker(Worker& worker, const cluster::MapSnapshot& map, consensus::PeerId disk) {
  if (Result<> placed = worker.executor().adopt_map(map, disk); !placed) return placed;
  if (map->layout != worker.executor().gate().layout()) worker.lifecycle().adopt_layout({map, &map->layout});
  return {};
}

}  // namespace

Membership::Membership(Node& node, cluster::Nodes& nodes, cluster::PeerLinks& links, consensus::PeerId disk)
    : node_(node),
      nodes_(nodes),
      links_(links),
      disk_(disk),
      configured_(configured_nodes(*node.settings())),
      agent_(node.worker(0).executor(), nodes.me, disk,
             {[this](const std::string& name, std::string_view messages) {
                node_.peers()->send(node_.peer_states().find(name).value(), messages);
              },
              [this](const cluster::MapSnapshot& map) { return adopt(map); }},
             links.own_process()),
      progress_(node.workers()) {}

Result<> Membership::start(std::optional<ClusterMap> map) {
  if (map) {
    warn_of_overridden_lines(configured_, *map);
    if (Result<> readable = node_.users().adopt(*map); !readable) return readable;
    if (Result<> adopted = agent_.offer(std::move(*map)); !adopted) return adopted;
  }
  for (unsigned i = 0; agent_.map() && i < node_.workers(); ++i) {
    node_.worker(i).adopt_settings(node_.settings());
    if (Result<> placed = adopt_on_worker(node_.worker(i), agent_.map(), disk_); !placed) return placed;
  }
  if (node_.settings()->forced_survivors) failover_.emplace(node_, links_, agent_, reporter_);
  started_ = true;
  next_check_ms_ = monotonic_ms() + kMembershipCheckMs;
  return {};
}

// ---- a new map

bool Membership::adopt(const cluster::MapSnapshot& map) {
  if (removed_) return false;
  const cluster::MapNode* const self = map->find(nodes_.me);
  if (self == nullptr && !agent_.map()) return false;
  const bool name_reused = self != nullptr && agent_.map() && agent_.map()->find(nodes_.me)->joined != self->joined;
  Result<> stored;
  if (map->layout.initial_shards != node_.layouts().layout().initial_shards) {
    stored = Error{ErrorCode::kInvalid, "it needs `shards " + std::to_string(map->layout.initial_shards) + '`'};
  } else if (started_ && map->epoch > cluster::kFirstEpoch && !name_reused) {
    stored = store_map(*node_.settings(), *map);
  }
  if (self == nullptr || name_reused) {
    removed_ = true;
    if (const Result<> marked = mark_removed(*node_.settings(), *agent_.map()); !marked)
      log_warning("cluster: " + marked.error().message);
    log_warning("cluster: this node was removed from the cluster and shuts down");
    node_.shut_down(node_.worker(0), true);
    return !name_reused;
  }
  if (stored) stored = node_.users().adopt(*map);
  if (!stored) {
    if (std::exchange(warned_epoch_, map->epoch) != map->epoch)
      log_warning("cluster: cannot adopt the cluster map: " + stored.error().message);
    return false;
  }
  cluster::update_node_list(nodes_, *map, configured_);
  node_.publish(node_.worker(0), settings_with(*map), [](Worker&) {});
  for (unsigned i = 0; started_ && i < node_.workers(); ++i) {
    node_.worker(0).post(i, [map, disk = disk_](Worker& worker) {
      const Result<> placed = adopt_on_worker(worker, map, disk);
      CHECK(placed.ok(), placed.error().message);
    });
  }
  update_links();
  return true;
}

// A removed node keeps its link for a moment, to get the map and the answers to its last commands.
void Membership::update_links() {
  constexpr int64_t kLingerMs = 2000;
  for (const cluster::Node& peer : nodes_.all) {
    node_.peer_states().add(peer.name);
    const bool linked = links_.nodes().find(peer.name) != nullptr;
    if (!peer.removed) {
      if (!linked && started_) log_info("cluster: " + peer.name + " has joined");
      disconnect_at_ms_.erase(peer.name);
      links_.add_peer(peer);
    } else if (!links_.connected(peer.name)) {
      links_.remove_peer(peer.name);
    } else if (disconnect_at_ms_.emplace(peer.name, monotonic_ms() + kLingerMs).second) {
      log_info("cluster: " + peer.name + " has left");
    }
  }
}

// Only values that have changed are applied, so a node's own CONFIG SET lasts until then.
SettingsSnapshot Membership::settings_with(const ClusterMap& map) const {
  auto settings = std::make_shared<Settings>(with_default_scope(*node_.settings(), map));
  settings->cluster = nodes_;
  for (const auto& [name, setting] : map.settings) {
    if (find_directive(name) == nullptr || (agent_.map() && setting.changed <= agent_.map()->epoch)) continue;
    const std::string_view pair[] = {name, setting.value};
    if (Result<Settings> changed = change_settings(*settings, pair)) {
      const Directive& directive = *find_directive(name);
      const size_t number = directive_number(directive);
      if (!agent_.map() && !settings->values.empty() && settings->values[number] != directive.initial &&
          settings->values[number] != changed->values[number])
        log_warning("cluster: the cluster-wide " + name +
                    " overrides the configured one; see CAPSTAN CONFIG GET and UNSET");
      *settings = std::move(*changed);
    } else {
      log_warning("cluster: the cluster-wide " + name + " is not in effect here: " + changed.error().message);
    }
  }
  return settings;
}

void Membership::set_progress(unsigned worker, cluster::NodeProgress progress) {
  progress_[worker] = std::move(progress);
  cluster::NodeProgress all = progress_[0];
  for (const cluster::NodeProgress& part : progress_) all.merge(part);
  agent_.set_own_progress(std::move(all));
}

// ---- guests

std::vector<std::string> Membership::answer_guest(const cluster::Guest& guest,
                                                  std::span<const std::string_view> request) {
  if (request[0] == kSurvivorMessage) return reporter_.answer(request);
  if (request.size() < 4 || request[1] != kMapMessageVersion) return {};
  if (!agent_.map()) return {"wait", "an initial node of the cluster has never connected; see capstan-admin status"};
  if (request[2] == "join") return admit(guest, request[3]);
  WordReader in(request.subspan(3));
  const auto known = in.number<cluster::Epoch>();
  if (request[2] != "fetch" || !in.ok()) return {};
  const std::string_view token = in.next();
  const Result<cluster::Node> caller = parse_guest_line(guest, in.next());
  const cluster::MapNode* const member = agent_.map()->find(guest.name);
  if (caller && member != nullptr && token == member_token(*agent_.map(), *member)) {
    // A member with a new address needs a link before it can update the map.
    if (caller->host != member->host || caller->cluster_port != member->cluster_port) links_.add_peer(*caller);
  } else if (caller && known > agent_.map()->epoch && token.starts_with(token_prefix(*agent_.map()))) {
    newer_guest_ = *caller;  // it joined while this node was away
  }
  if (agent_.map()->epoch <= known) return {"wait", "there is no newer map"};
  return {"is", agent_.map()->encode(), guest.host};
}

std::vector<std::string> Membership::admit(const cluster::Guest& guest, std::string_view line) {
  const Result<cluster::Node> parsed = parse_guest_line(guest, line);
  if (!parsed) return {"refused", parsed.error().message};
  ClusterMap trial = *agent_.map();
  if (const Result<> added = cluster::add_node(trial, *parsed); !added) return {"refused", added.error().message};
  if (has_stored_map() && agent_.map()->find(guest.name) != nullptr) return {"is", agent_.map()->encode(), guest.host};
  if (changing_.insert(guest.name).second) {
    agent_.change([joiner = *parsed](ClusterMap& map, const auto&) { return cluster::add_node(map, joiner); },
                  kOwnChangeTimeoutMs, [this, name = guest.name](const Result<>&) { changing_.erase(name); });
  }
  return {"wait", "waiting for a majority of shard 0 to add this node"};
}

// ---- periodic work

void Membership::tick() {
  if (failover_) failover_->tick();
  reporter_.tick();
  agent_.tick();
  const int64_t now_ms = monotonic_ms();
  if (removed_ || now_ms < next_check_ms_) return;
  next_check_ms_ = now_ms + kMembershipCheckMs;
  for (const auto& [name, at_ms] : disconnect_at_ms_) {
    if (now_ms >= at_ms) links_.remove_peer(name);
  }
  std::erase_if(disconnect_at_ms_, [now_ms](const auto& entry) { return now_ms >= entry.second; });
  ask_for_newer_map();
  if (has_stored_map()) update_own_entry();
  node_.users().tick();
}

// The unconnected peers. A node without any link also asks the other addresses in its configuration, because all the
// members that it knows may have been replaced.
std::vector<cluster::Node> Membership::map_sources() const {
  std::vector<cluster::Node> sources = links_.nodes().all;
  const size_t excluded = std::erase_if(
      sources, [this](const auto& peer) { return peer.name == nodes_.me || links_.connected(peer.name); });
  if (excluded > 1 || sources.empty()) return sources;
  sources.insert(sources.end(), configured_.seeds.begin(), configured_.seeds.end());
  std::copy_if(configured_.all.begin(), configured_.all.end(), std::back_inserter(sources),
               [this](const auto& listed) { return links_.nodes().find(listed.name) == nullptr; });
  return sources;
}

// A peer refuses the link if its map does not list this node. A node with data then shuts down, and an empty one joins.
void Membership::ask_for_newer_map() {
  const std::vector<cluster::Node> sources = map_sources();
  if (sources.empty()) return;
  const cluster::Node asked = std::exchange(newer_guest_, {}).value_or(sources[++asked_peer_ % sources.size()]);
  const auto on_reply = [this, asked](const cluster::GuestReply& reply) {
    if (!reply || reply->size() < 2 || reply->front() != "is") return;
    Result<ClusterMap> map = ClusterMap::decode((*reply)[1]);
    if (!map || map->cluster_name != nodes_.cluster_name) return;
    if (!agent_.map() && map->find(nodes_.me) == nullptr &&
        map->layout.initial_shards == node_.layouts().layout().initial_shards) {
      links_.call(asked.host, asked.cluster_port, join_request(*node_.settings()),
                  [](const cluster::GuestReply& answer) {
                    if (answer && answer->front() == "refused") log_warning("cluster: cannot join: " + answer->back());
                  });
    } else if (const Result<> taken = agent_.offer(std::move(*map)); !taken) {
      log_warning("cluster: " + cluster::host_and_port(asked.host, asked.port) + ": " + taken.error().message);
    }
  };
  const cluster::Epoch known = agent_.map() ? agent_.map()->epoch : cluster::kFirstEpoch;
  std::vector<std::string> request = fetch_map_request(known);
  if (has_stored_map()) {
    request.push_back(member_token(*agent_.map(), *agent_.map()->find(nodes_.me)));
    request.push_back(join_request(*node_.settings()).back());
  }
  links_.call(asked.host, asked.cluster_port, std::move(request), on_reply);
}

void Membership::update_own_entry() {
  const cluster::Node self = advertised_self(*node_.settings());
  const cluster::Node& listed = *agent_.map()->find(nodes_.me);
  if (listed == self || !changing_.insert(nodes_.me).second) return;
  agent_.change([self](ClusterMap& map, const auto&) { return cluster::update_node(map, self); }, kOwnChangeTimeoutMs,
                [this](const Result<>& changed) {
                  if (changed || changed.error().code != ErrorCode::kInvalid) {
                    changing_.erase(nodes_.me);
                  } else {
                    log_warning("cluster: this node's new zone is refused: " + changed.error().message);
                  }
                });
}

}  // namespace capstan
