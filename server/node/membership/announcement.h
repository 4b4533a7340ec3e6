// What a node tells the others about itself, as its gossip metadata.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <set>
#include <string>
#include <string_view>

namespace capstan {

struct Settings;

// An empty host or a port of 0 means: as in the list of nodes.
struct Announcement {
  std::string host;  // for clients
  uint16_t port = 0;
  std::string cluster_host;  // for other nodes
  uint16_t cluster_port = 0;
  std::map<std::string, uint16_t> ports;  // further client ports, by purpose
  uint32_t notify_events = 0;             // notify-keyspace-events
  uint64_t map_epoch = 0;
  std::optional<std::set<std::string>> lossy_peers = {};  // nullopt: the node has announced nothing yet
  bool leads_last = false;                                // by its configuration, or because its clock is wrong

  std::string encode() const;
  // Malformed bytes give an empty announcement. Trailing fields of a newer release are skipped.
  static Announcement decode(std::string_view bytes);
};

Announcement own_announcement(const Settings& settings);

}  // namespace capstan
