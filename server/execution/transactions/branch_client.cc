#include "server/execution/transactions/branch_client.h"

#include "server/shard/change_notices.h"

namespace capstan {

void BranchClient::send(ShardId shard, BranchRequest request, Consistency consistency, OnReply on_reply,
                        std::optional<Clock> seen) {
  OnBytes decode;
  if (on_reply)
    decode = [take = std::move(on_reply)](std::string_view bytes) mutable { take(BranchReply::decode(bytes)); };
  submit(shard, std::make_unique<BranchRequest>(std::move(request)), std::move(consistency), std::move(decode),
         std::move(seen));
}

// Each request is a client of its own, so none waits behind another: an abort passes a call that waits for a lock. No
// connection gets an id this high.
void BranchClient::submit(ShardId shard, Task::Payload payload, Consistency consistency, OnBytes on_reply,
                          std::optional<Clock> seen) {
  constexpr unsigned kCounterBits = 36;
  constexpr uint64_t kFirstClient = uint64_t{1} << (ChangeNotices::kClientIdBits - 1);
  const unsigned worker = host_.turn.worker();
  const uint64_t place = ++last_place_;
  const uint64_t client = kFirstClient | uint64_t{worker} << kCounterBits | place % (uint64_t{1} << kCounterBits);
  const RequestOrigin origin{{worker, 0, client, place}};
  auto task = std::make_unique<Task>(Task{origin, shard, std::move(consistency), nullptr, std::move(payload)});
  task->freshness.seen = std::move(seen);
  if (on_reply) callbacks_.emplace(place, std::move(on_reply));
  host_.sink.submit_to_owner(std::move(task));
}

void BranchClient::receive(uint64_t place, std::string_view reply) {
  if (auto callback = callbacks_.extract(place)) replies_.emplace_back(std::move(callback.mapped()), reply);
}

void BranchClient::deliver_next() {
  auto [on_reply, reply] = std::move(replies_.front());
  replies_.pop_front();
  on_reply(reply);
}

void BranchClient::clear() {
  callbacks_.clear();
  replies_.clear();
}

}  // namespace capstan
