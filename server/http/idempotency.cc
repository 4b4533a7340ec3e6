#include "server/http/idempotency.h"

#include "server/acl/user.h"
#include "server/client/client_host.h"

namespace capstan::http {

std::string_view usable_idempotency_key(const ApiCall& call) {
  const std::string_view key = call.request.header("idempotency-key");
  const bool is_usable = !key.empty() && !call.request.only_reads() &&
                         find_command("consistency") == &command_by_full_name("consistency");  // rename-command
  return is_usable ? key : std::string_view();
}

Header idempotency_header(const Request& request, KeyCoverage coverage) {
  if (coverage == KeyCoverage::kWhole || request.only_reads() || request.header("idempotency-key").data() == nullptr)
    return {};
  return {"Capstan-Idempotency", coverage == KeyCoverage::kPart ? "partial" : "ignored"};
}

// SCRIPT EXISTS only carries the digest, and has no effect. It needs no key, so all shards remember the same command,
// which a split or merge requires.
std::unique_ptr<Task> claim_task(const ShardCalls& calls, const Session& session, const KeyClaim& claim,
                                 ShardId shard) {
  Consistency consistency{{.timeout_ms = claim.timeout_ms}};
  consistency.id = RequestId{claim.key, kTokenSerial};
  consistency.id->bind_token(session.user->name(), session.host.settings().once_ttl_ms);
  return calls.command(shard, {"script", "exists", std::to_string(claim.digest)}, consistency, session.database);
}

}  // namespace capstan::http
