#include "server/shard/transactions/run_limits.h"

#include <vector>

#include "server/shard/transactions/branch_commands.h"
#include "server/table/call.h"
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
// It may not use a key to which BLMOVE would have moved an element.
bool RunLimits::admits(const Call& call) {
  const CommandSpec& spec = *call.spec;
  const bool only_locks = &spec == &kLockKeys || &spec == &kShareKeys;
  if (spec.is(kInvokesScript) || only_locks || names_id(spec) || spec.scope == Scope::kConnection) return true;
  bool admitted = !spec.is(kShowsVersion) && (destinations_.empty() || !spec.is(kSpansKeyspace | kReadsPatterns));
  for_each_key(spec, call.args, [&](size_t i) {
    if (!destinations_.empty() && destinations_.contains(hash64(call.args[i]))) {
      admitted = false;
    } else if (!awaited_.empty() && awaited_.contains(hash64(call.args[i]))) {
      admitted &= only_adds(call);
    } else if ((spec.flags & kWrite) != 0 && has_waiters(call.selected_database(), call.args[i])) {
      awaited_.insert(hash64(call.args[i]));
    }
  });
  return admitted;
}

// A destination may have waiters of its own.
bool RunLimits::has_waiters(Database database, std::string_view key) {
  if (!find_waiters_) return false;
  std::vector<std::string_view> unvisited;
  const auto add_destination = [&](std::string_view name) {
    if (destinations_.insert(hash64(name)).second) unvisited.push_back(name);
  };
  const bool found = find_waiters_(database, key, add_destination);
  while (!unvisited.empty()) {
    const std::string_view name = unvisited.back();
    unvisited.pop_back();
    find_waiters_(database, name, add_destination);
  }
  return found;
}

}  // namespace capstan
