#include "server/feed/target_guard.h"

namespace capstan::backup {
namespace {

constexpr std::string_view kStandbyError = "READONLY You can't write against a standby until CAPSTAN PROMOTE.";

}  // namespace

std::string_view TargetGuard::refusal(const CommandSpec& spec) const {
  // The commands of a script are checked one by one.
  if ((spec.flags & (kChangeFeed | kMayReplicate)) != 0) return {};
  if ((spec.flags & (kAdmin | kReadonly | kWrite)) == kAdmin) return {};
  if (!state_.loading && (spec.flags & kWrite) == 0) return {};
  return state_.loading ? kLoadingError : kStandbyError;
}

}  // namespace capstan::backup
