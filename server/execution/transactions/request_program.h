// What a transaction does for its requests, as straight-line code on a fiber: STRONG ID, WATCH, commands and scripts.
// It leaves each request's reply in SpanningRequest::result. Belongs to the worker of the home shard.
#pragma once

#include <deque>
#include <memory>
#include <span>

#include "server/execution/executor_host.h"
#include "server/execution/transactions/command_planner.h"
#include "server/execution/transactions/merged_reads.h"
#include "server/execution/transactions/script_group.h"
#include "server/execution/transactions/spanning_request.h"
#include "server/scripting/pausing_script.h"
#include "server/shard/commands/remembered_replies.h"
#include "server/shard/shard.h"
#include "server/shard/transactions/open_branch.h"

namespace capstan {

// What the program needs besides rounds of calls. Functions that return false or nullptr have aborted the transaction.
class ProgramHost : public CallRounds, public PausingHost {
 public:
  // The home branch, for evaluating without a round. It is open until the fiber pauses.
  virtual OpenBranch* enter_home() = 0;
  // Call it before each request of a batch of scripts. Returns false if the batch has no time left for that request.
  virtual bool begin_request(SpanningRequest& request) = 0;
  // Aborts the transaction for another attempt.
  virtual void retry() = 0;
  // Aborts a run or batch whose requests have to go one by one. Does nothing once it may have committed.
  void return_run() { fail({}); }
  // See Coordinator::add_events().
  virtual void add_events(uint32_t position, std::string events) = 0;
  // Whether further rounds fail on a shard that is out of memory.
  virtual void deny_oom(bool denies) = 0;

 protected:
  ~ProgramHost() = default;
};

class RequestProgram {
 public:
  // The references outlive the object.
  RequestProgram(ProgramHost& host, TurnContext& turn, Shard& home, const TransactionHeader& header)
      : host_(host), turn_(turn), home_(home), header_(header), planner_(host, router_, home.id(), header.id.number) {}

  // Returns false if the transaction has failed. Precondition: several requests may all be batched.
  bool run(std::span<const std::unique_ptr<SpanningRequest>> requests);
  // The error with which a shard has refused a command because of its state, such as READONLY; empty if none has.
  const std::string& refusal() const { return refusal_; }

 private:
  bool run_alone(SpanningRequest& request);
  // nullopt: the transaction has failed.
  std::optional<bool> is_new(SpanningRequest& request, const RequestIdentity& identity);
  std::vector<Coordinator::Ticket> claim_id(const SpanningRequest& request, const RequestIdentity& identity);
  std::optional<bool> watched_keys_unchanged(const Task& task);
  bool start_request(SpanningRequest& request);
  bool start_commands(const Task& task);
  bool start_in_run(const Task& task, const PlannedCommand& command, std::string& reply);
  bool may_run(const CommandSpec& spec);
  bool run_script(const Task& task, const PlannedCommand& command, std::string& reply);
  Outcome call_from_script(PausingScript& script, Call& call, uint32_t position);
  void collect_events(uint32_t position);
  bool remember_ids(std::span<const std::unique_ptr<SpanningRequest>> runs);
  bool take_replies(SpanningRequest& request);
  void note_reply(const CommandSpec& spec, std::string_view reply);

  ProgramHost& host_;
  TurnContext& turn_;
  Shard& home_;
  const TransactionHeader& header_;
  const Router router_ = turn_.router();
  CommandPlanner planner_;
  MergedReads reads_{planner_};
  ScriptGroup scripts_{planner_};
  bool groups_scripts_ = false;
  std::deque<std::string> replies_;       // of the commands that were started, in order
  uint32_t first_position_ = 0;           // of the latest request's commands among those
  SpanningRequest* alone_ = nullptr;      // unless this is a batch
  SpanningRequest* converted_ = nullptr;  // the request, if this is its first conversion to a transaction
  SpanningRequest* started_ = nullptr;    // the latest request of a batch of scripts
  bool has_written_ = false;
  bool may_have_effect_ = false;  // a command that writes or publishes was not refused
  std::string refusal_;
};

// The reply to a tentative attempt of a blocking command whose ID has ended without an element before.
inline constexpr std::string_view kWaitHasEnded = "+ENDED\r\n";

// Whether a blocking command that ran without waiting has found nothing.
bool is_nothing_found(std::string_view reply);

}  // namespace capstan
