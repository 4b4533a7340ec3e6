#include "server/node/order_hint.h"

#include <algorithm>

#include "server/process/log.h"

namespace capstan {
namespace {

// STRONG patterns beside a weak default level mix levels too.
bool mixes_levels_by_pattern(const LevelPolicy& policy) {
  const auto is_weak = [](const Consistency& consistency) { return consistency.level != Level::kStrong; };
  return policy.has_patterns() && (is_weak(policy.fallback()) ||
                                   std::ranges::any_of(policy.patterns(), is_weak, &LevelPolicy::Rule::consistency));
}

}  // namespace

std::optional<std::string> order_hint(const Settings& settings) {
  if (!settings.cluster || settings.pipeline_order == PipelineOrder::kKey || !mixes_levels_by_pattern(settings.levels))
    return std::nullopt;
  return "the `consistency` patterns give some keys a weak level, which can make a pipelined or shared connection much "
         "slower; give each level a client of its own, or set `pipeline-order key` if they must share a connection "
         "(see docs/reference/ordering.md#the-order-key)";
}

void log_order_hint(const Settings& before, const Settings& after) {
  const std::optional<std::string> hint = order_hint(after);
  if (hint && (!order_hint(before) || before.levels.patterns() != after.levels.patterns())) log_warning(*hint);
}

}  // namespace capstan
