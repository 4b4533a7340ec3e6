#include "server/client/reply_backlog.h"

#include "server/client/client_host.h"
#include "server/client/client_set.h"
#include "server/execution/executor.h"

namespace capstan {

void ReplyBacklog::count(size_t unsent_bytes, bool waits_for_client, bool has_unread_input) {
  ClientSet& clients = session_.host.clients();
  clients.shares().replies.set(session_.id, waits_for_client ? unsent_bytes : 0, waits_for_client ? 0 : unsent_bytes);
  const bool pauses = unsent_bytes != 0 && holds_too_much(unsent_bytes, has_unread_input);
  if (pauses == session_.has(kAwaitsReader)) return;
  session_.set(kAwaitsReader, pauses);
  clients.shares().set_paused(session_.id, pauses);
  if (pauses ? session_.connection.outstanding() > 0 : has_told_executors_) tell_executors(pauses);
  if (!pauses) clients.resume_later(session_.connection);
}

// A pause lasts until half of either figure is left, so that it does not begin and end with every reply.
bool ReplyBacklog::holds_too_much(size_t unsent_bytes, bool has_unread_input) const {
  constexpr uint64_t kLeastBytes = 64 << 10;
  constexpr uint64_t kMaxBytesBeforeGateway = 16 << 20;
  const uint64_t divisor = session_.has(kAwaitsReader) ? 2 : 1;
  if (session_.connection.gateway() != nullptr && unsent_bytes > kMaxBytesBeforeGateway / divisor) return true;
  const ClientBuffers& replies = session_.host.clients().shares().replies;
  const ShareState share = replies.state_for(session_.id);
  if (share.used < share.limit / divisor || unsent_bytes <= std::max(share.fair_part(), kLeastBytes) / divisor)
    return false;
  return replies.counted_bytes(session_.id) != 0 || (!has_unread_input && replies.is_crowded_besides(unsent_bytes));
}

// This worker's executor is told at once, because it may be in the middle of the client's queue.
void ReplyBacklog::tell_executors(bool pauses) {
  has_told_executors_ = pauses;
  const auto tell = [pauses, client = session_.id](ClientHost& owner) {
    pauses ? owner.executor().pause_client(client) : owner.executor().resume_client(client);
  };
  ClientHost& host = session_.host;
  for (const unsigned worker : host.owners()) worker == host.index() ? tell(host) : host.post(worker, tell);
}

void ReplyBacklog::renew() {
  turn_requested_for_.reset();
  if (has_told_executors_) tell_executors(true);
}

// Some parts of the request may not have been sent yet, so the message takes a detour through this worker.
void ReplyBacklog::request_first_turn(uint64_t first_place) {
  if (std::exchange(turn_requested_for_, first_place) == first_place) return;
  const RequestStep& step = session_.connection.pipeline.step_at(first_place);
  session_.host.post(session_.host.index(), [client = session_.id, first_place, step](ClientHost& host) {
    const bool may_use_all = step.target == RequestStep::kSeveralShards || step.stage == RequestStep::Stage::kInRun;
    for (const ShardId shard : host.slot_table().ids()) {
      if (step.target != shard && !may_use_all) continue;
      host.post(host.owner(shard), [=](ClientHost& owner) {
        owner.executor().grant_turn({client, shard}, first_place);
      });
    }
  });
}

}  // namespace capstan
