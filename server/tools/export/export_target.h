// One connection to the server that a live export writes, and the export's state there. After a failure, a new
// connection finds out which batches the server has.
#pragma once

#include "server/tools/export/export_position.h"
#include "server/tools/export/target_script.h"
#include "server/tools/export/target_support.h"

namespace capstan::tools {

struct TargetWrites {
  std::vector<std::vector<std::string>> functions;  // FUNCTION commands, which a script cannot call
  Operations operations;
};

// Whether a new connection may succeed.
bool is_transient_at_target(const ReplyError& error);

class ExportTarget {
 public:
  // Changes no key.
  explicit ExportTarget(const ConnectionOptions& options);

  ServerConnection& server() { return server_; }
  const TargetFeatures& features() const { return features_; }

  // --- as of the construction
  const std::optional<ExportPosition>& position() const { return position_; }
  // The error that has left a batch half applied; empty if there was none.
  const std::string& failure() const { return failure_; }
  // Whether this process wrote last.
  bool is_own() const { return is_own_; }

  bool has_data();
  // Returns the error that FUNCTION LOAD would reply, or an empty string.
  std::string check_library(std::string_view source);
  // Up to ten keys for which the source answers CONFLICT.
  std::vector<std::string> conflicted_keys();

  // Deletes all keys and functions.
  void clear();
  // Queues the writes in a MULTI, which the next commit() executes. Returns false if the queue has no room for them.
  bool queue(const TargetWrites& writes, const ExportPosition& position);
  bool has_queue() const { return transaction_.has_value(); }
  // Keeps the target from closing an idle MULTI.
  void keep_alive();
  // Applies both atomically. Throws ReplyError with SUPERSEDED if another connection has written since.
  void commit(const TargetWrites& writes, const ExportPosition& position) { run(writes, to_bytes(position)); }
  // Restores the TTLs, and deletes the export's own keys. It can be repeated.
  void finish(ExportPosition position);

 private:
  // An empty position deletes the state.
  std::vector<std::string> run(const TargetWrites& writes, const std::string& position);
  resp::Reply send_script(ServerConnection& server, const Operations& operations, const std::string& position);
  void add_to_transaction(const TargetWrites& writes, const std::string& position);
  void execute_transaction();

  enum class Queued : uint8_t { kScript, kFunction, kMayFail };

  const ConnectionOptions options_;
  ServerConnection server_;
  std::optional<ServerConnection> transaction_;  // inside a MULTI
  std::vector<Queued> queued_;
  size_t queued_bytes_ = 0;
  TargetFeatures features_;
  std::string script_sha_;
  std::string token_;
  std::optional<ExportPosition> position_;
  std::string failure_;
  bool is_own_ = false;
};

}  // namespace capstan::tools
