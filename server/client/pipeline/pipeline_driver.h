// Connects a Pipeline to its connection and worker: it passes requests and replies on, and sends the tasks that the
// Pipeline starts. Belongs to the connection.
#pragma once

#include "server/client/pipeline/key_order.h"
#include "server/client/pipeline/order_waits.h"
#include "server/client/pipeline/pipeline_run.h"
#include "server/client/session.h"
#include "server/config/settings.h"

namespace capstan {

class PipelineDriver final : private Pipeline::Host {
 public:
  explicit PipelineDriver(Session& session) : session_(session) {}

  // CONSISTENCY ORDER. nullopt: as `pipeline-order` says.
  void set_order(std::optional<PipelineOrder> order) { own_order_ = order; }
  bool orders_by_key(const Settings& settings) const {
    return own_order_.value_or(settings.pipeline_order) == PipelineOrder::kKey && settings.cluster;
  }

  // --- a new request
  // Completes the step for the order `key`. An EXEC stands for the commands in the session's queue.
  void describe_keys(RequestStep& step, const CommandSpec& spec, std::span<const std::string_view> words,
                     const Consistency* options = nullptr);
  // False: the request may start without admit(), and without a task.
  bool may_wait(const RequestStep& step) const { return state_.may_wait(step); }
  // Stops the connection's input unless it returns kStart or kQueue.
  Pipeline::Verdict admit(const RequestStep& step, absl::FunctionRef<Queueing()> queueing);
  void enqueue(std::unique_ptr<Task> task, const RequestStep& step);
  void expect_reply(const RequestStep& step, uint64_t place);

  // --- these are described in Pipeline
  void note_reply(uint64_t place, std::string_view reply);
  bool note_sending(uint64_t place);
  void note_decision(uint64_t place);
  const RequestStep& step_at(uint64_t place) const { return state_.step(place); }
  const RequestStep* oldest_step() const { return state_.oldest_step(); }
  size_t max_requests() const { return state_.max_requests(); }
  bool has_work() const { return state_.has_work(); }
  void advance() {
    is_resuming_ = false;
    if (state_.has_queue()) [[unlikely]]
      start_requests();
  }

  // For a closing connection: queued requests, and those of a run that returns, get this error instead of running.
  void refuse_queued(std::string_view error);
  size_t memory_bytes() const { return state_.memory_bytes() + (keys_ ? keys_->memory_bytes() : 0); }
  // Precondition: all requests have been answered.
  void free_memory() {
    state_.free_memory();
    if (keys_) keys_->free_memory();
  }

 private:
  using Request = Pipeline::Request;

  OrderRules rules() const override;
  Readiness prepare(Request& request) override;
  bool is_too_late(const Request& request) const override;
  void refuse(Request request) override;
  void start(Request request) override;
  bool send_errors_before(const RequestStep& write) override;
  bool forms_runs() const override;
  size_t count_fitting(std::span<Request* const> requests, size_t max_commands) const override;
  void start_run(std::vector<Request> requests) override;

  int64_t now_ms() const;
  void count_waits();
  void resume_later();
  void start_requests();
  void route_again(Request& request);
  bool is_postponed(const Request& request);
  void end_run(PipelineRun& packed, Task& task, std::string_view replies, int64_t started_ms);

  Session& session_;
  Pipeline state_{*this};
  std::optional<PipelineOrder> own_order_;
  std::unique_ptr<KeyOrder> keys_;  // from the first request in the order `key` on
  OrderWaits waits_;
  RunPace run_pace_;
  std::string refusal_;  // the reply to the next request that is refused
  bool refuses_all_ = false;
  bool has_described_keys_ = false;
  bool is_resuming_ = false;
};

}  // namespace capstan
