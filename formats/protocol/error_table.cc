#include "formats/protocol/error_table.h"

#include "resp/writer.h"

namespace capstan {

std::span<const ErrorClass> error_table() {
  using Cause = ErrorClass::Cause;
  using Effect = ErrorClass::Effect;
  using Reason = ErrorClass::Reason;
  using Retry = ErrorClass::Retry;
  static constexpr ErrorClass kErrors[] = {
      {"TRYAGAIN", 503, Cause::kInterrupted, Retry::kByLibraries},
      {"UNCERTAIN", 504, Cause::kQuorum, Retry::kNever, Effect::kApplied, Reason::kOther, " replicas acknowledged"},
      {"UNCERTAIN", 504, Cause::kInterrupted, Retry::kNever, Effect::kUnknown},
      {"CLUSTERDOWN", 503, Cause::kShardDown, Retry::kByLibraries},
      {"NOREPLICAS Not enough good replicas", 503, Cause::kReplicas, Retry::kByLibraries, Effect::kNone,
       Reason::kClosedShard},
      // From a replica of release 0.8, during a rolling upgrade.
      {"NOREPLICAS", 504, Cause::kQuorum, Retry::kByLibraries, Effect::kApplied, Reason::kOther,
       " replicas acknowledged"},
      {"NOREPLICAS", 503, Cause::kQuorum, Retry::kByLibraries},
      {"STALE", 503, Cause::kReplicas},
      {"LOADING", 503, Cause::kLoading, Retry::kByLibraries, Effect::kNone, Reason::kClosedShard},
      {"READONLY", 503, Cause::kServerState, Retry::kByLibraries, Effect::kNone, Reason::kClosedShard},
      {"OVERLOADED", 503, Cause::kServerState, Retry::kNever, Effect::kNone, Reason::kOverload},
      {"MISCONF", 503, Cause::kServerState, Retry::kNever, Effect::kNone, Reason::kFullDisk},
      {"CORRUPT", 503, Cause::kServerState},
      {"OOM", 503, Cause::kMemory},
      {"BUSY", 503, Cause::kServerState},
      {"ERR the command was executed,", 413, Cause::kRequest, Retry::kNever, Effect::kApplied},
      {"ERR ID: this was executed,", 400, Cause::kRequest, Retry::kNever, Effect::kApplied},
      {.first_words = "ERR", .http_status = 400, .reason = Reason::kInvalid},
      {.first_words = "NOSCRIPT", .http_status = 400, .reason = Reason::kMissingScript},
      {"EXECABORT", 400},
      {"NOAUTH", 401},
      {"WRONGPASS", 401},
      {"DENIED", 403},
      {.first_words = "NOPERM", .http_status = 403, .reason = Reason::kPermission},
      {.first_words = "CONFLICT", .http_status = 409, .reason = Reason::kConflict},
      {"WRONGTYPE", 409},
      {"MISMATCH", 412},
  };
  return kErrors;
}

const ErrorClass& classify_error(std::string_view message) {
  for (const ErrorClass& row : error_table()) {
    if (!message.starts_with(row.first_words)) continue;
    const std::string_view rest = message.substr(row.first_words.size());
    if ((rest.empty() || rest[0] == ' ') && rest.contains(row.marker)) return row;
  }
  return kUnlistedError;
}

std::string_view without_exec_abort(std::string_view message) {
  return message.starts_with(kExecAbortPrefix) ? message.substr(kExecAbortPrefix.size()) : message;
}

bool is_refusal_reply(std::string_view replies) {
  if (!replies.starts_with('-')) return false;
  const ErrorClass& error = classify_error(without_exec_abort(replies.substr(1, replies.find('\r') - 1)));
  return error.is_temporary_refusal() || error.reason == ErrorClass::Reason::kMissingScript;
}

std::string encode_error(std::string_view message) {
  resp::OutputBuffer out;
  resp::Writer(out, resp::Protocol::kResp2).error(message);
  return std::string(out.view());
}

}  // namespace capstan
