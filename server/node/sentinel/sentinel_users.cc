#include "server/node/sentinel/sentinel_users.h"

#include <algorithm>

#include "server/node/node_poll.h"
#include "server/node/worker/worker.h"

namespace capstan {
namespace {

constexpr NodePoll kSentinelUserPoll{kSentinelUserMessage,
                                     [](std::string_view answer) { return answer == "0" || answer == "1"; },
                                     Capability::kSentinelUsers};

bool uses_own_sentinel_port(Worker& worker, std::string_view host) {
  return worker.host().shared().sentinel_hosts().contains(host);
}

}  // namespace

void find_sentinel_user(Worker& worker, std::string_view host, const std::function<void(bool)>& done) {
  constexpr int64_t kTimeoutMs = 500;  // the client's handshake waits for the answer
  if (uses_own_sentinel_port(worker, host)) return done(true);
  kSentinelUserPoll.ask(worker, host, kTimeoutMs, [done](const NodePoll::Answers& answers) {
    done(std::ranges::any_of(answers, [](const auto& answer) { return answer.second == "1"; }));
  });
}

Result<> receive_sentinel_user_message(Worker& first, const std::string& node,
                                       std::span<const std::string_view> words) {
  return kSentinelUserPoll.receive(first, node, words, [&first](std::string_view host, const NodePoll::Reply& reply) {
    reply(uses_own_sentinel_port(first, host) ? "1" : "0");
    return true;
  });
}

}  // namespace capstan
