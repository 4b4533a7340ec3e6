// The calls that the server itself makes to shards, for example for WAIT, SYNC or a promotion. A call is a Task, so it
// finds its shard's worker and leader, and ends with an error after the timeout of its consistency level.
//
// Belongs to one worker. Callbacks run there, never before the call returns, and may destroy this object. Destroying it
// cancels the callbacks, but not the commands.
#pragma once

#include <functional>
#include <utility>

#include "server/execution/batch.h"

namespace capstan {

class ShardCalls {
 public:
  using OnReply = std::move_only_function<void(Task&, std::string_view reply)>;
  using OnReplicaReply = std::function<void(const std::string& node, Task&, std::string_view reply)>;
  using Submit = std::move_only_function<void(ClientHost& owner, std::unique_ptr<Task>)>;

  // A shard runs these calls in order with the commands of `client`.
  explicit ShardCalls(ClientHost& host, uint64_t client = 0) : host_(host), client_(client) {}
  ShardCalls(const ShardCalls&) = delete;

  // Returns the task for a command, which is named in lower case. `consistency` gets the configured defaults.
  std::unique_ptr<Task> command(ShardId shard, const std::vector<std::string_view>& arguments,
                                Consistency consistency = {}, Database database = 0) const;
  // `submit`, if given, takes the task on the shard's worker in place of Executor::submit().
  void send(std::unique_ptr<Task> task, OnReply on_reply, Submit submit = nullptr);
  // Runs a task from `make` as a LOCAL read on each replica of the shard. There is at least one reply.
  void send_to_replicas(ShardId shard, std::function<std::unique_ptr<Task>()> make, OnReplicaReply on_reply);

  // Wraps the callback of any other request, so that it is gathered and cancelled like a call.
  template <typename F>
  auto expect(F callback) {
    ++open_->count;
    return [weak = std::weak_ptr(open_), run = std::move(callback)](auto&&... arguments) mutable {
      if (!weak.expired()) run(arguments...);
      const std::shared_ptr<OpenCalls> open = weak.lock();
      if (open && --open->count == 0 && open->then) std::exchange(open->then, nullptr)();
    };
  }
  // Runs `then` once no call is open, including those that callbacks add. The last callback still exists at that time,
  // so `then` can use the objects that the callbacks keep alive.
  void when_answered(Action then);
  void cancel() { open_ = std::make_shared<OpenCalls>(); }

 private:
  struct OpenCalls {
    size_t count = 0;
    Action then;
  };

  ClientHost& host_;
  const uint64_t client_;
  std::shared_ptr<OpenCalls> open_ = std::make_shared<OpenCalls>();
};

}  // namespace capstan
