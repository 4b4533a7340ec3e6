#include "server/commands/admin/cluster/presentation.h"

#include <algorithm>
#include <map>
#include <utility>

#include "server/client/client_set.h"
#include "server/node/node.h"
#include "server/node/sentinel/leader_watch.h"
#include "server/node/sentinel/sentinel_users.h"
#include "server/node/worker/worker.h"

namespace capstan {
namespace {

bool uses_plain_port(const Session& session, Quirk quirk) {
  return session.library.has(quirk) && session.listener == ListenerKind::kPlain &&
         session.host.settings().cluster.has_value();
}

struct ReplicaCount {
  uint32_t all = 0;
  uint32_t reached = 0;
};

// Hints do not count, because reads do not see them.
bool reaches_quorum(const Topology& topology, const ShardStatus& shard, const Quorum& quorum) {
  const auto site_of = [&](const Topology::Member& member) {
    return quorum.per_data_centre() ? member.node->data_centre() : std::string_view();
  };
  std::map<std::string_view, ReplicaCount> sites;
  for (const Topology::Holder& holder : topology.holders(shard)) {
    ReplicaCount& count = sites[site_of(*holder.member)];
    ++count.all;
    if (!holder.member->failing && !holder.rebuilding) ++count.reached;
  }
  const auto is_met = [&quorum](const auto& site) { return site.second.reached >= quorum.needed(site.second.all); };
  const auto own = sites.find(site_of(topology.self()));
  if (quorum.kind == Quorum::Kind::kLocalQuorum && own != sites.end()) return is_met(*own);
  return !sites.empty() && std::ranges::all_of(sites, is_met);
}

bool serves_weak_level(const BasicConsistency& level, const Topology& topology, const Settings& settings) {
  if (level.level == Level::kStrong) return false;
  const auto or_default = [&level](const Quorum& given, const Quorum& of_eventual) {
    return given.is_set() ? given : level.level == Level::kEventual ? of_eventual : Quorum{Quorum::Kind::kNumber, 1};
  };
  const Quorum read = or_default(level.read, settings.eventual_read_quorum);
  const Quorum write = or_default(level.write, settings.eventual_write_quorum);
  const Quorum good{Quorum::Kind::kNumber, 1 + (settings.min_replicas.enabled() ? settings.min_replicas.replicas : 0)};
  return std::ranges::all_of(topology.shards(), [&](const ShardStatus& shard) {
    return reaches_quorum(topology, shard, read) && reaches_quorum(topology, shard, write) &&
           reaches_quorum(topology, shard, good);
  });
}

bool may_come_through_sentinel(const Session& session) {
  const Settings& settings = session.host.settings();
  return appears_standalone(session) && settings.reported_primary == ReportedPrimary::kAuto &&
         (settings.sentinel_port != 0 || settings.tls_sentinel_port != 0);
}

// The connection itself does not tell whether its client has found the node through Sentinel.
void choose_role_by_sentinel_use(Session& session, std::function<void(ReportedRole)> done) {
  Worker& home = worker_of(session);
  find_sentinel_user(home, session.peer_host(), [&home, id = session.id, report = std::move(done)](bool uses_sentinel) {
    Connection* const connection = home.clients().find(id);
    if (connection == nullptr) return report(ReportedRole::kOwn);
    connection->session.uses_sentinel = uses_sentinel;
    report(reported_role(connection->session));
  });
}

}  // namespace

bool appears_standalone(const Session& session) { return uses_plain_port(session, Quirk::kNeedsStandalone); }

ReportedRole reported_role(const Session& session) {
  const bool standalone = appears_standalone(session);
  if (!standalone && !uses_plain_port(session, Quirk::kNeedsOnePrimary)) return ReportedRole::kOwn;
  const ReportedPrimary configured = session.host.settings().reported_primary;
  if (configured == ReportedPrimary::kSelf) return ReportedRole::kPrimary;
  if (configured == ReportedPrimary::kLeader) return ReportedRole::kSolePrimary;
  // Sentinel names one master, and the client connects to the replicas too.
  if (session.uses_sentinel) return ReportedRole::kSolePrimary;
  // A standalone client picks one of several primaries. It should pass over a node that is cut off.
  return standalone ? ReportedRole::kPrimaryInMajority : ReportedRole::kOwn;
}

ReportedRole role_for_level(ReportedRole role, const BasicConsistency& level, const Topology& topology,
                            const Settings& settings) {
  const bool stays = role == ReportedRole::kPrimaryInMajority && serves_weak_level(level, topology, settings);
  return stays ? ReportedRole::kPrimary : role;
}

void choose_reported_role(Session& session, std::function<void(ReportedRole)> done) {
  if (may_come_through_sentinel(session)) return choose_role_by_sentinel_use(session, std::move(done));
  // The client looks for its primary once, as the last step of connecting.
  constexpr int64_t kHandshakeMs = 5000;
  Worker& home = worker_of(session);
  const bool connecting =
      !std::exchange(session.asked_for_role, true) && home.monotonic_now_ms() - session.created_ms < kHandshakeMs;
  if (!connecting || !uses_plain_port(session, Quirk::kNeedsOnePrimary) ||
      home.settings().reported_primary != ReportedPrimary::kAuto) {
    return done(reported_role(session));
  }
  const std::string host(session.peer_host());
  home.post(0, [host, index = home.index(), report = std::move(done)](Worker& first) {
    first.leader_watch().roles().choose(host.empty() ? "local" : host, [&first, index, report](ReportedRole role) {
      first.post(index, [report, role](Worker&) { report(role); });
    });
  });
}

}  // namespace capstan
