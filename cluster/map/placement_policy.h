// The settings that decide where replicas, voters and leaders go. A plain value.
#pragma once

#include <cstdint>
#include <map>
#include <set>
#include <string>
#include <string_view>

#include "base/result.h"

namespace capstan::cluster {

inline constexpr std::string_view kReplicasSetting = "replicas";
inline constexpr std::string_view kVoterDataCentresSetting = "voter-dcs";
inline constexpr std::string_view kLeaderZoneSetting = "leader-zone";

struct PlacementPolicy {
  uint32_t replicas = 0;                                     // of each shard, in all data centres together
  std::map<std::string, uint32_t> replicas_per_data_centre;  // empty: spread evenly
  std::set<std::string, std::less<>> voter_data_centres;     // empty: all
  std::string leader_zone;                                   // a data centre, a rack or a node; empty: any

  static bool has_setting(std::string_view name) {
    return name == kReplicasSetting || name == kVoterDataCentresSetting || name == kLeaderZoneSetting;
  }
  // Values: replicas "3" or "dc1 3 dc2 2"; voter-dcs "dc1 dc2"; leader-zone "dc1/a". Precondition: has_setting(name).
  Result<> set(std::string_view name, std::string_view value);
};

}  // namespace capstan::cluster
