#include "server/process/error_table.h"

#include "resp/writer.h"

namespace capstan {

std::span<const ErrorClass> error_table() {
  using Cause = ErrorClass::Cause;
  using Effect = ErrorClass::Effect;
  static constexpr ErrorClass kErrors[] = {
      {"TRYAGAIN", 503, Cause::kInterrupted, RetryGuard::kUnavailable},
      {"UNCERTAIN", 504, Cause::kInterrupted, RetryGuard::kNone, Effect::kUnknown},
      {"CLUSTERDOWN", 503, Cause::kShardDown, RetryGuard::kUnavailable},
      {"NOREPLICAS Not enough good replicas", 503, Cause::kReplicas, RetryGuard::kAll},
      {"NOREPLICAS", 504, Cause::kQuorum, RetryGuard::kAll, Effect::kApplied, " replicas acknowledged"},
      {"NOREPLICAS", 503, Cause::kQuorum, RetryGuard::kAll},
      {"STALE", 503, Cause::kReplicas},
      {"LOADING", 503, Cause::kLoading, RetryGuard::kRefusals},
      {"READONLY", 503, Cause::kServerState, RetryGuard::kRefusals},
      {"OVERLOADED", 503, Cause::kServerState},
      {"MISCONF", 503, Cause::kServerState},
      {"CORRUPT", 503, Cause::kServerState},
      {"OOM", 503, Cause::kMemory},
      {"BUSY", 503, Cause::kServerState},
      {"ERR the command was executed,", 413, Cause::kRequest, RetryGuard::kNone, Effect::kApplied},
      {"ERR ID: this was executed,", 400, Cause::kRequest, RetryGuard::kNone, Effect::kApplied},
      {"ERR", 400},
      {"EXECABORT", 400},
      {"NOAUTH", 401},
      {"WRONGPASS", 401},
      {"DENIED", 403},
      {"NOPERM", 403},
      {"CONFLICT", 409},
      {"WRONGTYPE", 409},
      {"MISMATCH", 412},
  };
  return kErrors;
}

const ErrorClass& classify_error(std::string_view message) {
  for (const ErrorClass& row : error_table()) {
    if (!message.starts_with(row.first_words)) continue;
    const std::string_view rest = message.substr(row.first_words.size());
    if ((rest.empty() || rest[0] == ' ') && rest.find(row.marker) != std::string_view::npos) return row;
  }
  return kUnlistedError;
}

std::string encode_error(std::string_view message) {
  resp::OutputBuffer out;
  resp::Writer(out, resp::Protocol::kResp2).error(message);
  return std::string(out.view());
}

}  // namespace capstan
