// Sends a client's SCAN to one shard after the other (ScanAcrossShards). Belongs to the connection's worker.
#pragma once

#include <memory>

#include "server/execution/task.h"

namespace capstan {

// `task` is for the shard of the cursor.
void submit_scan(ClientHost& host, std::unique_ptr<Task> task);

}  // namespace capstan
