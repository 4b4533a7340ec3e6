#include "server/client/tracking/invalidation_queue.h"

#include <algorithm>
#include <utility>

#include "server/client/client_host.h"
#include "server/client/client_set.h"
#include "server/client/tracking/client_tracking.h"

namespace capstan {
namespace {

// In RESP2 only a subscriber can tell a message from a reply.
void push_invalidations(Connection& to, const std::vector<std::vector<std::string>>& messages, bool redirected) {
  const bool resp3 = to.session.protocol == resp::Protocol::kResp3;
  if (!resp3 && !(redirected && to.session.has(kSubscribed))) return;
  resp::OutputBuffer out;
  resp::Writer writer(out, to.session.protocol);
  for (const std::vector<std::string>& keys : messages) {
    writer.push(resp3 ? 2 : 3);
    if (!resp3) writer.bulk("message");
    writer.bulk(resp3 ? "invalidate" : "__redis__:invalidate");
    keys.empty() ? writer.null() : writer.array(keys.size());
    for (const std::string& key : keys) writer.bulk(key);
  }
  to.push(out.view());
}

}  // namespace

void InvalidationQueue::guard_read(std::string_view key, uint64_t end_place) {
  guarded_[std::string(key)].end_place = end_place;
}

void InvalidationQueue::add(std::string_view key, const std::string* prefix) {
  (prefix != nullptr ? batches_[*prefix] : messages_.emplace_back()).emplace_back(key);
  if (guarded_.empty()) return;
  const auto read = guarded_.find(std::string(key));
  if (read != guarded_.end() && connection_.outstanding() > 0) read->second.overtaken = true;
}

void InvalidationQueue::add_everything() {
  if (messages_.empty() || !messages_.back().empty()) messages_.emplace_back();
  for (auto& [key, read] : guarded_) read.overtaken |= connection_.outstanding() > 0;
}

void InvalidationQueue::release_answered_reads() {
  const bool all_answered = connection_.outstanding() == 0;
  const uint64_t first_unanswered = connection_.next_place() - connection_.outstanding();
  absl::erase_if(guarded_, [&](const auto& read) {
    const bool answered = all_answered || read.second.end_place <= first_unanswered;
    if (answered && read.second.overtaken) messages_.push_back({read.first});
    return answered;
  });
}

bool InvalidationQueue::deliver(const TrackingRedirect& redirect) {
  release_answered_reads();
  for (auto& [prefix, keys] : std::exchange(batches_, {})) {
    std::sort(keys.begin(), keys.end());
    keys.erase(std::unique(keys.begin(), keys.end()), keys.end());
    messages_.push_back(std::move(keys));
  }
  if (messages_.empty()) return !guarded_.empty();
  if (redirect.client == 0) {
    push_invalidations(connection_, std::exchange(messages_, {}), false);
    return !guarded_.empty();
  }
  ClientHost& host = connection_.session.host;
  host.post(redirect.worker, [messages = std::exchange(messages_, {}), target = redirect.client, home = host.index(),
                              client = connection_.session.id](ClientHost& worker) {
    if (Connection* const to = worker.clients().find(target)) return push_invalidations(*to, messages, true);
    worker.post(home, [client, target](ClientHost& origin) { origin.tracking().redirect_broke(client, target); });
  });
  return !guarded_.empty();
}

}  // namespace capstan
