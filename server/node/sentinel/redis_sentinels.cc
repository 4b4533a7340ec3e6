#include "server/node/sentinel/redis_sentinels.h"

#include <absl/strings/str_join.h>
#include <absl/strings/str_split.h>

#include <algorithm>

#include "base/number_text.h"
#include "server/client/pubsub/pubsub.h"
#include "server/execution/executor.h"
#include "server/node/sentinel/client_address.h"
#include "server/node/sentinel/leader_watch.h"
#include "server/node/worker/worker.h"

namespace capstan {
namespace {

// The first three fields identify the sender, and the fifth is the master's name.
enum HelloField : uint8_t { kHelloEpoch = 3, kHelloHost = 5, kHelloPort, kHelloMasterEpoch, kHelloFields };

void answer_hello(Worker& first, std::vector<std::string> hello, bool tls) {
  const auto& members = *first.settings().cluster;
  const std::string_view leader = first.executor().shards().current_leader(kSentinelShard);
  const auto named = std::ranges::find_if(members.all, [&](const cluster::Node& node) {
    const std::optional<ClientAddress> address = client_address(first, node.name, tls);
    return !node.removed && address && address->host == hello[kHelloHost] &&
           std::to_string(address->port) == hello[kHelloPort];
  });
  if (named == members.all.end() || named->name == leader || (members.me != leader && members.me != named->name))
    return;
  const std::optional<ClientAddress> master = client_address(first, leader, tls);
  const int64_t epoch = std::max(parse_integer(hello[kHelloEpoch]).value_or(INT64_MAX),
                                 parse_integer(hello[kHelloMasterEpoch]).value_or(INT64_MAX));
  if (!master || epoch == INT64_MAX) return;
  hello[kHelloEpoch] = hello[kHelloMasterEpoch] = std::to_string(epoch + 1);
  hello[kHelloHost] = master->host;
  hello[kHelloPort] = std::to_string(master->port);
  const std::string message = absl::StrJoin(hello, ",");
  const Publication answer{.channel = kSentinelHelloChannel, .message = message};
  first.pubsub().publish({&answer, 1}, PubSub::Reach::kNode);
}

}  // namespace

void correct_redis_sentinel(Worker& home, std::string_view hello, bool tls) {
  constexpr size_t kMaxHelloBytes = 2048;
  if (!home.settings().cluster || hello.size() > kMaxHelloBytes) return;
  const std::vector<std::string> fields = absl::StrSplit(std::string(hello), ',');
  if (fields.size() == kHelloFields) home.post(0, [fields, tls](Worker& first) { answer_hello(first, fields, tls); });
}

}  // namespace capstan
