// INFO gossip: the health of the nodes, the links to them, and the protocol's counters.
#include <algorithm>

#include "server/admin/info_sections.h"
#include "server/node/node.h"

namespace capstan {

void write_gossip(InfoText& text, const InfoContext& context) {
  if (!context.settings.cluster) return;
  const auto directory = context.node.members().snapshot();
  for (const auto health : {cluster::Health::kAlive, cluster::Health::kSuspect, cluster::Health::kDead}) {
    text.field("gossip_members_" + std::string(cluster::health_name(health)),
               std::count_if(directory->members.begin(), directory->members.end(),
                             [health](const auto& member) { return member.second.health == health; }));
  }
  text.field("gossip_messages_sent", directory->traffic.messages_sent);
  text.field("gossip_messages_received", directory->traffic.messages_received);
  text.field("gossip_bytes_sent", directory->traffic.bytes_sent);
  text.field("gossip_indirect_probes", directory->counters.indirect_probes);
  text.field("gossip_suspicions", directory->counters.suspicions);
  text.field("gossip_refutations", directory->counters.refutations);
  for (const auto& [name, view] : directory->members) {
    if (name == context.settings.cluster->me) continue;
    text.field("peer_" + name, "health=" + std::string(cluster::health_name(view.health)) + ",link=" +
                                   (view.linked ? "up" : "down") + ",rtt_us=" + std::to_string(view.round_trip_us) +
                                   ",epoch=" + std::to_string(view.announcement.map_epoch) +
                                   (view.relay.empty() ? "" : ",relay=" + view.relay));
  }
}

}  // namespace capstan
