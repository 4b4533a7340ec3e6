#include "server/node/membership/map_startup.h"

#include <algorithm>
#include <chrono>
#include <thread>
#include <utility>

#include "cluster/net/guest_call.h"
#include "server/config/cluster_port.h"
#include "server/config/directives.h"
#include "server/config/tls_contexts.h"
#include "server/execution/executor.h"
#include "server/node/layout_keeper.h"
#include "server/node/membership/forced_failover.h"
#include "server/node/membership/map_agent.h"
#include "server/node/node.h"
#include "server/node/user_store.h"
#include "server/node/worker/worker.h"
#include "server/process/log.h"
#include "server/process/small_files.h"

namespace capstan {

using cluster::ClusterMap;

namespace {

constexpr std::string_view kMapFile = "map";
constexpr std::string_view kIdentityFile = "identity";
constexpr std::string_view kRemovedFile = "removed";

Error cannot_start(std::string reason) { return {ErrorCode::kInvalid, std::move(reason)}; }
Shard& shard_of(Node& node, ShardId id) { return node.owner(id).executor().shards()[id]; }

// The directory may not have been created yet.
Result<std::optional<std::string>> read_node_file(const Settings& settings, std::string_view name) {
  if (!current_platform().size_of(shards_directory(settings))) return std::optional<std::string>();
  return read_file(shards_directory(settings), name);
}

struct SeedAnswer {
  ClusterMap map;
  std::string own_host;
};

// The seeds may be starting too, or electing a leader.
Result<SeedAnswer> ask_seeds(const Settings& settings, const std::vector<std::string>& request) {
  constexpr int64_t kPatienceMs = 60'000;
  const Result<cluster::LinksOptions> options = links_options(settings);
  if (!options) return options.error();
  const cluster::Nodes& nodes = *settings.cluster;
  std::vector<std::string> problems(nodes.seeds.size());
  const int64_t deadline_ms = monotonic_ms() + kPatienceMs;
  for (size_t turn = 0;; turn = (turn + 1) % nodes.seeds.size()) {
    const cluster::Node& seed = nodes.seeds[turn];
    const cluster::GuestReply reply = cluster::call_as_guest(nodes, *options, seed.host, seed.cluster_port, request);
    if (reply && reply->size() >= 3 && reply->front() == "is") {
      Result<ClusterMap> map = ClusterMap::decode((*reply)[1]);
      if (!map) return map.error();
      return SeedAnswer{std::move(*map), (*reply)[2]};
    }
    const std::string problem = "cluster join " + cluster::host_and_port(seed.host, seed.port) + ": " +
                                (reply ? reply->back() : reply.error().message);
    const bool refused = reply ? reply->front() != "wait" : reply.error().code == ErrorCode::kInvalid;
    if (refused || monotonic_ms() >= deadline_ms) return cannot_start(problem);
    if (std::exchange(problems[turn], problem) != problem) log_info(problem);
    std::this_thread::sleep_for(std::chrono::milliseconds(50));
  }
}

Result<> fill_in(Settings& settings, const ClusterMap& map, const std::string& own_host) {
  cluster::Nodes& nodes = *settings.cluster;
  if (map.layout.is_initial() && settings.shards != Settings().shards && settings.shards != map.shards.size()) {
    return cannot_start("this node has `shards " + std::to_string(settings.shards) + "` and the cluster has `shards " +
                        std::to_string(map.shards.size()) + '`');
  }
  if (nodes.cluster_name != cluster::Nodes().cluster_name && nodes.cluster_name != map.cluster_name)
    return cannot_start("this node has `cluster name " + nodes.cluster_name + "` and the cluster is " +
                        map.cluster_name);
  settings.shards = map.layout.initial_shards;
  settings.values[directive_number(*find_directive("shards"))] = std::to_string(settings.shards);
  nodes.cluster_name = map.cluster_name;
  cluster::Node& self = nodes.all[static_cast<size_t>(&nodes.self() - nodes.all.data())];
  if (self.zone.empty() && map.find(self.name) != nullptr) self.zone = map.find(self.name)->zone;
  if (!self.host.empty()) return {};
  const auto is_wildcard = [](const std::string& address) {
    return address.contains('*') || address[0] == '-' || address == "0.0.0.0" || address == "::";
  };
  self.host = settings.bind.size() == 1 && !is_wildcard(settings.bind[0]) ? settings.bind[0] : own_host;
  self.port = settings.main_port();
  if (self.cluster_port == 0) self.cluster_port = settings.cluster_port;
  if (self.cluster_port != 0) return {};
  if (self.port > UINT16_MAX - cluster::kClusterPortOffset)
    return cannot_start("port + 10000 is above 65535; set cluster-port");
  self.cluster_port = static_cast<uint16_t>(self.port + cluster::kClusterPortOffset);
  return {};
}

// A shard whose data are gone while others' are there must not vote again as the replica that it was.
Result<> check_replicas(Node& node, const std::optional<ClusterMap>& map, consensus::PeerId disk) {
  const std::string me = node.settings()->cluster->me;
  bool used = false;
  std::optional<ShardId> missing;
  for (const ShardId id : node.slot_table().open_ids()) {
    Shard& shard = shard_of(node, id);
    if (map && !map->shards.contains(id)) continue;  // it is about to be deleted
    const bool expected = map && map->shards.at(id).expects_data_on(me);
    if (!shard.founded_as()) {
      if (expected) missing = id;
      continue;
    }
    const consensus::Group& group = shard.replica().raft();
    used |= group.term() > 0 &&
            (group.configuration().voters().size() > 1 || group.hard_state().voted_for != consensus::kNoPeer);
    const bool moved_away = !expected && map && map->epoch > cluster::kFirstEpoch;
    // A replaced disk has no map until it votes or meets a peer again.
    const bool own =
        map ? expected && shard.founded_as() == map->shards.at(id).find(me)->peer_id(disk) : shard.founded_as() == disk;
    if (!moved_away && !own) return cannot_start("the data of shard " + std::to_string(id) + " are another node's");
  }
  if (!used || !missing) return {};
  return Error{ErrorCode::kCorrupt, "the data of shard " + std::to_string(*missing) +
                                        " are missing: remove the node's whole data directory, then it comes back "
                                        "as a new member of the cluster"};
}

// A shard that a single node wrote continues the last log in its clock. Other nodes could not derive that, so it counts
// as a change of the map.
Result<> keep_single_node_logs(Node& node, ClusterMap& map) {
  for (const ShardId id : node.slot_table().open_ids()) {
    if (shard_of(node, id).founded_as()) continue;
    for (const Dot& end : shard_of(node, id).keyspace().meta().applied()) {
      map.shards.at(id).log = end.log;
      map.epoch = cluster::kFirstEpoch + 1;
    }
  }
  if ((map.nodes.size() == 1 && node.users().copy_into(map)) || !map.layout.is_initial())
    map.epoch = cluster::kFirstEpoch + 1;
  return map.epoch == cluster::kFirstEpoch ? Result<>() : store_map(*node.settings(), map);
}

std::string_view map_file(const Settings& settings) { return was_removed(settings) ? kRemovedFile : kMapFile; }

// Releases up to 0.6 kept only the map that removed the node. This adds the node and its replicas to that map. A
// replica's id is a hash of the epoch of its creation.
Result<> restore_last_map(Node& node, ClusterMap& map, consensus::PeerId disk) {
  const cluster::Node self = advertised_self(*node.settings());
  map.nodes.push_back({self, map.next_node_id++});
  for (auto& [id, shard] : map.shards) {
    const std::optional<consensus::PeerId> own = shard_of(node, id).founded_as();
    if (!own) continue;
    cluster::PlacedReplica replica{self.name, false};
    while (replica.created < map.epoch && replica.peer_id(disk) != own) ++replica.created;
    shard.replicas.push_back(replica);
  }
  return mark_removed(*node.settings(), map);
}

void warn_of_previous_secret(const Settings& settings) {
  if (cluster::parse_nodes(settings.cluster_lines)->older_secrets.empty()) return;
  log_warning("cluster: the previous secret is still valid; remove previous-secret once all nodes have the new one");
}

}  // namespace

std::string shards_directory(const Settings& settings) { return settings.directory + "/shards"; }

Result<std::optional<ClusterMap>> load_map(const Settings& settings) {
  const Result<std::optional<std::string>> bytes = read_node_file(settings, map_file(settings));
  if (!bytes) return bytes.error();
  if (!*bytes) return std::optional<ClusterMap>();
  Result<ClusterMap> map = ClusterMap::decode(**bytes);
  if (!map) {
    return Error{ErrorCode::kCorrupt, shards_directory(settings) + '/' + std::string(map_file(settings)) + ": " +
                                          map.error().message + "; copy the file from another node"};
  }
  const std::string& me = settings.cluster->me;
  const bool is_listed = map->find(me) != nullptr;
  // Without the last map, a later layout might delete shards that this node has.
  const bool can_export = is_listed || map->layout.is_initial();
  const bool exports = can_export && settings.forced_survivors && settings.forced_survivors->empty();
  if (exports || (is_listed && !was_removed(settings))) return std::optional(std::move(*map));
  return cannot_start(me +
                      " was removed from the cluster. To add it again, start it with an empty directory and "
                      "`cluster join`" +
                      (can_export ? ". To export its keys, start it with --force-new-cluster, without names" : ""));
}

Result<> store_map(const Settings& settings, const ClusterMap& map) {
  return replace_file_even_if_full(shards_directory(settings), map_file(settings), map.encode());
}

Result<> mark_removed(const Settings& settings, const ClusterMap& last) {
  return replace_file(shards_directory(settings), kRemovedFile, last.encode());
}

bool was_removed(const Settings& settings) {
  return current_platform().size_of(shards_directory(settings) + '/' + std::string(kRemovedFile)).has_value();
}

Result<std::optional<cluster::Identity>> load_identity(const Settings& settings) {
  const Result<std::optional<std::string>> text = read_node_file(settings, kIdentityFile);
  if (!text) return text.error();
  if (!*text) return std::optional<cluster::Identity>();
  Result<cluster::Identity> parsed = cluster::parse_identity(**text);
  if (!parsed) return Error{parsed.error().code, shards_directory(settings) + "/identity: " + parsed.error().message};
  if (Result<> fits = cluster::check_identity(*parsed, settings.cluster->me); !fits) return fits.error();
  return std::optional(std::move(*parsed));
}

Result<> store_identity(const Settings& settings, const cluster::Identity& identity) {
  return replace_file(shards_directory(settings), kIdentityFile, cluster::identity_text(identity));
}

Result<cluster::LinksOptions> links_options(const Settings& settings) {
  cluster::LinksOptions options;
  options.listen = peer_listen_options(settings);
  // TCP may put off an acknowledgement for some 40 ms (RFC 1122, 4.2.3.2; Linux).
  constexpr int64_t kLeastSilenceMs = 100;
  options.link.silence_ms = std::max(settings.election_timeout_ms, kLeastSilenceMs);
  options.link.freeze_ms = std::max(2 * options.link.silence_ms, settings.stall_timeout_ms / 10);
  options.tls = settings.tls_contexts->peers;
  return options;
}

Result<SettingsSnapshot> complete_cluster_settings(SettingsSnapshot configured) {
  if (!configured->cluster) {
    if (configured->forced_survivors) return cannot_start("--force-new-cluster needs the node's `cluster` directives");
    return configured;
  }
  auto settings = std::make_shared<Settings>(*configured);
  cluster::Nodes& nodes = *settings->cluster;
  warn_of_previous_secret(*settings);
  const Result<std::optional<ClusterMap>> stored = load_map(*settings);
  if (!stored) return stored.error();
  if (!*stored && nodes.seeds.empty()) return configured;
  const Result<std::optional<cluster::Identity>> identity = load_identity(*settings);
  if (!identity) return identity.error();
  // A founder that still has its node lines need not ask anybody.
  if (!*stored && *identity && !(*identity)->document.empty() && !nodes.self().host.empty()) {
    nodes.seeds.clear();
    return SettingsSnapshot(settings);
  }
  const cluster::MapNode* const self = *stored ? (*stored)->find(nodes.me) : nullptr;
  const Result<SeedAnswer> known = *stored ? SeedAnswer{**stored, self != nullptr ? self->host : "localhost"}
                                           : ask_seeds(*settings, fetch_map_request(0));
  if (!known) return known.error();
  if (Result<> filled = fill_in(*settings, known->map, known->own_host); !filled) return filled.error();
  // The configuration may not have had this node's address.
  if (Result<> closed = check_cluster_port(*settings); !closed) return closed.error();
  return SettingsSnapshot(settings);
}

Result<std::optional<ClusterMap>> starting_map(Node& node, const cluster::Document& document, consensus::PeerId disk) {
  const SettingsSnapshot settings = node.settings();
  Result<std::optional<ClusterMap>> map = load_map(*settings);
  if (!map) return map;
  if (!*map && !settings->cluster->seeds.empty()) {
    for (const ShardId id : node.slot_table().open_ids()) {
      if (shard_of(node, id).founded_as())
        return cannot_start("`cluster join` needs an empty directory, or else this node's `cluster node` lines");
    }
    Result<SeedAnswer> joined = ask_seeds(*settings, join_request(*settings));
    if (!joined) return joined.error();
    *map = std::move(joined->map);
    if (Result<> stored = store_map(*settings, **map); !stored) return stored.error();
  } else if (!*map && !document.empty()) {
    *map = cluster::first_map(document, *settings->cluster, node.layouts().layout());
    if (Result<> kept = keep_single_node_logs(node, **map); !kept) return kept.error();
  } else if (*map && (*map)->find(settings->cluster->me) == nullptr) {
    if (Result<> restored = restore_last_map(node, **map, disk); !restored) return restored.error();
  }
  if (Result<> complete = check_replicas(node, *map, disk); !complete) return complete.error();
  if (!settings->forced_survivors) {
    end_forced_starts(node);
    return map;
  }
  const Result<> forced =
      *map ? begin_forced_start(node, **map) : cannot_start("the directory has no data of a cluster");
  if (!forced) return cannot_start("--force-new-cluster: " + forced.error().message);
  return map;
}

cluster::Node advertised_self(const Settings& settings) {
  cluster::Node self = settings.cluster->self();
  if (!settings.announce_ip.empty()) self.host = settings.announce_ip;
  if (settings.announce_port != 0) self.port = settings.announce_port;
  if (settings.announce_bus_port != 0) self.cluster_port = settings.announce_bus_port;
  return self;
}

std::vector<std::string> fetch_map_request(cluster::Epoch known) {
  return {std::string(kMapMessage), std::string(kMapMessageVersion), "fetch", std::to_string(known)};
}

std::vector<std::string> join_request(const Settings& settings) {
  const cluster::Node self = advertised_self(settings);
  return {std::string(kMapMessage), std::string(kMapMessageVersion), "join",
          "node " + self.name + ' ' + cluster::host_and_port(self.host, self.port) + " cluster-port " +
              std::to_string(self.cluster_port) + (self.zone.empty() ? "" : " zone " + self.zone)};
}

}  // namespace capstan
