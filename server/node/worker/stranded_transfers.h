// Returns a cut-off node to the copies that it has kept for state transfers whose sources are gone. Only a start can
// open such a copy (server/shard/previous_file.h), because it has to replay the journal.
#pragma once

namespace capstan {

class Worker;

// A few times per second in a cluster. Restarts the node if one of the worker's shards needs that.
void watch_stranded_transfers(Worker& worker);

}  // namespace capstan
