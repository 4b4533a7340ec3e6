#include "server/client/client_shares.h"

#include "server/client/client_host.h"
#include "server/config/memory_plan.h"

namespace capstan {

// The more memory a node has, the faster a client must be for others to wait for it.
void ClientShares::configure() {
  constexpr uint64_t kMaxUnsentBytes = 64 << 20;
  const MemoryPlan plan = plan_memory(host_.settings());
  const size_t step_bytes = plan.clients / 256;
  const MemoryShare unsent{std::min(plan.clients / 2, kMaxUnsentBytes)};
  requests.configure({plan.clients / 2 / host_.workers()}, step_bytes);
  http.configure({plan.http / 2 / host_.workers()}, step_bytes);  // a body is copied into its command
  replies_.configure(unsent, step_bytes);
  host_.executor().reply_turns().configure(unsent, host_.shared().unsent_replies());
}

void ClientShares::set_unsent(uint64_t client, size_t bytes) {
  replies_.set(client, bytes);
  publish_unsent();
}

void ClientShares::note_sent(uint64_t client, size_t bytes) {
  replies_.note_transfer(client, bytes);
  publish_unsent();
}

void ClientShares::publish_unsent() {
  const uint64_t bytes = replies_.counted_bytes();
  if (bytes != published_) host_.shared().unsent_replies() += bytes - std::exchange(published_, bytes);
}

bool ClientShares::has_resumable() const {
  const int64_t now_ms = host_.turn().monotonic_now_ms();
  return requests.has_resumable(now_ms) || http.has_resumable(now_ms);
}

void ClientShares::resume() {
  for (ClientBuffers* const buffers : {&requests, &http}) buffers->resume(host_.turn().monotonic_now_ms());
}

void ClientShares::tick() {
  for (ClientBuffers* const buffers : {&requests, &http, &replies_}) buffers->tick();
  publish_unsent();
}

}  // namespace capstan
