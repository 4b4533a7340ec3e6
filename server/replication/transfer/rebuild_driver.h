// Runs the state transfers (rebuild.h) of one replica: starts a transfer when the replica needs compacted records,
// restarts it after a failure, makes its result durable, and passes the questions of other replicas to TransferServer.
//
// Belongs to the shard's worker.
#pragma once

#include <functional>
#include <optional>
#include <span>
#include <string_view>

#include "quorum/repair/repair_message.h"
#include "server/replication/raft/replica.h"
#include "server/replication/transfer/old_state.h"
#include "server/replication/transfer/rebuild.h"
#include "server/replication/transfer/site_turns.h"
#include "server/replication/transfer/transfer_server.h"
#include "server/replication/writers/writer_logs.h"

namespace capstan {

enum class RebuildMutant : uint8_t {
  kNone,
  kKeepsBacklog,
  kForgetsOwnWrites,
  kSkipsTurn,
  kDropsLastCopy,
  kCountsAtOnce
};

class RebuildDriver {
 public:
  using Time = consensus::Time;
  struct Services {
    lmdb_store::Keyspace& keyspace;
    Replica& replica;
    WriterLogs& writers;
    RetiredWriters& retired;
    LogHistory& history;
    // Another replica's log history may still make a transfer unnecessary.
    std::function<bool()> is_catching_up;
    // The buffer for messages to a node; nullptr if it is not connected.
    std::function<resp::OutputBuffer*(std::string_view node)> to_node;
    // The leader's node; empty if none is known.
    std::function<std::string_view()> leader;
    // Whether this replica's state is complete, so that it can be a source.
    std::function<bool()> whole;
    // Makes the keyspace durable together with finished(). False: try again later.
    std::function<bool()> store;
    OldState* old_state;
  };
  // Of the transfers to this replica since the process started.
  struct Totals {
    uint64_t transfers = 0;  // complete ones
    uint64_t keys = 0;
    uint64_t bytes = 0;  // in both directions
    uint64_t repaired_keys = 0;
  };

  RebuildDriver(ShardId shard, LogId log, Services services, uint64_t seed);

  // Handles a `rebuild` message. kInvalid: malformed.
  Result<> receive(std::string_view node, std::span<const std::string_view> words, Time now);
  void peer_lost(std::string_view node);
  void set_round_trips(absl::FunctionRef<Time(const std::string& node)> round_trip_to) {
    if (rebuild_) rebuild_->set_round_trip(round_trip_to(rebuild_->source()) / consensus::kMillisecond);
  }
  SiteTurns& turns() { return turns_; }
  // The replica waits for a transfer, and leaves its clients to a newer one in its data centre.
  bool defers() const { return defers_; }
  // Called once per loop iteration.
  void drive(Time now);
  // The transfer goes on only when more of its keys are flushed.
  bool awaits_flush() const;
  // The earlier of `deadline` and the time of the next request.
  Time next_deadline(Time deadline) const;

  // Transfers to other replicas still need the records above this clock.
  std::optional<Clock> needed(Time now) const { return server_.needed(now); }
  // The result of a transfer that is complete but not yet durable.
  const std::optional<Rebuild::Outcome>& finished() const { return finished_; }
  void describe(ShardStatus& status, Time now) const;

  const Totals& totals() const { return totals_; }

  // Starts to replace these buckets with the source's. False: not possible now. If the transfer fails after it has
  // changed the keyspace, an ordinary transfer from the leader follows.
  bool start_repair(std::string_view source, const std::vector<MerkleBucket>& buckets, Time now);
  // The same for the keys that this replica has lost.
  bool start_self_repair(std::string_view source, Time now);
  // The outcome of the last start_repair(); nullopt while it runs.
  std::optional<RepairReport> repair_outcome() const { return repair_ ? std::nullopt : std::optional(repair_outcome_); }

 private:
  struct Repair {
    consensus::Term term = 0;  // of the leader that ordered it
    Time align_by = 0;
    uint64_t bytes_before = 0;
  };

  bool send_state(std::string_view node, std::string_view kind, uint64_t round, Time now) const;
  Result<> receive_turn(std::string_view node, WordReader in, Time now);
  // Returns the source, or nothing if the transfer has to wait.
  std::string take_turn(Time now);
  bool protect_last_copy(const SiteTurns::Survey& site, const std::string& source);
  void leave_queue();
  bool is_reachable(std::string_view node) const { return !node.empty() && services_.to_node(node) != nullptr; }
  consensus::Group& group() const { return services_.replica.group(); }
  bool lacks_records() const;
  bool wanted() const;
  bool is_stranded(Time now) const;
  void close();
  void start(Time now);
  void advance(Time now);
  void finish(Time now);

  const ShardId shard_;
  const LogId log_;
  const Services services_;
  TransferServer server_;
  SiteTurns turns_;
  Time turn_ends_ = 0;        // unless the transfer advances
  Time replacing_since_ = 0;  // when the old state stopped serving
  Time source_heard_at_ = 0;
  bool has_turn_ = false;
  bool defers_ = false;
  bool keeps_old_state_ = false;
  std::string waits_for_;  // for the operator
  std::optional<Rebuild> rebuild_;
  std::optional<Rebuild::Outcome> finished_;
  std::optional<Repair> repair_;  // set while rebuild_ is a repair
  RepairReport repair_outcome_;
  Totals totals_;
  uint64_t last_id_;
  Time retry_at_ = 0;
  unsigned failures_ = 0;  // since the last complete transfer
};

}  // namespace capstan
