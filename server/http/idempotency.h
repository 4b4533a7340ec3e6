// The header Idempotency-Key. A request uses the key as its ONCE token if it can. Otherwise it runs without it, unless
// a retry would repeat a write.
//
// Each command of a pipeline has a token of its own, which says nothing about the other commands. So a pipeline first
// claims the key itself in its shards, with a digest of all commands. A shard that knows the key from any other request
// refuses the claim, and refuses other requests after it.
#pragma once

#include "server/client/shard_calls.h"
#include "server/http/routes.h"

namespace capstan::http {

// Returns the request's key. It is empty if there is none, or if the request only reads or cannot use a token.
std::string_view usable_idempotency_key(const ApiCall& call);
// Returns the response header, which has no name if there is no key or it covers the whole request.
Header idempotency_header(const Request& request, KeyCoverage coverage);
// Returns the call that claims the key in one shard. Its reply is an error, or meaningless.
std::unique_ptr<Task> claim_task(const ShardCalls& calls, const Session& session, const KeyClaim& claim, ShardId shard);

}  // namespace capstan::http
