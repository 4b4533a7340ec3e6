// The writers' logs of a shard on this node (model, "Words", "Join" and "Settling"): what it writes itself at other
// levels than STRONG, and what the others have written. They are journaled and joined into the keyspace; they spread
// over the nodes that hold the shard; log R says in its records' contexts what of them has settled.
//
// A node takes a new identity at its first write after every start: nothing on its disk can prove that the old log has
// not lost records that others hold.
//
// This class stores and joins the records. The protocol between replicas is in quorum/writers/log_exchange.h and
// quorum/writers/writer_retirement.h.
//
// The journal keeps a record until it has settled, and memory keeps a window of those (record_log.h). Settled records
// are kept until all replicas hold them, first in memory and then in the log history (log_history.h).
//
// Belongs to the shard's worker.
#pragma once

#include <functional>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/ids.h"
#include "base/random.h"
#include "base/result.h"
#include "consensus/configuration.h"
#include "consensus/types.h"
#include "lmdb-store/journal/journal.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "quorum/writers/last_write_index.h"
#include "quorum/writers/settling_rate.h"
#include "quorum/writers/writer_retirement.h"
#include "resp/output_buffer.h"
#include "server/replication/record_encoder.h"
#include "server/replication/writers/record_logs.h"
#include "server/replication/writers/record_relocator.h"
#include "server/replication/writers/writer_messages.h"
#include "server/replication/writers/writer_recovery.h"

namespace capstan {

// The clock without log R, and without the logs that the shard had on a single node.
Clock writers_of(Clock clock);

class WriterLogs final : private HeldRecords {
 public:
  using Time = consensus::Time;
  struct Services {
    lmdb_store::Journal& journal;
    lmdb_store::Keyspace& keyspace;
    const RetiredWriters& retired;
    // The other nodes that hold the shard.
    std::function<std::vector<std::string>()> others;
    // Where messages for a node of that name are appended, whole; nullptr: it is not connected.
    std::function<resp::OutputBuffer*(std::string_view node)> to_node;
    // A record was joined just now; its views end with the call.
    std::function<void(const Record&)> joined;
    // Gets settled records before they are cut for lack of room, and returns how far they may be (LogHistory::archive).
    std::function<uint64_t(const RecordLog&, uint64_t to, uint64_t excess_bytes)> archive =
        [](const RecordLog&, uint64_t to, uint64_t) { return to; };
    // As `to_node`, for small messages that may overtake the others.
    std::function<resp::OutputBuffer*(std::string_view node)> to_node_urgently = to_node;
    WriterMessageSender::ToNodeSharing to_node_sharing = {};
  };
  struct Options {
    // Of settled records that are kept for those who lag. Unsettled ones take a quarter of it in memory at most.
    uint64_t log_bytes = uint64_t{64} << 20;
    uint64_t record_bytes = uint64_t{64} << 20;  // of one record, which goes in one message
    uint64_t pinned_bytes = UINT64_MAX;          // of the journal, by what has not settled (RecordRelocator)
  };

  // How much a full log archives at once.
  static uint64_t archive_step(uint64_t log_bytes) { return std::min<uint64_t>(log_bytes / 2, 2 << 20); }

  // seed: of identities.
  WriterLogs(ShardId shard, Services services, Options options, WriterRecovery recovery, uint64_t seed);
  WriterLogs(const WriterLogs&) = delete;

  // --- what this node writes
  // write() refuses while the unsettled records of all writers take that many bytes of the journal.
  void set_backlog_limit(uint64_t bytes) { backlog_limit_ = bytes; }
  void set_log_bytes(uint64_t bytes) { options_.log_bytes = bytes; }
  uint64_t backlog_bytes() const { return backlog_bytes_; }
  // So many unsettled bytes settle within about two seconds. More are a backlog, for which a STRONG command waits only
  // if it needs those writes.
  uint64_t backlog_threshold() const { return slice_bytes_ + settling_rate_.bytes_per_period(); }
  bool has_own_backlog() const { return bytes_above({identity_.log, settled_[identity_.log]}) > backlog_threshold(); }
  // The numbers of this node's unsettled records, by key. SessionTracker adds their clients.
  LastWriteIndex& own_writes() { return own_writes_; }
  const LastWriteIndex& own_writes() const { return own_writes_; }
  // The memory for such an index's filters.
  uint64_t index_bytes() const { return options_.log_bytes / 4; }
  // The dot of the record that write() takes next. The first one gives the node a log.
  Dot next();
  // Something of it is only in the journal's batch: nothing may leave the node that could name it.
  bool unwritten() const { return written_ != logs_.last()[identity_.log]; }
  // The journal was written.
  void written() { written_ = logs_.last()[identity_.log]; }
  // Its own earlier records are applied, those of earlier starts too: it may be evaluated on what is applied.
  bool may_write() const {
    return phase_ == Phase::kServing &&
           services_.keyspace.meta().applied()[identity_.log] == logs_.last()[identity_.log];
  }
  // Journals and joins it. Precondition: its dot is next(), its context applied. kFull: no room. kInvalid: larger than
  // what others can be sent, or the backlog is at its limit; the message is for the client. Nothing was done then.
  Result<> write(const Record& record);

  // --- for log R
  // What was journaled of them, without gaps.
  const Clock& held() const override { return logs_.last(); }
  // A record of log R waits for this context.
  void want(const Clock& context);
  // On the leader: clients wait for these records. A log that no node has or writes is then retired.
  void note_awaited(const Clock& clock) { logs_.note_awaited(clock); }
  // Joins what is held and may be joined by now; of a large backlog, one slice.
  void join();
  bool has_more_to_join() const { return more_to_join_ && !paused_until_ && !services_.keyspace.meta().rebuilding(); }
  bool awaits_rows() const { return postponed_; }
  // Joins all that the context covers. False: some of it is postponed.
  bool join_context(const Clock& context, ColdRecords cold);
  // Once per turn. A leader stops taking in a backlog until the part that it has applied is settled, so that a STRONG
  // command never waits for more than a few messages to reach a majority. True: it has just stopped; settle now.
  bool pace_catch_up(bool leads);
  // A record with this context has committed.
  void settle(const Clock& context);
  const Clock& settled() const { return settled_; }
  // What came with a rebuilt state, before that is stored. False: no room in the journal.
  bool adopt(const RecordLogs& rebuilt);

  // --- other nodes
  // kInvalid: malformed. True: there are new records, for which others may have waited.
  Result<bool> receive(std::string_view node, std::span<const std::string_view> words, bool from_leader);
  Result<bool> take_records(std::string_view node, const ReceivedRecords& message);
  void peer_connected(std::string_view node) { exchange_.peer_connected(node); }
  void set_round_trip(std::string_view node, Time time) {
    exchange_.set_round_trip(node, time / consensus::kMillisecond);
  }
  void restart_exchange() {
    exchange_.set_others(services_.others());
    exchange_.restart();
  }
  // Once per turn, when the journal was written: what is new leaves. needed: LogHistory::needed().
  void spread(std::string_view leader, const std::optional<Clock>& needed, Time now);
  // At the end of a shutdown, when the node takes no more writes.
  void announce_stop();
  // Asks the node, at the end of this turn, for the records that this replica lacks.
  void request_missing(std::string_view node) { exchange_.request_missing(node); }
  // Visits a log's encoded records from number `first` on, until they reach max_bytes. Returns how many were visited:
  // 0 if `first` is not retained. Unsettled records are always retained.
  uint64_t read_records(LogId log, uint64_t first, uint64_t max_bytes, absl::FunctionRef<void(std::string_view)> visit);
  // What another node holds, as far as it has said.
  Clock held_by(std::string_view node) const { return exchange_.held_by(node); }
  const LogExchange& exchange() const { return exchange_; }
  // The leader has cut what this replica lacks.
  bool lacks_what_was_cut() const { return !held().covers(cut_); }

  // --- writers that are gone (WriterRetirement)
  std::optional<Dot> find_end(Time now) { return retirement_.find_end(now / consensus::kMillisecond); }
  void set_retirement_check(std::function<bool(LogId)> may_retire) { retirement_.set_check(std::move(may_retire)); }

  // --- reports, and what has to be kept
  // Below it in the journals lies nothing that is not applied and settled. UINT64_MAX: nothing at all.
  lmdb_store::Position flushable_position() const;
  // A start that read the journals from there on would take for records what are none (deny_void_ends).
  bool misleads(lmdb_store::Position from) const { return !void_ends_.empty() && from < begun_; }
  const WriterIdentity& identity() const { return identity_; }
  const RecordLogs& logs() const { return logs_; }

 private:
  // What is held has not been joined yet after a start or a rebuild; or it has.
  enum class Phase : uint8_t { kStarting, kRebuilt, kServing };

  Result<> journal(const Dot& dot, std::string_view record, const SharedBytes* shared = nullptr);
  Result<> journal_identity();
  void deny_void_ends();
  void note_settled();
  bool is_full() const;
  void forget_retired();
  void look(const std::optional<Clock>& needed);
  void forget_old(const std::optional<Clock>& needed);
  uint64_t last_settled(LogId id) const { return std::min(settled_[id], applied()[id]); }
  uint64_t settled_bytes() const;

  LogId own_log() const override { return identity_.log; }
  const Clock& applied() const override { return services_.keyspace.meta().applied(); }
  uint64_t base(LogId log) const override { return logs_.base(log); }
  RecordRange range(const Dot& first, uint64_t last, uint64_t max_bytes) const override;
  uint64_t bytes_above(const Dot& dot) const override;
  Clock missing_causes() const override { return logs_.missing_causes(applied(), services_.retired); }

  const ShardId shard_;
  const Services services_;
  Options options_;
  uint64_t slice_bytes_;  // of a log's backlog that is sent, or joined, at once
  Random random_;
  WriterIdentity identity_;
  LogId previous_log_;  // that the journal names as this node's, from an earlier start
  bool named_ = false;  // the journal says so
  RecordLogs logs_;
  Clock settled_;
  RecordRelocator relocator_;
  SettlingRate settling_rate_;
  LastWriteIndex own_writes_;
  uint64_t backlog_bytes_ = 0;
  uint64_t backlog_limit_ = UINT64_MAX;
  Phase phase_ = Phase::kStarting;
  std::optional<Clock> serves_from_;  // before kServing: what was held when joining began
  bool more_to_join_ = false;
  bool postponed_ = false;             // the last join() stopped for rows or credit
  uint64_t received_bytes_ = 0;        // that join() has yet to take on top of its slice
  uint64_t fetched_bytes_ = 0;         // of backlogs, received or joined since catch-up last paused
  std::optional<Clock> paused_until_;  // that has settled
  uint64_t paused_looks_ = 0;
  RecordEncoder encoder_;
  lmdb_store::Position begun_;                    // the journal's end at the start
  std::set<LogId> void_ends_;                     // logs of which it has more than there is, and does not say so yet
  std::optional<lmdb_store::Position> adopting_;  // where it got the first of what came with a rebuild
  Record record_;                                 // scratch

  uint64_t written_ = 0;              // of its own log
  uint64_t looks_with_absentee_ = 0;  // in a row, at which some replica was not connected
  Clock cut_;                         // what the leader said
  Time next_look_ = 0;
  WriterMessageSender sender_;
  LogExchange exchange_;
  WriterRetirement retirement_;
};

}  // namespace capstan
