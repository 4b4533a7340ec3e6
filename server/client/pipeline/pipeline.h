// Starts the requests of one connection in their order. A request that has to wait for earlier ones joins a queue if it
// could be part of a run, and otherwise stops the connection's input. The queue's front leaves as a run if that saves
// enough waits, or else request by request (docs/model.md, "Runs"). Belongs to the connection.
#pragma once

#include <list>
#include <optional>

#include "server/client/pipeline/pipeline_run.h"
#include "server/client/pipeline/shard_outages.h"
#include "server/client/session.h"

namespace capstan {

class Pipeline {
 public:
  using Step = EffectOrder::Step;
  enum class Verdict : uint8_t { kStart, kQueue, kStall };

  explicit Pipeline(Session& session) : session_(session) {}

  // CONSISTENCY ORDER. nullopt: as `pipeline-order` says.
  void set_order(std::optional<PipelineOrder> order) { own_order_ = order; }

  // --- a new request
  // Considers only the requests in flight. That is enough unless the session has the flag kQueueing.
  bool must_wait(const Step& step) const { return in_flight_.is_active() && in_flight_.must_wait(step, rules()); }
  // After kQueue, pass the request to enqueue(). After kStall, the connection takes no input until it may ask again.
  Verdict admit(const Step& step, absl::FunctionRef<bool()> fits_run);
  void enqueue(std::unique_ptr<Task> task, const Step& step);
  void note_started(const Step& step, bool notifies) { in_flight_.add(step, notifies); }
  ShardOutages& outages() { return outages_; }
  // Answers a request with the error of an earlier one. Such a copy says nothing new about the shard.
  void repeat_error(absl::FunctionRef<void()> answer);

  // --- replies that come later
  void expect_reply() { ++unanswered_; }
  // `held_bytes`: the input that has not been parsed.
  void note_reply(const Step& step, std::string_view reply, size_t held_bytes) {
    --unanswered_;
    if (reply.starts_with('-')) [[unlikely]]
      note_error(step, reply, held_bytes);
    if (!queue_.empty()) resume_if_ready();
  }
  void note_all_replies_sent() {
    in_flight_.clear();
    holds_input_ = false;
  }
  // The latest run will commit, so the next one may start.
  void note_decision(uint64_t place);

  // --- the queue
  // Whether some requests may still have to be sent.
  bool has_work() const { return !queue_.empty() || undecided_run_; }
  // Starts what may start. Call it after each piece of input, and whenever the connection is resumed.
  void advance() {
    if (!queue_.empty()) [[unlikely]]
      start_requests();
  }
  // For a closing connection: queued requests, and those of a run that returns, get this error instead of running.
  void refuse_queued(std::string_view error);

 private:
  EffectOrder::Rules rules() const;
  bool forms_runs() const;
  bool waits_cost_commits() const;
  size_t requests_in_flight() const { return unanswered_ - queue_.size(); }
  void note_error(const Step& step, std::string_view reply, size_t held_bytes);
  void resume_if_ready();
  void start_requests();
  bool is_postponed(QueuedRequest& request) const;
  void start_alone();
  struct Plan {
    size_t requests = 0;  // at the front, that fit into one run
    bool pays = false;
  };
  Plan plan_run() const;
  bool start_run(size_t requests);
  void end_run(PipelineRun& packed, Task& task, std::string_view replies, int64_t started_ms);

  Session& session_;
  std::optional<PipelineOrder> own_order_;
  EffectOrder in_flight_;
  ShardOutages outages_;
  std::list<QueuedRequest> queue_;
  size_t unanswered_ = 0;                  // queued or in flight
  size_t requests_in_runs_ = 0;            // in flight
  std::optional<uint64_t> undecided_run_;  // the place of its last request
  std::string refusal_;                    // from refuse_queued()
  int64_t no_runs_until_ms_ = 0;
  unsigned recent_returns_ = 0;
  bool expects_run_ = false;  // the last requests went as a run
  bool holds_input_ = false;
  bool repeats_error_ = false;
};

}  // namespace capstan
