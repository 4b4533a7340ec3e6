// POST /command: any command, a pipeline, or a transaction with conditions.
//
// A request runs in two steps. The first has no effect on data: SELECT, WATCH, the reads of the conditions, and MULTI.
// The commands follow only if all of that has succeeded, so they never run in another database or outside their
// transaction.
#pragma once

#include "server/http/routes.h"

namespace capstan::http {

Exchange post_command(ApiCall& call);

}  // namespace capstan::http
