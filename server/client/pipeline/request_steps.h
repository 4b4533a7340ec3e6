// Describes a request as the Pipeline needs it. An EXEC stands for the commands in the session's queue.
#pragma once

#include <algorithm>

#include "server/client/access_control.h"
#include "server/client/client_host.h"
#include "server/client/command_checks.h"
#include "server/client/pipeline/pipeline_run.h"
#include "server/commands/data/common/scan_across_shards.h"
#include "server/table/key_positions.h"

namespace capstan {

// Even a script that only reads must not overtake a write, because it may read any shard.
inline constexpr uint32_t kEffectFlags = kWrite | kMayReplicate | kScripting;

inline RequestStep shard_step(uint32_t flags, uint32_t target, const BasicConsistency& consistency) {
  return {.target = target,
          .level = consistency.level,
          .has_effect = (flags & kEffectFlags) != 0,
          .has_script = (flags & kScripting) != 0,
          .publishes = (flags & kPubsub) != 0,
          .needs_recency = consistency.read.is_set(),
          .timeout_ms = consistency.timeout_ms};
}

inline bool reads_before_writing(const Session& session, const CommandSpec& spec,
                                 std::span<const std::string_view> words) {
  if (!spec.is(kRunsTransaction)) return needs_current_data(spec, words);
  return std::ranges::any_of(session.queue, [](const TransactionCommand& each) {
    return needs_current_data(*each.spec, each.arguments.words());
  });
}

// Commands that change or report the state of the server wait for all earlier ones. TIME and the like report none.
inline RequestStep connection_step(const CommandSpec& spec, uint32_t flags, Level level) {
  const bool has_effect =
      (flags & (kEffectFlags | kPubsub | kAdmin)) != 0 || (spec.is(kServerState) && (spec.flags & kFast) == 0);
  return {.target = (spec.flags & kPubsub) != 0 ? RequestStep::kChannels : RequestStep::kServer,
          .level = level,
          .has_effect = has_effect,
          .publishes = is_publication(spec),
          .is_independent = !has_effect && spec.keys.first == 0};
}

// Whether the session's next EXEC is a single task, which leaves nothing to do on the connection but to count the
// receivers of its messages. MONITOR shows a transaction when it has run, and EXEC answers a command that the user may
// no longer run on the connection.
inline bool lets_others_pass_exec(const Session& session) {
  bool publishes = false;
  const auto is_plain = [&](const TransactionCommand& each) {
    publishes |= is_publication(*each.spec);
    const bool runs_in_shard = each.spec->scope != Scope::kConnection && (each.spec->flags & (kAdmin | kPubsub)) == 0;
    return (runs_in_shard || is_publication(*each.spec)) &&
           AccessControl::allows(session, *each.spec, each.arguments.words());
  };
  if ((session.host.flags() & kMonitored) != 0 || session.queue.empty() || session.queue_failed ||
      !session.watched.empty() || !std::ranges::all_of(session.queue, is_plain))
    return false;
  // A cluster makes the messages a part of the transaction's record, if there is one.
  return !publishes || (session.host.settings().cluster && std::ranges::any_of(session.queue, [](const auto& each) {
                          return (each.spec->flags & kWrite) != 0;
                        }));
}

// `route` is nullptr if the request cannot be routed.
inline RequestStep step_of(const Session& session, const CommandChecks::Request& request, const Router::Route* route) {
  const CommandSpec& spec = *request.spec;
  const uint32_t flags = CommandChecks::flags_of(session, spec);
  const bool uses_shards =
      spec.scope != Scope::kConnection || (spec.is(kRunsTransaction | kWatchesKeys) &&
                                           ((flags & (kPubsub | kAdmin)) == 0 || lets_others_pass_exec(session)));
  const bool has_one_shard = route != nullptr && route->parts.empty() && !route->spans && !spec.is(kWatchesKeys);
  RequestStep step =
      uses_shards ? shard_step(flags, has_one_shard ? route->shard : RequestStep::kSeveralShards, request.consistency)
                  : connection_step(spec, flags, request.consistency.level);
  step.needs_recency |= !request.consistency.is_basic();
  step.spans = route != nullptr && route->spans;
  step.scans = route != nullptr && !route->parts.empty() && ScanAcrossShards::applies_to(spec);
  return step;
}

// Precondition: the request can be routed. PipelineRun::takes() has the last word on kInRun.
inline Queueing queueing_of(const Session& session, const CommandChecks::Request& request, const RequestStep& step) {
  const CommandSpec& spec = *request.spec;
  if (session.connection.gateway() != nullptr) return Queueing::kNo;
  if (step.is_publication()) return Queueing::kInRun;
  // MONITOR shows a script's calls when they run, and the later requests when they are queued.
  if (step.has_script && (session.host.flags() & kMonitored) != 0) return Queueing::kNo;
  const bool is_one_task = spec.is(kRunsTransaction)
                               ? lets_others_pass_exec(session)
                               : spec.scope != Scope::kConnection && (spec.flags & (kAdmin | kChangeFeed)) == 0 &&
                                     !spec.is(kChangesImportMarks) && !may_block(spec, request.words);
  if (!is_one_task) return Queueing::kNo;
  return step.is_strong() ? Queueing::kInRun : Queueing::kAlone;
}

}  // namespace capstan
