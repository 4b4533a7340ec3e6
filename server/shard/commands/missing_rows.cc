#include "server/shard/commands/missing_rows.h"

#include "server/shard/replica/replica_view.h"
#include "server/table/call.h"
#include "server/table/key_positions.h"

namespace capstan {

void MissingRows::collect(const Call& call, Level level) {
  for_each_key(*call.spec, call.args, [&](size_t i) {
    const KeyRef key = call.key(i);
    if (!shard_.keyspace->rows().needs_fetch(key.database, key.name, key.hash)) return;
    // A STRONG command reads the pending state instead.
    if (level == Level::kStrong && ReplicaView(shard_).has_pending_write(key.database, key.name)) return;
    rows_.push_back({false, key.database, std::string(key.name)});
  });
}

}  // namespace capstan
