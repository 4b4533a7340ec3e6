// Starts the requests of one connection in their order (request_order.h). A request that has to wait joins a queue, and
// later ones pass it unless they must follow it. One that cannot be queued stops the connection's input. Queued STRONG
// requests leave together as a run if that saves enough waits (docs/model.md, "Runs"). Belongs to the connection.
#pragma once

#include <list>
#include <optional>
#include <set>

#include "server/client/pipeline/key_order.h"
#include "server/client/pipeline/order_waits.h"
#include "server/client/pipeline/pipeline_run.h"
#include "server/client/pipeline/run_policy.h"
#include "server/client/pipeline/shard_outages.h"
#include "server/client/session.h"
#include "server/config/settings.h"

namespace capstan {

class Pipeline {
 public:
  using Step = EffectOrder::Step;
  enum class Verdict : uint8_t { kStart, kQueue, kStall };

  explicit Pipeline(Session& session) : session_(session) {}

  // CONSISTENCY ORDER. nullopt: as `pipeline-order` says.
  void set_order(std::optional<PipelineOrder> order) { own_order_ = order; }
  bool orders_by_key(const Settings& settings) const {
    return own_order_.value_or(settings.pipeline_order) == PipelineOrder::kKey && settings.cluster;
  }

  // --- a new request
  // Completes the step for the order `key`. An EXEC stands for the commands in the session's queue.
  void describe_keys(Step& step, const CommandSpec& spec, std::span<const std::string_view> words,
                     const Consistency* options = nullptr);
  // False: the request may start without admit(), unless the session has the flag kQueueing.
  bool may_wait(const Step& step) const { return must_wait(step) || !unsent_errors_.empty(); }
  // After kQueue, pass the request to enqueue(). After kStall, the connection takes no input until it may ask again.
  Verdict admit(const Step& step, absl::FunctionRef<Queueing()> queueing);
  void enqueue(std::unique_ptr<Task> task, const Step& step);
  ShardOutages& outages() { return outages_; }
  // Answers a request with the error of an earlier one. Such a copy says nothing new about the shard.
  void repeat_error(absl::FunctionRef<void()> answer);

  // --- replies that come later
  void expect_reply(const Step& step, uint64_t place);
  // `held_bytes`: the input that has not been parsed.
  void note_reply(const Step& step, uint64_t place, std::string_view reply, size_t held_bytes) {
    if (waits_.remove(step)) count_waits();
    if (reply.starts_with('-')) [[unlikely]]
      note_error(step, place, reply, held_bytes);
    if (!queue_.empty()) resume_later();
  }
  void note_all_replies_sent() {
    earlier_.clear();
    holds_input_ = false;
  }
  // The replies before `place` are about to be sent. Returns true if later writes wait for one of them.
  bool note_sending(uint64_t place) { return !unsent_errors_.empty() && forget_errors_before(place); }
  // The latest run will commit, so the next one may start.
  void note_decision(uint64_t place);

  // --- the queue
  // Whether some requests may still have to be sent.
  bool has_work() const { return !queue_.empty() || undecided_run_; }
  // Starts what may start. Call it after each piece of input, and whenever the connection is resumed.
  void advance() {
    is_resuming_ = false;
    if (!queue_.empty()) [[unlikely]]
      start_requests();
  }
  // For a closing connection: queued requests, and those of a run that returns, get this error instead of running.
  void refuse_queued(std::string_view error);

  size_t memory_bytes() const { return keys_ ? keys_->memory_bytes() : 0; }
  // Precondition: all requests have been answered.
  void free_memory() {
    if (keys_) keys_->free_memory();
  }

 private:
  using Queue = std::list<QueuedRequest>;
  struct Plan {
    size_t requests = 0;  // that fit into one run
    bool pays = false;
    bool will_grow = false;  // once a LOCAL read has been answered
  };

  EffectOrder::Rules rules() const;
  bool must_wait(const Step& step) const { return earlier_.is_active() && earlier_.must_wait(step, rules()); }
  Verdict admit_in_order(const Step& step, absl::FunctionRef<Queueing()> queueing);
  bool awaits_error(const Step& step, uint64_t place);
  bool forget_errors_before(uint64_t place);
  bool forms_runs() const;
  bool waits_cost_commits() const;
  void count_waits();
  void note_error(const Step& step, uint64_t place, std::string_view reply, size_t held_bytes);
  void resume_later();
  void start_requests();
  bool visit_requests();
  bool is_postponed(QueuedRequest& request) const;
  void start_alone(QueuedRequest request, const EffectOrder& earlier);
  Plan plan_run() const;
  bool start_run(size_t requests);
  void end_run(PipelineRun& packed, Task& task, std::string_view replies, int64_t started_ms);

  Session& session_;
  std::optional<PipelineOrder> own_order_;
  EffectOrder earlier_;             // covers all unanswered requests
  std::unique_ptr<KeyOrder> keys_;  // from the first request in the order `key` on
  ShardOutages outages_;
  OrderWaits waits_;
  Queue queue_;                            // by place
  size_t queued_beside_runs_ = 0;          // at least those in the queue that no run can take
  std::optional<uint64_t> undecided_run_;  // its place
  std::set<uint64_t> unsent_errors_;       // the places of failed STRONG writes
  std::string refusal_;                    // from refuse_queued()
  RunPolicy run_policy_;
  unsigned expects_run_ = 0;  // after a run: for so many further requests
  bool has_described_keys_ = false;
  bool is_resuming_ = false;
  bool holds_input_ = false;
  bool repeats_error_ = false;
};

}  // namespace capstan
