#include "server/client/client_shares.h"

#include "server/client/client_context.h"
#include "server/client/client_set.h"
#include "server/client/row_room.h"
#include "server/config/memory_plan.h"

namespace capstan {

ClientShares::ClientShares(ClientContext& context, ClientSet& clients, ReplyTurns& reply_turns, RowRoom& row_room)
    : requests(context.shared().counters().requests),
      weak_requests(context.shared().counters().weak_requests),
      http(context.shared().counters().http),
      replies(context.shared().counters().replies),
      context_(context),
      clients_(clients),
      reply_turns_(reply_turns),
      row_room_(row_room) {}

// The more memory a node has, the faster a client must be for others to wait for it. Clients with a backlog are paused
// at half the point where all large replies take turns, so they alone cannot make other clients wait.
void ClientShares::configure() {
  constexpr uint64_t kMaxBacklogBytes = 64 << 20;
  const MemoryPlan plan = plan_memory(context_.settings());
  const size_t step_bytes = plan.clients / 256;
  const uint64_t backlog_bytes = std::min(plan.clients / 2, kMaxBacklogBytes);
  requests.configure(plan.clients / 2, step_bytes, context_.workers());
  weak_requests.configure(plan.clients / 2, step_bytes, context_.workers());
  http.configure(plan.http / 2, step_bytes, context_.workers());  // a body is copied into its command
  replies.configure(backlog_bytes, step_bytes);
  reply_turns_.configure(2 * backlog_bytes, context_.shared().counters().replies);
  crowded_bytes_ = 2 * plan.clients;  // half of the default maxmemory-clients
}

void ClientShares::set_paused(uint64_t client, bool is_paused) {
  is_paused ? void(paused_.insert(client)) : void(paused_.erase(client));
}

size_t ClientShares::waiting_clients() const {
  return requests.waiting_clients() + weak_requests.waiting_clients() + http.waiting_clients() + paused_.size() +
         reply_turns_.waiting_clients() + row_room_.waiting_clients();
}

// Other workers free memory without a message.
int64_t ClientShares::next_turn_ms() const {
  constexpr int64_t kPollMs = 2;
  const int64_t due_ms = std::min({requests.next_turn_ms(), weak_requests.next_turn_ms(), http.next_turn_ms()});
  return due_ms == INT64_MAX ? due_ms : std::min(due_ms, context_.turn().monotonic_now_ms() + kPollMs);
}

void ClientShares::resume() {
  for (RequestTurns* const turns : {&requests, &weak_requests, &http}) {
    if (turns->waiting_clients() > 0) turns->resume(context_.turn().monotonic_now_ms());
  }
}

// A paused client may have become slow, or the others may have read their replies.
void ClientShares::tick() {
  uint64_t bytes = replies.node_bytes();
  for (const RequestTurns* const turns : {&requests, &weak_requests, &http}) bytes += turns->buffers().node_bytes();
  const auto left_for = [&](const ClientBuffers& share) {
    const uint64_t of_other_shares = bytes - std::min(bytes, share.node_bytes());
    return crowded_bytes_ - std::min(crowded_bytes_, of_other_shares);
  };
  for (RequestTurns* const turns : {&requests, &weak_requests, &http}) turns->tick(left_for(turns->buffers()));
  replies.tick(left_for(replies));
  for (const uint64_t client : std::vector(paused_.begin(), paused_.end())) {
    if (Connection* const connection = clients_.find(client)) connection->check_backlog();
  }
}

}  // namespace capstan
