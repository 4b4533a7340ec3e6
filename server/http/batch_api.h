// POST /batch: the operations run as one transaction.
#pragma once

#include "server/http/routes.h"

namespace capstan::http {

Exchange post_batch(ApiCall& call);

}  // namespace capstan::http
