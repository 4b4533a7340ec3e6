// POST /batch: the operations run as one transaction, or during a rolling upgrade as one for each shard.
#pragma once

#include "server/http/routes.h"

namespace capstan::http {

Exchange post_batch(ApiCall& call);

}  // namespace capstan::http
