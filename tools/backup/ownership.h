// Keeps a location for one cluster (docs/reference/backup.md, "One cluster per location").
//
// A cluster's identity is the set of logs in its shards' clocks. Logs have random names and stay in a clock for good,
// and every file with frames holds clocks. So the location's newest file tells both who wrote it, and whether a source
// has lost writes since. Neither depends on nodes. A merge deletes a shard with its logs, but never shard 0.
#pragma once

#include "tools/backup/catalog.h"
#include "tools/backup/feed_client.h"

namespace capstan::backup {

// Throws unless the keys open the location, and the source continues its newest file. Returns false if no file is
// readable, so that any cluster may use the location. It does not write to the source.
bool require_owner(const Catalog& catalog, FeedClient& source);
// The same, but returns false instead of refusing the source.
bool is_owner(const Catalog& catalog, FeedClient& source);
// Throws unless the source is the cluster that these clocks came from.
void require_same_cluster(const Clock& clock, FeedClient& source);
// Whether the two have a log in common.
bool of_same_cluster(const Clock& a, const Clock& b);
// Whether the source has all writes of these clocks.
bool has_writes_of(FeedClient& source, const ShardClocks& clocks);
// The clocks with which the backup began; nullopt if they are damaged.
std::optional<ShardClocks> starting_clocks(ObjectStore& store, const Backup& backup);

// Calls `write` if the source owns the location. Of several clusters that find it unused, at most one gets here.
// Precondition: the source has a subscription, so that its clock is not empty.
void write_as_owner(ObjectStore& store, FeedClient& source, const std::function<void(const Catalog&)>& write);

// Makes the source the owner by starting a generation. Returns false if the location was wholly its own already.
bool adopt(ObjectStore& store, FeedClient& source);

}  // namespace capstan::backup
