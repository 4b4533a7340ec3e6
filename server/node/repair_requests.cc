#include "server/node/repair_requests.h"

#include <utility>

#include "base/clock.h"
#include "server/node/worker/worker.h"

namespace capstan {

constexpr const char* kClosedShard = "it is not open on this node";

RepairRequests::RepairRequests(Worker& worker) : worker_(worker), ids_(static_cast<uint64_t>(monotonic_ns())) {}

void RepairRequests::start(ShardId shard, bool force, Done done) {
  constexpr size_t kMaxWaiting = 64;
  if (worker_.executor().shard(shard) == nullptr) return done({kClosedShard});
  if (!supports(worker_.executor().shard(shard)->protocol_version(), Capability::kMerkleRepair)) {
    return done({"repair is not available until every node is upgraded"});
  }
  if (requests_.size() >= kMaxWaiting) return done({"too many repairs are waiting"});
  const uint64_t id = ids_.next();
  requests_.emplace(id, Request{shard, force, std::move(done), worker_.monotonic_now_ms()});
  advance(id);
}

void RepairRequests::tick() {
  for (const auto& shard : worker_.executor().shards()) {
    if (shard->replica().exists()) shard->control().set_repair_interval(worker_.settings().anti_entropy_interval_ms);
  }
  for (auto request = requests_.begin(); request != requests_.end();) advance(request++->first);
}

void RepairRequests::advance(uint64_t id) {
  Request& request = requests_.at(id);
  if (worker_.executor().shard(request.shard) == nullptr) return finish(id, {kClosedShard});
  const bool lost =
      !request.remote_leader.empty() && worker_.executor().shards().to_node(request.remote_leader) == nullptr;
  if (lost || worker_.monotonic_now_ms() - request.heard_ms > kRepairSilenceMs) {
    return finish(id, {request.sent ? "the leader stopped answering" : "no leader is available"});
  }
  if (request.sent) return;
  const RepairMessage message{.kind = RepairMessage::Kind::kRequest, .id = id, .force = request.force};
  Shard& shard = *worker_.executor().shard(request.shard);
  const std::string_view leader = worker_.executor().shards().leader_of(request.shard);
  if (shard.replica().leads()) {
    request.sent = true;
    shard.control().request_repair(
        message, [this](const RepairMessage& answer) { take(answer); }, boot_ns());
  } else if (resp::OutputBuffer* const out = worker_.executor().shards().to_node(leader)) {
    request.sent = true;
    request.remote_leader = leader;
    write_repair_message(request.shard, message, *out);
  }
}

bool RepairRequests::receive(std::span<const std::string_view> words) {
  if (requests_.empty() || words[0] != kRepairMessage) return false;
  const std::optional<RepairMessage> message = read_repair_message(words);
  return message && take(*message);
}

bool RepairRequests::take(const RepairMessage& message) {
  const auto found = requests_.find(message.id);
  if (found == requests_.end()) return false;
  Request& request = found->second;
  if (message.kind == RepairMessage::Kind::kReport) {
    finish(message.id, message.report);
  } else if (message.kind == RepairMessage::Kind::kWorking) {
    request.heard_ms = worker_.monotonic_now_ms();
  } else {
    request.sent = false;
    request.remote_leader.clear();
  }
  return true;
}

void RepairRequests::finish(uint64_t id, const RepairReport& report) { requests_.extract(id).mapped().done(report); }

}  // namespace capstan
