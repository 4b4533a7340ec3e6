#include "server/node/repair_requests.h"

#include "base/clock.h"
#include "server/execution/executor.h"
#include "server/node/worker/worker.h"

namespace capstan {
namespace {

constexpr const char* kClosedShard = "it is not open on this node";

// Sends the request once there is a leader. Returns false if the shard has closed, or the asked node has disconnected.
bool advance_repair(Worker& worker, ShardId id, bool force, PeerRequest& request) {
  Shard* const shard = worker.executor().shard(id);
  if (shard == nullptr) return false;
  const ShardSet& shards = worker.executor().shards();
  const std::string me = worker.settings().cluster->me;
  if (!request.awaited.empty()) return request.awaited.contains(me) || shards.to_node(*request.awaited.begin());
  const RepairMessage message{.kind = RepairMessage::Kind::kRequest, .id = request.id, .force = force};
  if (shard->replica().leads()) {
    request.awaited.insert(me);
    const auto take = [&worker, me](const RepairMessage& answer) { take_repair_answer(worker, me, answer); };
    shard->control().request_repair(message, take, boot_ns());
  } else if (resp::OutputBuffer* const out = shards.to_node(shards.leader_of(id))) {
    request.awaited.emplace(shards.leader_of(id));
    write_repair_message(id, message, *out);
  }
  return true;
}

}  // namespace

void request_repair(Worker& worker, ShardId shard, bool force, const std::function<void(const RepairReport&)>& done) {
  constexpr size_t kMaxWaiting = 64;
  if (worker.executor().shard(shard) == nullptr) return done({kClosedShard});
  if (worker.requests().count(kRepairMessage) >= kMaxWaiting) return done({"too many repairs are waiting"});
  const auto report = [&worker, shard, done](const PeerRequest& request) {
    if (!request.answers.empty())
      return done(from_bytes<RepairMessage>(request.answers.begin()->second).value().report);
    if (worker.executor().shard(shard) == nullptr) return done({kClosedShard});
    done({request.awaited.empty() ? "no leader is available" : "the leader stopped answering"});
  };
  const auto advance = std::bind_front(advance_repair, std::ref(worker), shard, force);
  advance(worker.requests().add({kRepairMessage, worker.monotonic_now_ms() + kRepairSilenceMs, report, advance}));
}

bool take_repair_answer(Worker& worker, const std::string& node, const RepairMessage& message) {
  PeerRequest* const request = worker.requests().find(kRepairMessage, message.id, node);
  if (request == nullptr) return false;
  if (message.kind == RepairMessage::Kind::kReport) {
    worker.requests().take_answer(kRepairMessage, message.id, node, to_bytes(message));
  } else if (message.kind == RepairMessage::Kind::kWorking) {
    request->deadline_ms = worker.monotonic_now_ms() + kRepairSilenceMs;
  } else {
    request->awaited.clear();  // the node does not lead, so the next tick asks again
  }
  return true;
}

}  // namespace capstan
