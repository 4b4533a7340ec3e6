// One connection to the server that a live export writes, and the export's state there. After a failure, a new
// connection finds out which batches the server has.
#pragma once

#include "tools/connection/redis_fence.h"
#include "tools/export/export_position.h"
#include "tools/export/target_script.h"
#include "tools/export/target_support.h"

namespace capstan::tools {

struct TargetWrites {
  std::vector<std::vector<std::string>> functions;  // FUNCTION commands, which a script cannot call
  Operations operations;
};

// What has happened to the target since the export's last batch.
enum class Disturbance : uint8_t {
  kNone,
  kRestart,  // or a failover. It has as many keys as before, but its counters cannot show that they are unchanged.
  kChanges,  // another client has written, or keys were evicted
};

inline constexpr const char* kChangedTargetError = "the target has evicted keys, or another client has written to it";

class ExportTarget {
 public:
  // Changes no key.
  explicit ExportTarget(const ConnectionOptions& options);

  const ConnectionOptions& options() const { return options_; }
  ServerConnection& server() { return server_; }
  const TargetFeatures& features() const { return features_; }
  // The fence that an import has raised. The export writes through it.
  const std::optional<RedisFence>& fence() const { return fence_; }

  // --- as of the construction
  const std::optional<ExportPosition>& position() const { return position_; }
  // The error that has left a batch half applied; empty if there was none.
  const std::string& failure() const { return failure_; }
  // Whether this process wrote last.
  bool is_own() const { return is_own_; }
  Disturbance disturbance() const { return disturbance_; }

  bool has_data();
  // Returns a text that changes with every write to the server, and with every restart. It begins with the run_id.
  // It is empty unless the server has TargetFeatures::write_commands.
  std::string write_count() { return read_state()[kCurrentCount]; }
  // Returns the error that FUNCTION LOAD would reply, or an empty string.
  std::string check_library(std::string_view source);
  // Up to ten keys for which the source answers CONFLICT.
  std::vector<std::string> conflicted_keys();

  // Stores the first position of a new export, whatever has happened to the target. With `clears` it deletes all keys
  // in the same step.
  void begin(const ExportPosition& position, bool clears);
  // Queues the writes in a MULTI, which the next commit() executes. Returns false if they need commit() instead.
  bool queue(const TargetWrites& writes, const ExportPosition& position);
  bool has_queue() const { return transaction_.has_value(); }
  // Keeps the target from closing an idle MULTI.
  void keep_alive();
  // Applies both atomically. Throws ReplyError with kSuperseded if another export has written since, and with
  // kDisturbed if anything else has changed the target.
  void commit(const TargetWrites& writes, const ExportPosition& position) {
    run(writes, to_bytes(position), Mode::kWrite);
  }
  // Restores the TTLs, and deletes the export's keys other than its state. It can be repeated. With `as_it_is`, these
  // two accept changes by others.
  void restore(ExportPosition position, bool as_it_is);
  // Deletes the state.
  void end(bool as_it_is) { run({}, "", as_it_is ? Mode::kUnchecked : Mode::kFree); }
  // Returns what write_count() will be after end(). It is known in advance, because the reply to end() may get lost.
  std::string count_after_end();

 private:
  enum StateField : uint8_t { kToken, kPosition, kError, kStoredCount, kStoredKeys, kCurrentCount, kCurrentKeys };
  enum class Mode : uint8_t {
    kWrite,
    kFree,       // runs also above maxmemory, because it frees memory
    kUnchecked,  // as kFree, and accepts changes by others
  };
  enum class Queued : uint8_t { kScript, kFunction, kMayFail };

  std::vector<std::string> read_state();
  Disturbance find_disturbance(const std::vector<std::string>& state);
  Json call(const std::vector<std::string>& write);
  // An empty position deletes the state.
  std::vector<std::string> run(const TargetWrites& writes, const std::string& position, Mode mode);
  resp::Reply send_script(ServerConnection& server, const TargetWrites& writes, const std::string& position, Mode mode);
  void write_functions_through_fence(const TargetWrites& writes);
  void add_to_transaction(const TargetWrites& writes, const std::string& position, Mode mode);
  std::vector<std::string> execute_transaction();
  [[noreturn]] void fail_batch(const std::string& problem);

  const ConnectionOptions options_;
  ServerConnection server_;
  std::optional<ServerConnection> transaction_;  // inside a MULTI
  std::vector<Queued> queued_;
  size_t queued_bytes_ = 0;
  TargetFeatures features_;
  std::optional<RedisFence> fence_;
  std::string script_sha_;
  std::string token_;
  std::optional<ExportPosition> position_;
  std::string failure_;
  bool is_own_ = false;
  Disturbance disturbance_ = Disturbance::kNone;
};

}  // namespace capstan::tools
