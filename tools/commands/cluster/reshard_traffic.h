// The traffic sample of capstan-admin reshard (CAPSTAN TRAFFIC), and what it predicts for the planned shards.
#pragma once

#include <map>

#include "tools/commands/cluster/reshard_plan.h"
#include "tools/commands/common/subcommand.h"

namespace capstan::tools {

class SampledTraffic {
 public:
  // Takes that long. With 0 seconds, or a user without the permission, there is no sample.
  SampledTraffic(const ConnectionOptions& node, int seconds);

  const SlotLoad& load() const { return load_; }
  // Returns why the sample cannot guide a plan, or an empty text. `least_rate` is in key uses per second.
  std::string objection(uint64_t least_rate) const;

  // Adds the field "traffic" and a text to the report. Both layouts are in slot order.
  void describe(const std::vector<SizedShard>& now, const std::vector<SlotRange>& planned, Report& report) const;

 private:
  // Less says little about the distribution.
  static constexpr uint64_t kLeastKeyUses = 100;

  bool has_enough_uses() const { return load_.total() * static_cast<uint64_t>(seconds_) >= 60 * kLeastKeyUses; }
  std::string missing_text() const;
  Json hot_slots(const std::vector<SizedShard>& shards) const;
  Json spanning_groups(const std::vector<SlotRange>& planned) const;
  std::string spanning_text(const Json& traffic) const;

  const int seconds_;
  std::string failure_;  // why there is no sample
  Json reply_;
  SlotLoad load_;
  std::map<Slot, std::string> examples_;
};

}  // namespace capstan::tools
