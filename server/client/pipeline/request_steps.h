// Describes a request as the Pipeline needs it. An EXEC stands for the commands in the session's queue.
#pragma once

#include <algorithm>

#include "server/client/client_host.h"
#include "server/client/command_checks.h"
#include "server/client/pipeline/pipeline_run.h"

namespace capstan {

// Even a script that only reads must not overtake a write, because it may read any shard.
inline constexpr uint32_t kEffectFlags = kWrite | kMayReplicate | kScripting;

inline EffectOrder::Step shard_step(uint32_t flags, uint32_t target, const BasicConsistency& consistency) {
  return {target, consistency.level,     (flags & kEffectFlags) != 0, (flags & kScripting) != 0,
          false,  consistency.timeout_ms};
}

// Commands that change or report the state of the server wait for all earlier ones.
inline EffectOrder::Step connection_step(const CommandSpec& spec, uint32_t flags, Level level) {
  const bool has_effect = (flags & (kEffectFlags | kPubsub | kAdmin)) != 0 || spec.is(kServerState);
  return {.target = (spec.flags & kPubsub) != 0 ? EffectOrder::kChannels : EffectOrder::kServer,
          .level = level,
          .has_effect = has_effect,
          .is_independent = !has_effect && (spec.flags & kFast) != 0 && spec.keys.first == 0};
}

// `route` is nullptr if the request cannot be routed.
inline EffectOrder::Step step_of(const Session& session, const CommandChecks::Request& request,
                                 const Router::Route* route) {
  const CommandSpec& spec = *request.spec;
  const uint32_t flags = CommandChecks::flags_of(session, spec);
  const bool uses_shards = spec.scope != Scope::kConnection ||
                           (spec.is(kRunsTransaction | kWatchesKeys) && (flags & (kPubsub | kAdmin)) == 0);
  const bool has_one_shard = route != nullptr && route->parts.empty() && !route->spans && !spec.is(kWatchesKeys);
  EffectOrder::Step step =
      uses_shards ? shard_step(flags, has_one_shard ? route->shard : EffectOrder::kSeveralShards, request.consistency)
                  : connection_step(spec, flags, request.consistency.level);
  step.spans = route != nullptr && route->spans;
  return step;
}

// Whether the session's next EXEC is a single task, which leaves nothing to do on the connection afterwards. MONITOR
// shows a transaction when it has run, and EXEC answers a command that the user may no longer run on the connection.
inline bool lets_others_pass_exec(const Session& session) {
  const auto is_plain = [&session](const TransactionCommand& each) {
    return each.spec->scope != Scope::kConnection && (each.spec->flags & (kAdmin | kPubsub)) == 0 &&
           AccessControl::allows(session, *each.spec, each.arguments.words());
  };
  return (session.host.flags() & kMonitored) == 0 && !session.queue.empty() && !session.queue_failed &&
         session.watched.empty() && !session.has(kTracking) && std::ranges::all_of(session.queue, is_plain);
}

inline bool fits_run(const Session& session, const CommandChecks::Request& request) {
  const Router& router = session.host.router();
  const auto fits = [&router](const TransactionCommand& each) {
    return PipelineRun::takes(*each.spec, each.arguments.words(), router);
  };
  if (!PipelineRun::takes(request.consistency)) return false;
  return request.spec->is(kRunsTransaction) ? lets_others_pass_exec(session) && std::ranges::all_of(session.queue, fits)
                                            : PipelineRun::takes(*request.spec, request.words, router);
}

}  // namespace capstan
