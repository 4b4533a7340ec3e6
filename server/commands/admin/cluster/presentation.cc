#include "server/commands/admin/cluster/presentation.h"

#include <utility>

#include "server/admin/local_master.h"
#include "server/admin/served_levels.h"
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
  // Clients check the role of the node that their sentinel has named.
  if (session.listener == ListenerKind::kPlain && has_local_master(session)) return ReportedRole::kPrimary;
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
