// The writers' logs of a shard on this node (model, "Words", "Join" and "Settling"): what it writes itself at other
// levels than STRONG, and what the others have written. They are journaled and joined into the keyspace; they spread
// over the nodes that hold the shard; log R says in its records' contexts what of them has settled.
//
// A node takes a new identity at its first write after every start: nothing on its disk can prove that the old log has
// not lost records that others hold. What was lost on the way, or while a node was away, is found by what each says
// that it holds, some ten times a second while anything changes.
//
// Messages over the links, RESP arrays of bulk strings; numbers are decimal, clocks as they encode:
//   writers 1 <shard> records <asked> <log> <first> <record>…
//   writers 1 <shard> holds <writer> <got: 0 or 1> <at once: 0 or 1> <clock> [<retired>]
//   writers 1 <shard> cut <clock>                                   up to there, only my state has what you lack
//   writers 1 <shard> end <round> <round before> <log> <number>     a writer is gone: take no more of it
//   writers 1 <shard> ends <round> <log> <number> <still: 0 or 1>   number: what I hold
//
// <asked>: 0, records that have just been written; 1, the last of those that you lack; 2, the same, and there are more.
// Nothing more that you lack comes before you have got these, which you say with <got>: so little is on its way,
// however large the records are and slow the link is. <writer>: the log that the sender writes, 0 for none.
// <retired>: the index in log R of the latest retirement that the sender has applied. The clock leaves out the writers
// that both nodes know to be retired, so it is complete for a node that never sends this word.
//
// The journal keeps a record until it has settled, and memory keeps a window of those (record_log.h). Settled records
// are kept until all replicas hold them, as far as there is room: whoever still lacks one then is rebuilt.
//
// Belongs to the shard's worker.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <set>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/ids.h"
#include "base/protocol_version.h"
#include "base/random.h"
#include "base/result.h"
#include "consensus/configuration.h"
#include "consensus/types.h"
#include "lmdb-store/journal.h"
#include "lmdb-store/keyspace.h"
#include "resp/output_buffer.h"
#include "server/record_logs.h"
#include "server/record_relocator.h"
#include "server/words.h"
#include "server/writer_recovery.h"

namespace capstan {

inline constexpr std::string_view kWritersMessage = "writers";
inline constexpr std::string_view kWritersVersion = "1";

class WriterLogs {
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
  };
  struct Options {
    // Of settled records that are kept for those who lag. Unsettled ones take a quarter of it in memory at most.
    uint64_t log_bytes = uint64_t{64} << 20;
    uint64_t record_bytes = uint64_t{64} << 20;  // of one record, which goes in one message
    uint64_t pinned_bytes = UINT64_MAX;          // of the journal, by what has not settled (RecordRelocator)
  };

  // seed: of identities.
  WriterLogs(ShardId shard, Services services, Options options, WriterRecovery recovery, uint64_t seed);
  WriterLogs(const WriterLogs&) = delete;

  void set_protocol_version(ProtocolVersion version) { relocator_.allow_pieces(version >= kQuorumProtocol); }

  // --- what this node writes
  // write() refuses while the unsettled records of all writers take that many bytes of the journal.
  void set_backlog_limit(uint64_t bytes) { backlog_limit_ = bytes; }
  uint64_t backlog_bytes() const { return backlog_bytes_; }
  // The dot of the record that write() takes next. The first one gives the node a log.
  Dot next();
  // Something of it is only in the journal's batch: nothing may leave the node that could name it.
  bool unwritten() const { return written_ != logs_.last()[identity_.log]; }
  // The journal was written.
  void written() { written_ = logs_.last()[identity_.log]; }
  // Its own earlier records are applied, those of earlier starts too: it may be evaluated on what is applied.
  bool may_write() const {
    return phase_ == Phase::kServing && services_.keyspace.applied()[identity_.log] == logs_.last()[identity_.log];
  }
  // Journals and joins it. Precondition: its dot is next(), its context applied. kFull: no room. kInvalid: larger than
  // what others can be sent, or the backlog is at its limit; the message is for the client. Nothing was done then.
  Result<> write(const Record& record);

  // --- for log R
  // What was journaled of them, without gaps.
  const Clock& held() const { return logs_.last(); }
  // A record of log R waits for this context.
  void want(const Clock& context);
  // Joins what is held and may be joined by now; of a large backlog, one slice.
  void join();
  bool has_more_to_join() const { return more_to_join_ && !paused_until_ && !services_.keyspace.rebuilding(); }
  // Joins all that the context covers.
  void join_context(const Clock& context);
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
  void peer_connected(std::string_view node);
  // Once per turn, when the journal was written: what is new leaves. needed: somebody is being rebuilt from this node,
  // and will need all above that.
  void spread(std::string_view leader, const std::optional<Clock>& needed, Time now);
  // Asks the node, at the end of this turn, for the records that this replica lacks.
  void request_missing(std::string_view node) { hurry_.emplace_back(node); }
  // Visits a log's encoded records from number `first` on, until they reach max_bytes. Returns how many were visited:
  // 0 if `first` is not retained. Unsettled records are always retained.
  uint64_t read_records(LogId log, uint64_t first, uint64_t max_bytes, absl::FunctionRef<void(std::string_view)> visit);
  // What another node holds, as far as it has said.
  Clock held_by(std::string_view node) const;
  // That node holds much that this one lacks. As the leader it could commit nothing until that has spread.
  bool has_backlog(std::string_view node) const;
  // The same of this node: most others lack much that it holds.
  bool has_own_backlog() const;
  // The leader has cut what this replica lacks.
  bool lacks_what_was_cut() const { return !held().covers(cut_); }

  // --- writers that are gone (writer_ends.cc; model, "Identities")
  // On the leader: where a writer's log has come to its end, if that is known of one. There was a moment then in which
  // all held exactly so much of it and took nothing more. Asks the others, some times per second.
  std::optional<Dot> find_end(Time now);
  // Nodes without a replica may hold hints of a log, or write it. The leader polls this check for each log that no
  // replica writes any more, and retires the log only after it returned true.
  void set_retirement_check(std::function<bool(LogId)> may_retire) { may_retire_ = std::move(may_retire); }

  // --- reports, and what has to be kept
  // Below it in the journals lies nothing that is not applied and settled. UINT64_MAX: nothing at all.
  lmdb_store::Position flushable_position() const;
  // A start that read the journals from there on would take for records what are none (deny_void_ends).
  bool misleads(lmdb_store::Position from) const { return !void_ends_.empty() && from < begun_; }
  const WriterIdentity& identity() const { return identity_; }
  // Another node that says that it writes this log; empty: none does.
  std::string_view node_of(LogId writer) const;
  const RecordLogs& logs() const { return logs_; }

 private:
  struct Peer {
    Clock holds;
    LogId writer;
    bool heard = false;       // since the connection was made
    bool awaits_got = false;  // it was sent what it lacked; more only when it says that this has come, or connects anew
    bool owed_got = false;    // it is to hear that what it sent on request has come
    bool ask_again = false;   // and to send more at once
    bool has_more = false;    // its last answer left records out
    bool lacks_more = false;  // this node's last answer did
    uint64_t known_retirement = 0;
    // Of this node's own log: a number, and how much had been pushed when that was the last one.
    uint64_t number = 0;
    uint64_t bytes = 0;
  };
  // How much of a log this node has promised to take at most, in the leader's round of questions. That leader may be
  // lost and somebody have more all the same: it ends after some looks, later than any round.
  struct Promise {
    uint64_t end = 0;
    uint64_t round = 0;
    int looks = 30;
  };
  // What the leader asks all nodes: does this log end here?
  struct Ending {
    Dot end;
    uint64_t round = 0;
    uint64_t before = 0;                             // the round that all have answered; 0: none yet
    std::map<std::string, bool, std::less<>> still;  // who has answered this one; since the one before
  };

  // Records of a log that go in one message.
  struct Run {
    LogId log;
    uint64_t first = 0;
    uint64_t last = 0;
    uint64_t bytes = 0;
  };
  enum class Asked : uint8_t { kNo, kYes, kMore };

  // What is held has not been joined yet after a start or a rebuild; or it has.
  enum class Phase : uint8_t { kStarting, kRebuilt, kServing };

  Result<> journal(const Dot& dot, std::string_view record);
  Result<> journal_identity();
  void begin(MessageWriter& message, std::string_view kind) const;
  void deny_void_ends();
  void note_settled();
  void forget_retired();
  void look(const std::optional<Clock>& needed);
  void push();
  void announce(std::string_view node, bool at_once);
  void forget_old(const std::optional<Clock>& needed);
  Run fitting(LogId log, uint64_t from, uint64_t to, uint64_t max_bytes) const;
  void send_records(resp::OutputBuffer& out, const Run& run, Asked asked) const;
  void send_missing(std::string_view node, Peer& peer, const Clock& most) const;
  Result<bool> take_records(std::string_view node, WordReader& in);
  Result<bool> take_holds(std::string_view node, WordReader& in);
  // writer_ends.cc
  Result<bool> take_end_message(std::string_view node, std::string_view kind, WordReader& in);
  void answer_end(std::string_view node, uint64_t round, uint64_t before, const Dot& end);
  void take_answer(std::string_view node, uint64_t round, const Dot& end, bool still);
  std::optional<Dot> find_gone_writer() const;
  void ask_for_end();
  bool is_void(const Dot& dot) const;

  const ShardId shard_;
  const Services services_;
  const Options options_;
  const uint64_t slice_bytes_;  // of a log's backlog that is sent, or joined, at once
  Random random_;
  WriterIdentity identity_;
  LogId previous_log_;  // that the journal names as this node's, from an earlier start
  bool named_ = false;  // the journal says so
  RecordLogs logs_;
  Clock settled_;
  RecordRelocator relocator_;
  uint64_t backlog_bytes_ = 0;
  uint64_t backlog_limit_ = UINT64_MAX;
  uint64_t known_retirement_ = 0;  // the index of the latest one that the clocks here share
  Phase phase_ = Phase::kStarting;
  bool more_to_join_ = false;
  uint64_t received_bytes_ = 0;        // since the last join()
  uint64_t fetched_bytes_ = 0;         // of backlogs, received or joined since catch-up last paused
  std::optional<Clock> paused_until_;  // that has settled
  uint64_t paused_looks_ = 0;
  std::string encoded_;                           // scratch
  lmdb_store::Position begun_;                    // the journal's end at the start
  std::set<LogId> void_ends_;                     // logs of which it has more than there is, and does not say so yet
  std::optional<lmdb_store::Position> adopting_;  // where it got the first of what came with a rebuild
  Record record_;                                 // scratch

  std::vector<std::string> others_;  // as of the last look
  std::map<std::string, Peer, std::less<>> peers_;
  uint64_t written_ = 0;              // of its own log
  uint64_t pushed_ = 0;               // the same
  uint64_t pushed_bytes_ = 0;         // since the start
  std::vector<std::string> hurry_;    // nodes that are asked at once for what this one lacks
  uint64_t looks_with_absentee_ = 0;  // in a row, at which some replica was not connected
  bool wanted_ = false;
  Time next_want_ = 0;
  Clock cut_;  // what the leader said
  Time next_look_ = 0;
  std::optional<Clock> announced_;
  LogId announced_writer_;
  Clock recent_;  // what was held at the last look
  Clock older_;   // and at the one before: what was on its way to others then has come

  std::function<bool(LogId)> may_retire_ = [](LogId) { return true; };
  std::map<LogId, Promise> promises_;
  std::optional<Ending> ending_;
  Time next_question_ = 0;
};

}  // namespace capstan
