// Commands that were held behind a timeout have waited as long as it did. Those for the same shard get the same error
// at once, or each would wait for its own timeout in turn. Belongs to a connection.
#pragma once

#include <algorithm>
#include <string>
#include <string_view>
#include <vector>

#include "server/execution/request_order.h"

namespace capstan {

class ShardOutages {
 public:
  using Step = EffectOrder::Step;

  static bool shares_outage(const Step& failed, const Step& next) {
    return next.target == failed.target && next.level == failed.level && next.timeout_ms <= failed.timeout_ms;
  }

  // The error applies to the next `held_bytes` of the input.
  void add(const Step& failed, std::string_view reply, size_t held_bytes) {
    if (held_bytes != 0 && refusal(failed).empty()) outages_.push_back({failed, std::string(reply), held_bytes});
  }
  bool empty() const { return outages_.empty(); }
  // Returns an empty reply if the command may run.
  std::string_view refusal(const Step& next) const {
    const auto found =
        std::ranges::find_if(outages_, [&next](const Outage& each) { return shares_outage(each.step, next); });
    return found == outages_.end() ? std::string_view() : found->reply;
  }
  void input_consumed(size_t bytes) {
    for (Outage& each : outages_) each.held_bytes -= std::min(each.held_bytes, bytes);
    std::erase_if(outages_, [](const Outage& each) { return each.held_bytes == 0; });
  }

 private:
  struct Outage {
    Step step;
    std::string reply;
    size_t held_bytes;
  };

  std::vector<Outage> outages_;
};

}  // namespace capstan
