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
  replies.configure(unsent, step_bytes, &host_.shared().unsent_replies());
  host_.executor().reply_turns().configure(unsent, host_.shared().unsent_replies());
}

bool ClientShares::has_resumable() const {
  const int64_t now_ms = host_.turn().monotonic_now_ms();
  return requests.has_resumable(now_ms) || http.has_resumable(now_ms);
}

void ClientShares::resume() {
  for (ClientBuffers* const buffers : {&requests, &http}) buffers->resume(host_.turn().monotonic_now_ms());
}

void ClientShares::tick() {
  for (ClientBuffers* const buffers : {&requests, &http, &replies}) buffers->tick();
}

}  // namespace capstan
