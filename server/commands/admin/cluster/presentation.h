// How a node of a cluster presents itself to client libraries that would not work with its usual INFO and ROLE.
#pragma once

#include <functional>

#include "server/admin/topology.h"
#include "server/client/reported_role.h"
#include "server/client/session.h"

namespace capstan {

// True if the client must not learn that this is a cluster, because it would then apply Redis Cluster's limits.
bool appears_standalone(const Session& session);

ReportedRole reported_role(const Session& session);

// A node that is cut off stays a primary for a client whose level it can still serve, because some libraries refuse to
// write without one. `level` is the connection's.
ReportedRole role_for_level(ReportedRole role, const BasicConsistency& level, const Topology& topology,
                            const Settings& settings);

// For INFO REPLICATION: as reported_role(), but asks the other nodes if the role depends on what the client does there.
// Calls `done` on the session's worker, perhaps before it returns; the session may be gone by then.
void choose_reported_role(Session& session, std::function<void(ReportedRole)> done);

}  // namespace capstan
