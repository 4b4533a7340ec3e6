// INFO gossip: the health of the nodes, the links to them, and the protocol's counters.
#include "server/admin/info_sections.h"
#include "server/node/node.h"

namespace capstan {

void write_gossip(InfoText& text, const InfoContext& context) {
  if (!context.report.settings->cluster) return;
  text.figures(context.report.figures, Figure::kGossip);
  const auto directory = context.node.members().snapshot();
  for (const auto& [name, view] : directory->members) {
    if (name == context.report.settings->cluster->me) continue;
    text.field("peer_" + name, "health=" + std::string(cluster::health_name(view.health)) + ",link=" +
                                   (view.linked ? "up" : "down") + ",rtt_us=" + std::to_string(view.round_trip_us) +
                                   ",epoch=" + std::to_string(view.announcement.map_epoch) +
                                   (view.relay.empty() ? "" : ",relay=" + view.relay));
  }
}

}  // namespace capstan
