// Requests that involve all workers of the node.
#pragma once

#include "server/client/session.h"
#include "server/node/worker/worker.h"

namespace capstan {

// Calls add(Worker&, Items&) on every worker, and then done(Items&) on the caller's, with the items in worker order.
template <typename Items, typename Add, typename Done>
void collect_from_workers(Worker& caller, const Add& add, const Done& done) {
  const auto parts = std::make_shared<std::vector<Items>>(caller.host().workers());
  const auto join = [parts, done](Worker&) {
    Items all;
    for (Items& part : *parts) std::ranges::move(part, std::inserter(all, all.end()));
    done(all);
  };
  caller.on_every_worker([parts, add](Worker& worker) { add(worker, (*parts)[worker.index()]); }, join);
}

// Replies OK when every worker has made the change.
inline Outcome change_every_worker(const Call& call, const std::function<void(Worker&)>& change) {
  const LaterReply later(*call.session);
  worker_of(*call.session).on_every_worker(change, [later](Worker&) { later.send(resp::kOk); });
  return Outcome::kLater;
}

}  // namespace capstan
