// What a connection knows of its command that waits at a shard for elements (blocking_queue.h): that it does, and
// how to end it. On the connection's worker.
#pragma once

#include <cstdint>
#include <string_view>

#include "base/ids.h"
#include "resp/output_buffer.h"
#include "resp/writer.h"
#include "server/execution/task.h"

namespace capstan {

// The client's command begins to wait, or does again. A client that is gone by now takes nothing.
void client_blocks(ClientHost& host, uint64_t client, ShardId shard);

// The client's command goes on at the shard that `task` names now. Returns false if the client is gone.
bool blocked_command_moves(ClientHost& host, Task& task);

// Ends the client's command at that shard, unless it has been served.
void end_at_shard(ClientHost& host, uint64_t client, ShardId shard, Unblock how);

// Task::on_done of every blocking command.
void answer_blocking(ClientHost& host, Task& task, std::string_view reply);

}  // namespace capstan
