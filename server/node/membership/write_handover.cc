#include "server/node/membership/write_handover.h"

#include <utility>

#include "server/client/client_set.h"
#include "server/execution/executor.h"
#include "server/node/node.h"
#include "server/node/worker/worker.h"
#include "server/process/rejoin.h"

namespace capstan {
namespace {

// Without progress. Nobody takes records beyond the end of a retired writer's log.
constexpr int64_t kHandoverPatienceMs = 10'000;

uint64_t records_held_only_by(Worker& worker) {
  uint64_t records = 0;
  for (const auto& shard : worker.executor().shards()) records += shard->clocks().writes_held_only_here();
  return records;
}

}  // namespace

WriteHandover::WriteHandover(Node& node, std::string reason) : node_(node), reason_(std::move(reason)) {
  mark_data_outdated(reason_);
  node_.worker(0).on_every_worker([](Worker& worker) { worker.clients().stop_accepting(); },
                                  [this](Worker&) { busy_ = false; });
}

void WriteHandover::tick() {
  if (std::exchange(busy_, true)) return;
  node_.worker(0).on_every_worker([this](Worker& worker) { counting_ += records_held_only_by(worker); },
                                  [this](Worker&) { counted(counting_.exchange(0)); });
}

void WriteHandover::counted(uint64_t records) {
  busy_ = false;
  if (node_.shutting_down()) return;
  const int64_t now_ms = node_.worker(0).monotonic_now_ms();
  if (records < fewest_) {
    fewest_ = records;
    give_up_ms_ = now_ms + kHandoverPatienceMs;
  }
  if (records > 0 && now_ms < give_up_ms_) return;
  if (records > 0) log_warning(std::to_string(records) + " weak writes remain only in the outdated data");
  rejoin_as_new_member(reason_);
}

}  // namespace capstan
