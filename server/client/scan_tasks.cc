#include "server/client/scan_tasks.h"

#include "server/client/client_host.h"
#include "server/client/redirector.h"
#include "server/commands/data/common/scan_across_shards.h"
#include "server/execution/executor.h"

namespace capstan {
namespace {

// Returns nullptr while slots are moving, and if the redirect port covers no later shard.
std::unique_ptr<Task> next_scan_task(ClientHost& host, const Task& done, bool redirects, ScanAcrossShards& scan) {
  if ((host.flags() & kSlotsClosed) != 0) return nullptr;
  const std::vector<std::string_view> words = scan.next_words();
  std::vector<Part> parts = host.router().route(*done.spec, words, Router::Reach::kOneShard).value().parts;
  if (parts.empty()) return nullptr;
  if (redirects) host.redirector().narrow(*done.spec, parts);
  if (!parts.empty()) return make_task(done, parts[0].shard, done.consistency, *done.spec, OwnedArguments(words));
  scan.finish();
  return nullptr;
}

void submit_scan_step(ClientHost& host, std::unique_ptr<Task> task, bool redirects,
                      std::unique_ptr<ScanAcrossShards> state) {
  task->on_done = [redirects, slots = host.slot_table().slots_of(task->shard), scan = std::move(state)](
                      ClientHost& origin, Task& done, std::string_view reply) mutable {
    std::unique_ptr<Task> next = scan->add(slots, reply) ? next_scan_task(origin, done, redirects, *scan) : nullptr;
    next ? submit_scan_step(origin, std::move(next), redirects, std::move(scan))
         : origin.deliver(done.reply_to, scan->reply(), 0);
  };
  const unsigned worker = host.owner(task->shard);  // posted even to this one, so that the steps do not nest
  host.post(worker, [step = std::move(task)](ClientHost& owner) mutable { owner.executor().submit(std::move(step)); });
}

}  // namespace

void submit_scan(ClientHost& host, std::unique_ptr<Task> task) {
  auto scan = std::make_unique<ScanAcrossShards>(task->words());
  const bool redirects = task->options.confined;
  submit_scan_step(host, std::move(task), redirects, std::move(scan));
}

}  // namespace capstan
