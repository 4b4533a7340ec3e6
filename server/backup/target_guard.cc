#include "server/backup/target_guard.h"

namespace capstan::backup {
namespace {

constexpr std::string_view kStandbyError = "READONLY You can't write against a standby until CAPSTAN PROMOTE.";

}  // namespace

bool TargetGuard::refuses(const CommandSpec& spec, Call& call) const {
  // The commands of a script are checked one by one.
  if ((spec.flags & (kChangeFeed | kMayReplicate)) != 0) return false;
  if ((spec.flags & (kAdmin | kReadonly | kWrite)) == kAdmin) return false;
  if (!state_.loading && (spec.flags & kWrite) == 0) return false;
  call.reply().error(state_.loading ? kLoadingError : kStandbyError);
  return true;
}

}  // namespace capstan::backup
