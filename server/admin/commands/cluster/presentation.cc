#include "server/admin/commands/cluster/presentation.h"

#include <utility>

#include "server/node/node.h"

namespace capstan {
namespace {

bool uses_plain_port(const Session& session, ClientLibrary::Kind library) {
  return session.library.kind() == library && session.listener == ListenerKind::kPlain &&
         session.host.settings().cluster.has_value();
}

}  // namespace

bool appears_standalone(const Session& session) {
  return uses_plain_port(session, ClientLibrary::Kind::kStackExchange);
}

ReportedRole reported_role(const Session& session) {
  const bool standalone = appears_standalone(session);
  if (!standalone && !uses_plain_port(session, ClientLibrary::Kind::kGlide)) return ReportedRole::kOwn;
  const ReportedPrimary configured = session.host.settings().reported_primary;
  if (configured == ReportedPrimary::kSelf) return ReportedRole::kPrimary;
  if (configured == ReportedPrimary::kLeader) return ReportedRole::kSolePrimary;
  // StackExchange.Redis picks one of several primaries. It should pass over a node that is cut off.
  return standalone ? ReportedRole::kPrimaryInMajority : ReportedRole::kOwn;
}

void choose_reported_role(Session& session, std::function<void(ReportedRole)> done) {
  // valkey-glide looks for its primary once, as the last step of connecting.
  constexpr int64_t kHandshakeMs = 5000;
  Worker& home = worker_of(session);
  const bool connecting =
      !std::exchange(session.asked_for_role, true) && home.monotonic_now_ms() - session.created_ms < kHandshakeMs;
  if (!connecting || !uses_plain_port(session, ClientLibrary::Kind::kGlide) ||
      home.settings().reported_primary != ReportedPrimary::kAuto) {
    return done(reported_role(session));
  }
  const std::string host = session.peer_address.substr(0, session.peer_address.rfind(':'));
  home.post(0, [host, index = home.index(), report = std::move(done)](Worker& first) {
    first.leader_watch().roles().choose(host.empty() ? "local" : host, [&first, index, report](ReportedRole role) {
      first.post(index, [report, role](Worker&) { report(role); });
    });
  });
}

}  // namespace capstan
