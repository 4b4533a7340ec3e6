#include "server/shard/commands/read_accounting.h"

#include "server/shard/transactions/branch_commands.h"
#include "server/table/key_positions.h"

namespace capstan {

// A key that changes counts as used when the record is applied.
void ReadAccounting::update_ranks(Call& call, bool tells_leader) {
  const bool used = call.eval().lookups().take_use();
  if ((call.spec->flags & kScripting) != 0 || (!used && !call.options.no_touch)) return;
  for_each_key(*call.spec, call.args, [&](size_t i) {
    if (call.eval().effects().find(call.database, call.args[i]) == nullptr) {
      if (used && catalog_.counts_reads()) catalog_.note_read(call.key(i));
      if (used && !catalog_.counts_reads() && tells_leader) catalog_.share_read(call.key(i));
    } else if (!used) {
      catalog_.keep_history(call.key(i));
    }
  });
}

void ReadAccounting::notify_misses(Call& call) try {
  // Redis reports no misses of subcommands, such as those of OBJECT and MEMORY.
  if (call.spec->container != nullptr || call.args[0] == kProbeName) return;
  for_each_key(*call.spec, call.args, [&](size_t i) { call.eval().keys().notify_if_missing(call.key(i)); });
  call.eval().lookups().take();
} catch (const lmdb_store::DamagedData&) {
  call.eval().lookups().take();
}

}  // namespace capstan
