// Keeps Redis Sentinels that monitor this cluster pointed at the leader of shard 0, as after `import --move-clients`.
//
// Their own failover cannot do that: it promotes the replica with the highest offset, which is rarely the elected one.
// But every sentinel publishes its view to the master and the replicas every two seconds, and adopts any view with a
// higher epoch. So the leader answers a view that names another node with one that names the leader. The named node
// does so too, because a sentinel may know no other. The answer keeps the sender's identity, because a new one would
// count as a voter. The sender learns it from the other sentinels.
#pragma once

#include <string_view>

namespace capstan {

class Worker;

inline constexpr std::string_view kSentinelHelloChannel = "__sentinel__:hello";

// For a message that a client of `home` has published on that channel. `tls` describes the client's connection.
void correct_redis_sentinel(Worker& home, std::string_view hello, bool tls);

}  // namespace capstan
