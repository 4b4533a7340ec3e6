#include "tools/connection/reply_error.h"

#include "formats/protocol/error_table.h"

namespace capstan::tools {
namespace {

struct KindRow {
  std::string_view start;
  ErrorKind kind;
  std::string_view end = {};
};

// The first row that matches counts. The rows cover what the server's table lacks: the errors of Redis, those of the
// tools' own commands, and the causes for which a tool has its own remedy.
constexpr KindRow kKindRows[] = {
    {"NOPERM this user has no permissions to access one of the keys", ErrorKind::kKeyDenied},
    {"NOPERM", ErrorKind::kDenied},
    {"NOAUTH", ErrorKind::kUnauthenticated},
    {"WRONGPASS", ErrorKind::kUnauthenticated},
    {"DENIED", ErrorKind::kUnauthenticated},
    {"ERR unknown command", ErrorKind::kUnsupported},
    {"ERR unknown subcommand", ErrorKind::kUnsupported},
    {"ERR Unknown subcommand", ErrorKind::kUnsupported},
    {"ERR node", ErrorKind::kUnsupported, "upgrade it"},
    {"TRYAGAIN imports cannot be marked", ErrorKind::kUpgrading},
    {"ERR max number of clients", ErrorKind::kTooManyClients},
    {"MASTERDOWN", ErrorKind::kTemporary},
    {"READONLY", ErrorKind::kReadOnly},
    {kNoReplicasError, ErrorKind::kNoReplicas},
    {"MISCONF", ErrorKind::kDiskFull},
    {"CORRUPT", ErrorKind::kDamaged},
    {"WRONGTYPE", ErrorKind::kWrongType},
    {"BUSYKEY", ErrorKind::kKeyExists},
    {"MOVED", ErrorKind::kRedirected},
    {"ASK", ErrorKind::kRedirected},
    {"NOSCRIPT", ErrorKind::kNoScript},
    {"ERR another split or merge is running", ErrorKind::kOtherTransfer},
    {"ERR there is no such shard", ErrorKind::kNoSuchShard},
    {"GAP", ErrorKind::kOlderState, "older state"},
    {"GAP", ErrorKind::kGap},
    {"ERR the source is a different cluster", ErrorKind::kOtherCluster},
    {"PROMOTED", ErrorKind::kPromoted},
    {"ERR another process", ErrorKind::kSuperseded},
    {"SUPERSEDED", ErrorKind::kSuperseded},
    {"DISTURBED", ErrorKind::kDisturbed},
    {"INCOMPLETE", ErrorKind::kIncomplete},
};

}  // namespace

ErrorKind kind_of_error(std::string_view message) {
  if (message.starts_with(kUncertainPipelinePrefix)) message.remove_prefix(kUncertainPipelinePrefix.size());
  if (message.starts_with(kExecAbortPrefix)) message.remove_prefix(kExecAbortPrefix.size());
  for (const KindRow& row : kKindRows) {
    if (message.starts_with(row.start) && message.ends_with(row.end)) return row.kind;
  }
  switch (classify_error(message).cause) {
    case ErrorClass::Cause::kRequest:
      return ErrorKind::kInvalid;
    case ErrorClass::Cause::kMemory:
      return ErrorKind::kOutOfMemory;
    case ErrorClass::Cause::kLoading:
      return ErrorKind::kLoading;
    default:
      return ErrorKind::kTemporary;
  }
}

}  // namespace capstan::tools
