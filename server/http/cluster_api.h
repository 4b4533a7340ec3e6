// The endpoints about the node and its view of the cluster.
#pragma once

#include "server/http/routes.h"

namespace capstan::http {

Exchange get_cluster_status(ApiCall& call);
Exchange get_cluster_nodes(ApiCall& call);
Exchange get_cluster_leader(ApiCall& call);
Exchange get_health(ApiCall& call);
Exchange get_ready(ApiCall& call);
Exchange get_metrics(ApiCall& call);

}  // namespace capstan::http
