// Decides when each request of a connection starts (order_rule.h). A request that has to wait is queued, and later ones
// pass it unless they must wait too. Queued STRONG requests leave together as a run if that saves enough waits
// (docs/internals/model.md, "Runs"). A state machine without I/O or a clock: its Host sends what it starts.
#pragma once

#include <absl/functional/function_ref.h>

#include <optional>
#include <set>
#include <span>
#include <vector>

#include "server/client/pipeline/order_rule.h"
#include "server/client/pipeline/run_policy.h"
#include "server/execution/task.h"

namespace capstan {

// Whether a request can be queued, and leave the queue as a part of a run.
enum class Queueing : uint8_t { kNo, kAlone, kInRun };

class Pipeline {
 public:
  // A command or MULTI block that has passed all checks, and has a place for its reply.
  struct Request {
    RequestStep step;
    bool may_join = false;  // a run
    // Only for the Host, while the request is queued.
    SlotTable::Epoch table_epoch = 0;  // by which it was routed
    std::unique_ptr<Task> task = nullptr;
  };

  // refuse() and start() may answer requests before they return.
  class Host {
   public:
    enum class Readiness : uint8_t { kReady, kPostponed, kRefused };

    virtual OrderRules rules() const = 0;
    // It may route the request anew. kPostponed holds up the whole queue.
    virtual Readiness prepare(Request& request) = 0;
    // Whether failed requests have used up its time.
    virtual bool is_too_late(const Request& request) const = 0;
    // After kRefused or is_too_late().
    virtual void refuse(Request request) = 0;
    virtual void start(Request request) = 0;
    // Has the errors of earlier writes sent. Returns false if this write need not wait for that.
    virtual bool send_errors_before(const RequestStep& write) = 0;
    virtual bool forms_runs() const = 0;
    // Returns how many of the first requests can travel as one run.
    virtual size_t count_fitting(std::span<Request* const> requests, size_t max_commands) const = 0;
    virtual void start_run(std::vector<Request> requests) = 0;

   protected:
    ~Host() = default;
  };

  // After the last two, the connection takes no input until all requests are answered, or until the queue is empty and
  // the errors are sent.
  enum class Verdict : uint8_t { kStart, kQueue, kAwaitReplies, kAwaitQueue };

  explicit Pipeline(Host& host) : host_(host) {}

  // --- a new request
  // False: the request may start without admit().
  bool may_wait(const RequestStep& step) const {
    return (queued_ | expects_run_ | unsent_errors_.size()) != 0 || must_wait(step);
  }
  Verdict admit(const RequestStep& step, absl::FunctionRef<Queueing()> queueing);
  // For a request that is not answered at once. A second call for the same place does nothing.
  void add(const RequestStep& step, uint64_t place);
  // After kQueue and add(). The caller fills in `may_join` and the Host's fields.
  Request& enqueue(uint64_t place);

  // --- events
  // A request has failed if the cause of its error lies outside it, as when its shard has no leader.
  void note_reply(uint64_t place, bool has_failed);
  // The replies before `place` are about to be sent. Returns true if later writes wait for one of them.
  bool note_sending(uint64_t place);
  // A run is named by the place of any of its requests. Once it is decided, the next one may start.
  void note_decision(uint64_t run);
  // Its requests are answered next.
  void note_run_end(uint64_t run, int64_t took_ms);
  void note_return(std::vector<Request> run, bool has_timed_out);
  // Starts what may start. Call it after new requests and after events.
  void advance();

  // Precondition: the request is unanswered.
  const RequestStep& step(uint64_t place) const { return requests_[place - base_].step; }
  // Returns nullptr if all requests are answered. The connection may still hold their errors.
  const RequestStep* oldest_step() const { return oldest_ < end_place() ? &step(oldest_) : nullptr; }
  // The connection takes no input while it has so many requests.
  size_t max_requests() const { return 4 * run_size_.max_commands(); }
  bool has_queue() const { return queued_ > 0; }
  // Whether some requests may still have to be sent.
  bool has_work() const { return has_queue() || undecided_run_; }
  size_t memory_bytes() const { return requests_.capacity() * sizeof(Request); }
  void free_memory() { requests_.shrink_to_fit(); }

 private:
  using Stage = RequestStep::Stage;
  // One pass over the unanswered requests, in their order.
  struct Visit {
    OrderRules rules;
    EarlierSteps earlier = {};
    bool may_plan = true;        // no request for runs is ahead, other than in a run
    uint64_t planned_until = 0;  // no run pays that begins before this place
    bool has_others_queued = false;
  };
  struct Plan {
    std::vector<Request*> requests;
    bool will_grow = false;  // once a LOCAL read has been answered, which is soon
  };

  uint64_t end_place() const { return base_ + requests_.size(); }
  Request& at(uint64_t place) { return requests_[place - base_]; }
  bool must_wait(const RequestStep& step) const { return !earlier_.empty() && earlier_.hold_up(step, host_.rules()); }
  Verdict admit_in_order(const RequestStep& step, absl::FunctionRef<Queueing()> queueing);
  bool awaits_error(const RequestStep& step, uint64_t place);
  bool visit_queued(Request& request, Visit& visit);
  Request take(Request& request, Stage stage);
  Plan plan_run(OrderRules rules);
  void start_run(const Plan& plan);

  Host& host_;
  std::vector<Request> requests_;  // by place, from base_ on
  uint64_t base_ = 0;
  uint64_t oldest_ = 0;   // the first unanswered place
  EarlierSteps earlier_;  // covers all unanswered requests, and perhaps some answered ones
  size_t queued_ = 0;
  bool has_others_queued_ = false;         // the queue may have requests that no run can take
  std::optional<uint64_t> undecided_run_;  // its first place
  std::set<uint64_t> unsent_errors_;       // the places of failed STRONG writes
  RunSize run_size_;
  size_t expects_run_ = 0;  // after a run: for so many further requests
};

}  // namespace capstan
