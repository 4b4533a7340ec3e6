#include "tools/commands/migration/import_finish.h"

#include "tools/import/expiry_hold.h"
#include "tools/import/target_memory.h"

namespace capstan::tools {
namespace {

void require_whole_data(const ImportTarget& target) {
  for (const UnfinishedImport& found : target.unfinished()) {
    if (found.state > ImportState::kFollowing)
      throw std::runtime_error(found.describe() + ". Repeat it, or accept the incomplete data with --finish --force");
  }
}

// The TTLs are restored by now, so a mark that stays must not report them as held. Returns whether keys get evicted.
bool check_finished_size(ImportTarget& target, TargetMemory& memory) try {
  return memory.check_result();
} catch (const OverLimit&) {
  target.note_overfull();
  throw;
}

}  // namespace

Report finish_imports(const GlobalOptions& options, bool force, bool allow_eviction) {
  ImportTarget target(options.server);
  if (!force) require_whole_data(target);
  const size_t imports = target.unfinished().size();
  TargetMemory memory(target, allow_eviction);
  if (imports > 0) memory.check_nodes();
  std::string text;
  for (const UnfinishedImport& found : target.unfinished()) text += "Accepted: " + printable(found.describe()) + ".\n";
  target.adopt();
  if (!force) require_whole_data(target);  // an import may have been running until now
  ExpiryHold unmarked;                     // releases up to 0.8 could import without a mark, in this range
  unmarked.assume_held();
  const uint64_t restored =
      imports > 0 || force ? ExpiryHold::release_all(target.pipeline()) : unmarked.release(target.pipeline());
  target.reconnect();  // the server may have closed a connection that was idle during the scan
  const bool evicts = imports > 0 && check_finished_size(target, memory);
  target.finish();
  return {true,
          {{"imports", imports}, {"restored", restored}},
          text + "Restored " + std::to_string(restored) + " TTLs. The target is open to clients" +
              (evicts ? ", and evicts the keys that exceed its maxmemory.\n" : ".\n")};
}

}  // namespace capstan::tools
