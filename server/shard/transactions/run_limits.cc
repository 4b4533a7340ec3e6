#include "server/shard/transactions/run_limits.h"

#include <algorithm>

#include "server/shard/transactions/branch_commands.h"
#include "server/table/key_positions.h"

namespace capstan {
namespace {

// XADD with options may trim the stream, and ZADD may meet a member that should have been popped.
bool only_adds(const Call& call) {
  const std::string_view name = call.spec->name;
  return name == "lpush" || name == "rpush" || (name == "xadd" && call.args[2] == "*");
}

}  // namespace

// A blocked client is served only after the whole record. So once the run has written its key, it may only add to it.
// BLMOVE would also change a key that the run may use next.

bool RunLimits::admits(const Call& call) {
  const CommandSpec& spec = *call.spec;
  if (spec.is(kInvokesScript) || is_branch_command(spec)) return true;
  bool admitted = !spec.is(kShowsVersion);
  for_each_key(spec, call.args, [&](size_t i) {
    if (!awaited_.empty() && awaited_.contains(hash64(call.args[i]))) {
      admitted &= only_adds(call);
    } else if ((spec.flags & kWrite) != 0 && find_waiters_) {
      const Waiters waiters = find_waiters_(call.selected_database(), call.args[i]);
      if (waiters != Waiters::kNobody) awaited_.insert(hash64(call.args[i]));
      admitted &= waiters != Waiters::kMovers;
    }
  });
  return admitted;
}

// A key may expire at any time, so that event has no place in the pipeline's order.
bool RunLimits::admits(std::span<const Event> events) {
  return std::ranges::all_of(events, [](const Event& event) { return event.event_class == EventClass::kExpired; });
}

}  // namespace capstan
