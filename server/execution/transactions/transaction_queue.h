// The requests that wait for an attempt at one worker, and the choice of those that start together. Belongs to the
// worker.
//
// A request waits here while a running transaction of this worker uses one of its keys, which is cheaper than losing a
// conflict at a participant. Simple requests for the same shards, and runs for any shards, start as one batch, and run
// in the order of their arrival. So do scripts that share a key. So a hot key is locked once for all requests that have
// gathered meanwhile.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/inlined_vector.h>

#include <list>
#include <memory>
#include <vector>

#include "server/execution/transactions/spanning_request.h"
#include "server/table/router.h"

namespace capstan {

// What a task counts towards the size limit of a run or batch, in bytes.
size_t batch_weight(const Task& task, const Router& router);
// Fills in the request's fields for scheduling from its task.
void describe_for_scheduling(SpanningRequest& request, const Router& router);
// After a lost attempt. A script may use keys that it has not declared, so those of its last call count from now on.
// Precondition: the request's keys are not in use.
void add_contended_keys(SpanningRequest& request);

class TransactionQueue {
 public:
  using Requests = std::vector<std::unique_ptr<SpanningRequest>>;
  struct Batch {
    uint64_t number = 0;
    Requests requests;
    size_t bytes = 0;
  };
  struct Capacity {
    size_t transactions = 0;
    size_t scripts = 0;
    int64_t run_delay_ms = 0;  // how long runs wait for the decision of an earlier batch of runs
    bool takes_large_script = true;
  };

  // Keeps the requests in the order of their age.
  void add(std::unique_ptr<SpanningRequest> request);
  // Takes the requests that may start. Their keys are in use until release().
  std::vector<Batch> take_startable(int64_t now_ms, Capacity capacity);
  // Runs on other keys no longer wait for the batch. release() includes this.
  void note_decision(uint64_t batch);
  void release(uint64_t batch, const Requests& requests);
  Requests take_if(absl::FunctionRef<bool(const SpanningRequest&)> matches);

  // When take_startable() may find something: 0 now, INT64_MAX not before the next event.
  int64_t next_start_ms() const { return next_start_ms_; }
  // Call it when capacity has become free.
  void look_again() { next_start_ms_ = waiting_.empty() ? INT64_MAX : 0; }
  const std::list<std::unique_ptr<SpanningRequest>>& waiting() const { return waiting_; }

 private:
  // Stands for the requests that were passed over, which later ones must not overtake for ever.
  static constexpr uint64_t kPassedOver = 0;
  struct User {
    uint64_t batch;
    bool writes;
  };

  bool conflicts(const SpanningRequest& request, std::optional<uint64_t> own_batch) const;
  void use_keys(const SpanningRequest& request, uint64_t batch);
  void release_keys(const SpanningRequest& request, uint64_t batch);

  std::list<std::unique_ptr<SpanningRequest>> waiting_;
  absl::flat_hash_map<uint64_t, absl::InlinedVector<User, 1>> users_;  // by the key's hash
  uint64_t last_batch_ = 0;
  // The latest batch of runs that had room left. Later runs wait for it, so that they share their commits.
  uint64_t awaited_batch_ = 0;
  int64_t runs_wait_until_ms_ = 0;
  int64_t next_start_ms_ = INT64_MAX;
};

}  // namespace capstan
