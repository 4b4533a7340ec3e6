// A shard of a cluster in simulated time: real group members (consensus, pending state, journals, keyspaces, rebuilds),
// real commands, and around them a network, disks, clocks and clients that misbehave, all from one seed. What clients
// were told is checked for linearizability.
//
// The check knows the order that the cluster itself chose: the log's. A command with an effect stands at its record's
// index, one without behind the last record that its evaluation saw. The history is linearizable in that order if every
// reply is what the commands before it make of it, and if a command that began after another one had ended does not
// stand before it. Commands whose outcome was not told stand where their record is, if the log has it. A blocking one
// stands where it got its element; one whose time was up, where there was none.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "base/random.h"
#include "consensus/journal_testing.h"
#include "lmdb-store/journal_testing.h"
#include "lmdb-store/memory_store.h"
#include "quorum/effects.h"
#include "quorum/state.h"
#include "server/blocked_tasks.h"
#include "server/command_model_testing.h"
#include "server/evaluation.h"
#include "server/group_member.h"

namespace capstan {

class GroupSimulator {
 public:
  struct Statistics {
    uint64_t turns = 0, applied = 0, late = 0, unknown = 0, refused = 0, crashes = 0, power_losses = 0, lost_disks = 0,
             rebuilds = 0, leaders = 0, records = 0, blocked = 0, served = 0;
    // Of writers' logs; orphans were joined without a cause that was lost for good.
    uint64_t written = 0, retired = 0, orphans = 0;
    void add(const Statistics& other);
    bool operator==(const Statistics&) const = default;
  };

  // writers: nodes write for themselves, too, at LOCAL, partly into what clients read and write at STRONG; and the
  // power may fail everywhere at once (simulation_writers.cc).
  GroupSimulator(uint64_t seed, size_t nodes, bool writers = false);
  ~GroupSimulator();
  // Faults and commands for so many milliseconds; then everything is healed, and has to come to one state. What does
  // not hold stops the process (CHECK), or is returned; empty: all is as it should be.
  std::string run(int milliseconds);

  // --- scripted runs with writers (simulation_scenarios.cc)
  // What a node has once all is quiet. Where there are several of a kind, the largest counts.
  struct Footprint {
    std::string counter;
    size_t retired = 0, clock_entries = 0, logs = 0, dictionary = 0, row_bytes = 0, message_bytes = 0;
  };
  // Random nodes restart. A counter is incremented before the first restart, after each, and at the end.
  Footprint run_restarts(size_t restarts);
  struct Healing {
    uint64_t backlog_bytes = 0;    // before the healing
    uint64_t memory_bytes = 0;     // the most that the isolated node's records took
    uint64_t unsettled_bytes = 0;  // the most that a STRONG command could have had to wait for
    uint64_t unspread_bytes = 0;   // what the leader still lacked when it handed over
  };
  // The preferred leader writes while it is isolated, restarts halfway, and rejoins.
  Healing run_backlog(size_t writes);

  const Statistics& statistics() const { return statistics_; }

 private:
  using Time = consensus::Time;
  static constexpr int64_t kWallStartMs = 10'000'000'000;  // of simulated wall clocks
  static constexpr int64_t kWallJumpMs = 3'600'000;        // less than any TTL, which are no part of this

  // A command or transaction of a client, from its sending to what the client was told.
  struct Operation {
    std::vector<CommandWords> commands;
    Time begin = 0;
    Time end = 0;
    enum class Fate : uint8_t { kUnderWay, kApplied, kUnknown, kRefused } fate = Fate::kUnderWay;
    std::vector<std::string> replies;
    bool wrote = false;
    consensus::Index position = 0;  // of its record, or of the last one it saw
    consensus::OwnedEntry entry;    // as it was proposed
  };
  struct Held {
    size_t operation;
    ReplyGate gate;
  };
  struct Node {
    explicit Node(uint64_t seed) : disk(std::make_unique<lmdb_store::TestNode>(seed)) {}
    std::string name;
    consensus::PeerId life = 0;
    std::unique_ptr<lmdb_store::TestNode> disk;
    std::unique_ptr<lmdb_store::MemoryStore> store = std::make_unique<lmdb_store::MemoryStore>();
    std::optional<Clock> served;  // what it has to serve after its next start, without any other node
    double rate = 1;
    Time offset = 0;
    int64_t wall_offset_ms = 0;
    int64_t most_offset_ms = 0;  // that there was
    // While it is up:
    std::unique_ptr<lmdb_store::Keyspace> keyspace;
    HybridClock clock;
    std::unique_ptr<GroupMember> member;
    std::unique_ptr<Evaluation> evaluation;
    std::shared_ptr<lmdb_store::FlushJob> flush;
    std::deque<Held> held;
    BlockedTasks blocked;
    std::map<std::string, resp::OutputBuffer> to_nodes;  // rebuild messages
    consensus::Term led = 0;                             // the latest term that it was seen to lead
    consensus::Index seen = 0;                           // what is committed, as of the last look
  };
  // On its way; a Raft message or bytes of rebuild messages.
  struct Flight {
    Time at;
    size_t from, to;
    consensus::PeerId to_life;
    std::optional<consensus::Parcel> message;
    std::string bytes;
  };

  int64_t steady_ms() const { return now_ / consensus::kMillisecond; }
  int64_t wall_ms(const Node& node) const { return kWallStartMs + node.wall_offset_ms + steady_ms(); }
  Time local(const Node& node) const { return node.offset + static_cast<Time>(node.rate * static_cast<double>(now_)); }
  size_t index_of(std::string_view name) const;
  bool reaches(size_t from, size_t to) const { return !cut_.contains({from, to}); }

  void start(size_t index);
  resp::OutputBuffer* connection(size_t from, size_t to);
  void mend_connections();
  void mend_connection(size_t a, size_t b);
  void crash(size_t index, bool power_fails);
  void lose_disk(size_t index);
  bool store(Node& node, const StoredGroup& stored);
  void start_flush(Node& node);
  void continue_flush(Node& node);

  void step(bool faults);
  void deliver();
  void turn(size_t index, bool sync);
  void send_rebuilds(size_t index);
  void note_committed(Node& node);
  void release(Node& node);
  void misbehave();
  void mend_members();

  // simulation_scenarios.cc
  void step_until(absl::FunctionRef<bool()> condition);
  void restart(size_t index, bool power_fails);
  void flush_all();
  Footprint footprint(Node& node);

  // simulation_writers.cc
  static void check_serves(Node& node);
  void write_alone(Node& node);
  Dot write_alone(Node& node, const Record& record);
  void record_alone(Node& node);
  Dot run_alone(Node& node, const std::vector<std::string_view>& args);
  std::vector<CommandWords> count_words();
  static bool counts(const Operation& operation);
  std::string check_counts() const;
  std::string check_pool() const;
  bool writers_quiet() const;
  State join_all() const;

  Node* any_leader();
  void issue(size_t client);
  Record& begin_record(Node& node, bool strong);
  Outcome run_command(Node& node, Task& task, const CommandWords& words, std::string& reply);
  Outcome evaluate(Node& node, Task& task);
  void run_or_block(Node& node, std::unique_ptr<Task> task);
  void serve_blocked(Node& node);
  void end_blocked(Node& node);
  void settle(size_t operation, Operation::Fate fate);

  static std::string show(const Operation& operation);
  std::string check_history() const;
  std::string check_replies(const std::vector<const Operation*>& order) const;
  static std::string check_times(const std::vector<const Operation*>& order);
  std::string check_states() const;
  std::string check_contexts() const;
  std::string check_join() const;
  bool quiet();
  std::string describe() const;  // of all nodes, which are up

  Random random_;
  const LogId log_;
  consensus::Configuration founders_;
  Time now_ = 1000 * consensus::kMillisecond;
  const bool writers_;
  std::map<std::pair<size_t, size_t>, bool> connected_;  // with writers: by pair of nodes, the lower one first
  std::map<Dot, std::string> written_;                   // all records of writers that there ever were
  std::map<std::string, Dot> pool_;                      // members that were added, and by which of them
  Effects effects_;
  std::vector<std::unique_ptr<Node>> nodes_;
  std::vector<Flight> wire_;
  std::map<std::pair<size_t, size_t>, bool> cut_;
  std::vector<Operation> history_;
  std::vector<std::optional<size_t>> busy_;  // by client: its operation
  std::vector<std::unique_ptr<Task>> left_;  // blocked where nobody leads any more; they wait for the next leader
  std::map<consensus::Index, consensus::OwnedEntry> committed_;
  CommandSource source_;  // with blocking commands for even seeds; odd ones repeat what they did before there were any
  bool commands_ = true;  // clients send some
  uint64_t lives_ = 0;
  uint64_t log_bytes_ = 0;      // of nodes that start; 0: random
  size_t largest_message_ = 0;  // about writers' logs
  Statistics statistics_;
};

}  // namespace capstan
