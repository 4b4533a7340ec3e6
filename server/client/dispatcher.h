// From words to effects: finds the command, checks what must be checked, and sends it where it runs. In the ordinary
// state, with no flag set, that is one look-up. Then a shard of this worker writes the reply in place, and the command
// for any other shard joins the batch for its worker.
#pragma once

#include <array>
#include <cstdint>
#include <limits>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "resp/parser.h"
#include "server/client/command_checks.h"
#include "server/client/command_prefetcher.h"
#include "server/client/connection.h"
#include "server/client/operation_meter.h"
#include "server/client/stalled_reads.h"
#include "server/execution/consistency_rules.h"
#include "server/process/stopwatch.h"
#include "server/shard/shard.h"
#include "server/table/gather.h"
#include "server/table/level.h"
#include "server/table/router.h"

namespace capstan {

class ClientHost;

// Routes the commands and the watched keys of an EXEC.
Result<Router::Route> route_transaction(const Session& session, const Consistency& consistency);

// What came from one connection in this turn.
struct Received {
  Connection* connection;
  std::string_view bytes;
};

class Dispatcher {
 public:
  explicit Dispatcher(ClientHost& host);

  // Takes commands off the front of `input` as long as the connection takes any; returns how many bytes are done with.
  size_t process(Connection& connection, std::string_view input);

  // Has the memory on its way that the first command of each will need: connections that send one command at a time
  // then wait for memory together, too.
  void prefetch(std::span<const Received> received);

  // Inside process(), which views the connection's buffers.
  bool is_busy() const { return input_bytes_ != 0; }
  resp::OutputBuffer& scratch() { return scratch_; }
  OperationMeter& meter() { return meter_; }
  StalledReads& stalled_reads() { return stalled_reads_; }
  const ConsistencyRules& consistency_rules() const { return rules_; }

  // Shows a command that has run, or is on its way to its shard, to those who MONITOR.
  void feed_monitors(const Session& session, const CommandSpec& spec, Database database,
                     std::span<const std::string_view> words);

  // Runs a command of scope kConnection; its reply to `out`, or on kLater later to that part of the place.
  Outcome run_on_connection(Connection& connection, const CommandSpec& spec, std::span<const std::string_view> words,
                            resp::OutputBuffer& out, uint64_t place, uint32_t part = 0);

  // Takes the task of the request that is being dispatched, and returns true, if that has to join the Pipeline's queue.
  bool enqueue_if_waiting(Connection& connection, std::unique_ptr<Task>& task);
  // Starts a request from that queue.
  void start_queued(Connection& connection, std::unique_ptr<Task> task);

 private:
  using Request = CommandChecks::Request;
  using Next = CommandChecks::Next;

  static constexpr ShardId kNoShard = std::numeric_limits<ShardId>::max();

  // A command that has been parsed, with what was found out about it ahead of its turn.
  struct Parsed {
    resp::Arguments words;
    std::span<const std::string_view> command;  // `words` without a CONSISTENCY prefix
    std::optional<BasicConsistency> level;      // of that prefix
    size_t end = 0;                             // of its bytes in the input
    const CommandSpec* spec = nullptr;
    bool fast = false;  // it needs none of run_slowly()'s looks
    // Where it runs if it is fast.
    ShardId shard_id = kNoShard;  // kNoShard: on the connection
    Shard* shard = nullptr;       // nullptr: not at a shard of this worker
  };
  // Commands parsed ahead: enough to wait for memory once for all their keys.
  static constexpr size_t kAhead = 16;

  bool take_batch(Connection& connection, std::string_view input, size_t& done);
  bool refuses_for_size(Connection& connection);
  bool take_unfinished(Connection& connection, resp::Outcome outcome);
  void look_ahead(const Session& session, size_t commands);
  void classify(Parsed& parsed);
  void take_level_prefix(Parsed& parsed);
  bool runs_fast(const Session& session, const Parsed& parsed) const;
  void limit_fast_path(ListenerKind listener, size_t commands);
  OperationMeter::Dispatch begin_fast(Connection& connection, const Parsed& parsed, Level level);
  // The next six return false if the command has to wait; nothing has happened then.
  bool run_fast(Connection& connection, const Parsed& parsed);
  bool run_not_at_once(Connection& connection, const Parsed& parsed, const BasicConsistency& consistency);
  bool run_elsewhere(Connection& connection, const Parsed& parsed, const BasicConsistency& consistency,
                     bool needs_leader);
  bool run_split_read(Connection& connection, const Parsed& parsed);
  bool run_slowly(Connection& connection);
  bool route(Connection& connection, Request& request);

  bool batch_needs_other_nodes(const Parsed& parsed) const;
  void request_read_indexes_after(const Parsed& parsed, const Session& session, const BasicConsistency& consistency);
  bool waits_for_slots(const Session& session, const Request& request, const Router::Route& route) const;
  Result<Router::Route> find_route(const Session& session, const Request& request) const;
  void dispatch(Connection& connection, const Request& request, Result<Router::Route>& found);

  // Sets step_ and queues_. Returns false if the request may not begin yet, and has stalled the connection.
  bool admit(Connection& connection, Request& request, const Router::Route* route);
  bool admit_publisher(Connection& connection, const CommandSpec& spec, std::span<const std::string_view> words);
  uint64_t open_place(Connection& connection, const CommandSpec& spec, std::span<const std::string_view> words);

  static void note_write(Session& session, const CommandSpec& spec, Level level);
  void run_connection_command(Connection& connection, const CommandSpec& spec, std::span<const std::string_view> words);
  void send_to_shard(Connection& connection, const Request& request, ShardId shard);
  void send_as_task(Connection& connection, const Request& request, const Router::Route& route);
  // To a place that is open already.
  void scatter(Connection& connection, const Request& request, std::vector<Part>& parts, RequestOrigin origin);
  template <typename Run>
  void run_here(Connection& connection, const CommandSpec& spec, std::span<const std::string_view> words, Shard& shard,
                const BasicConsistency& consistency, const Run& run);
  void run_here(Connection& connection, const CommandSpec& spec, std::span<const std::string_view> words, Shard& shard,
                const BasicConsistency& consistency);
  void send_part(Connection& connection, const Request& request, ShardId shard, std::span<const std::string_view> words,
                 const RequestOrigin& origin);
  static std::unique_ptr<Task> begin_task(Connection& connection, const Request& request, ShardId shard,
                                          std::span<const std::string_view> words, const RequestOrigin& origin);
  void reply_protocol_error(Connection& connection);
  ShardId only_shard(const CommandSpec& spec, std::span<const std::string_view> words);

  ClientHost& host_;
  const ConsistencyRules rules_;
  std::array<Parsed, kAhead> ahead_;
  size_t batch_size_ = 0;   // the commands in ahead_
  size_t input_bytes_ = 0;  // that are being processed
  StalledReads stalled_reads_;
  CommandPrefetcher prefetcher_;
  std::span<const std::string_view> arguments_;  // of the command that is being run
  RequestStep step_;                             // of that command
  bool queues_ = false;                          // that command joins the Pipeline's queue
  resp::OutputBuffer scratch_;
  Stopwatch watch_;
  OperationMeter meter_;
  CommandCache commands_;
  CommandChecks checks_{host_, rules_, commands_};
};

}  // namespace capstan
