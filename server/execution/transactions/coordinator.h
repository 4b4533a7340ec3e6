// The coordinator's side of one attempt of a transaction: rounds of calls, then two-phase commit with presumed abort
// (docs/internals/model.md, "Transactions"). A state machine without I/O: it takes replies, and hands out requests.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "server/shard/transactions/branch_messages.h"

namespace capstan {

inline constexpr std::string_view kNotAppliedError =
    "UNCERTAIN the transaction has committed, but a shard has not confirmed in time that it applied its writes";

class Coordinator {
 public:
  // Only a transaction with events has the phases kApplying and kPublishing. Its branches first commit, so that
  // subscribers can read the writes at any level. They keep their locks until the subscribers have the events.
  enum class Phase : uint8_t { kExecuting, kPreparing, kDeciding, kApplying, kPublishing, kCommitting, kDone };
  enum class Ending : uint8_t {
    kCommitted,
    kRetry,      // it had no effect, and a new attempt may succeed
    kFailed,     // it had no effect; see error(), which is empty if a run has to return
    kUncertain,  // it may have committed, or is not applied everywhere; see error()
  };
  struct Message {
    ShardId shard;
    BranchRequest request;
    bool is_awaited = true;
  };
  // The shard and the position of a call in its round.
  struct Ticket {
    ShardId shard;
    size_t index;
  };

  // Precondition: the home branch is open. `has_write_quorum`: every writer gets a kCommit, which waits for W.
  // `has_receipts`: if anything is written or published, the home shard decides.
  Coordinator(TransactionHeader header, bool has_write_quorum, bool has_receipts = false);

  const TransactionHeader& header() const { return header_; }
  Phase phase() const { return phase_; }
  // The shards whose replies it waits for.
  std::vector<ShardId> awaited() const;
  std::vector<ShardId> shards() const;
  // False if it needs no record. Known from the phase kPreparing on.
  bool has_decider() const { return decider_.has_value(); }
  bool awaits_replies() const { return awaited_ != 0; }
  // An estimate of the unsent calls and of the last round's results, with their share of the program's state.
  uint64_t memory_bytes() const { return unsent_bytes_ + result_count_ * 2 * sizeof(CallResult) + result_bytes_; }

  // --- in the phase kExecuting, while no reply is awaited
  Ticket add_call(ShardId shard, BranchCall call);
  // `last`: no further call follows, so writers may prepare at once.
  void send_calls(bool last, bool denies_oom);
  // Valid from the round's last reply until the next round is sent.
  CallResult& result(const Ticket& ticket) { return shards_.at(ticket.shard).results.at(ticket.index); }
  // Of the replies to the current round.
  uint64_t result_bytes() const { return result_bytes_; }
  // Takes encoded events that the home branch has caused without a call.
  void add_events(uint32_t position, std::string events);
  // Of the replies so far.
  const TimeWindow& window() const { return window_; }
  bool has_writer_besides_home() const;
  // Sends a round that makes every branch drop its writes, keep its locks and take the new timestamp. Returns false,
  // and does nothing, if a branch has prepared.
  bool rerun_at(Hlc timestamp);
  // Sends a round that completes the bulk writes of the branches that have asked for it, if there are any.
  void seal(bool home_needs_sealing);
  // `home_writes`: see has_writes(). The home branch may have been changed without calls.
  void commit(bool home_writes);
  // Instead of all the above: sends the commits of another transaction, whose decision has committed.
  // Events that were added are published afterwards.
  void repeat_commits(const TransactionId& id, Hlc time, std::span<const ShardId> shards);

  // --- from the phase kDeciding on
  // In the order of the commands. They view this object.
  std::vector<Event> events();
  void on_published();

  // --- in any phase
  // Does nothing once a decision may have been made.
  void abort(Ending ending, std::string_view error = {});
  void on_reply(ShardId shard, BranchReply reply);
  std::vector<Message> take_messages() { return std::exchange(messages_, {}); }

  // Whether large work has advanced since the last call.
  bool take_progress() { return std::exchange(has_advanced_, false); }

  // --- in the phase kDone
  // A weak write has aborted work in slices.
  bool was_disturbed() const { return was_disturbed_; }
  // The attempt has ended because a branch waited for a bulk write that makes progress.
  bool met_bulk_write() const { return met_bulk_write_; }
  Ending ending() const { return ending_; }
  // Without RESP's framing. After kCommitted it is empty, unless a write quorum was missed.
  const std::string& error() const { return error_; }
  // After kNotAppliedError: whether it is about this shard.
  bool lacks_confirmation(ShardId shard) const;
  // A decision was stored, and no participant needs it any more.
  bool may_forget_decision() const;
  // What a client must find applied to see the transaction's reads and writes.
  std::vector<std::pair<ShardId, Dot>> positions() const;

 private:
  // Orders events by their command, and then by their call.
  struct EventRank {
    uint32_t position = 0;
    uint64_t call = 0;
    auto operator<=>(const EventRank&) const = default;
  };
  struct ShardPart {
    enum class State : uint8_t { kUnused, kOpen, kPrepared, kEnded } state = State::kUnused;
    bool awaited = false;
    bool writes = false;
    bool unconfirmed = false;
    bool keeps_locks = false;
    bool needs_sealing = false;
    bool seals = false;  // these two are of the current round
    bool then_prepare = false;
    uint32_t requests = 0;
    size_t expected_results = 0;
    std::vector<BranchCall> unsent;
    std::vector<EventRank> unsent_ranks;  // these two only in a run
    std::vector<EventRank> ranks;         // of the current round's calls
    std::vector<CallResult> results;
    Dot position;
  };

  BranchRequest& send(ShardId shard, BranchRequest::Kind kind);
  BranchRequest& notify(ShardId shard, BranchRequest::Kind kind);
  BranchRequest& send_to_open_branch(ShardId shard);
  bool needs_two_phases() const;
  void on_error(ShardPart& part, std::string_view error);
  void on_answer(ShardPart& part, BranchReply reply);
  void advance();
  void decide();
  void after_decision();
  void send_commits();
  void end(Ending ending, std::string_view error);

  TransactionHeader header_;
  const bool has_write_quorum_;
  const bool has_receipts_;
  Phase phase_ = Phase::kExecuting;
  std::map<ShardId, ShardPart> shards_;
  size_t awaited_ = 0;
  uint64_t unsent_bytes_ = 0;
  uint64_t result_count_ = 0;  // of the current round
  uint64_t result_bytes_ = 0;
  bool has_advanced_ = false;
  bool was_disturbed_ = false;
  bool met_bulk_write_ = false;
  TimeWindow window_;
  std::vector<Message> messages_;
  std::vector<std::pair<EventRank, std::string>> events_;  // encoded
  uint64_t calls_ = 0;                                     // that may have events
  std::optional<ShardId> decider_;
  std::vector<ShardId> prepared_;  // at the decision
  Hlc time_;                       // of the latest prepare, and then of the commit
  Ending ending_ = Ending::kCommitted;
  std::string error_;
};

}  // namespace capstan
