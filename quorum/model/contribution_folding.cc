#include "quorum/model/contribution_folding.h"

#include <algorithm>
#include <map>

#include "quorum/model/bit_patch.h"

namespace capstan {

bool fold_retired_contributions(Version& version, const Clock& context) {
  if (context.retired_at(kFoldedLog) == 0) return false;
  auto& amendments = version.amendments;
  const auto foldable = [&context](const Amendment& amendment) {
    return amendment.log != kFoldedLog && context.retired_at(amendment.log) != 0;
  };
  if (std::none_of(amendments.begin(), amendments.end(), foldable)) return false;
  Amendment folded{kFoldedLog, 0, {}};
  std::map<uint64_t, const Amendment*> parts;  // by the index of retirement
  for (const Amendment& amendment : amendments) {
    if (amendment.log == kFoldedLog) {
      folded = amendment;
    } else if (const uint64_t index = context.retired_at(amendment.log); index != 0) {
      parts.emplace(index, &amendment);
    }
  }
  for (const auto& [index, part] : parts) {
    // Replay onto a row that is newer than its clock brings back contributions that are already in the sum.
    if (index <= folded.last) continue;
    folded.last = index;
    folded.sum = folded.sum + part->sum;
    add_bit_patch(folded.bits, part->bits);
  }
  const auto retired = [&context](const Amendment& amendment) { return context.retired_at(amendment.log) != 0; };
  amendments.erase(std::remove_if(amendments.begin(), amendments.end(), retired), amendments.end());
  const auto later = [](const Amendment& amendment) { return amendment.log > kFoldedLog; };
  amendments.insert(std::find_if(amendments.begin(), amendments.end(), later), folded);
  return true;
}

}  // namespace capstan
