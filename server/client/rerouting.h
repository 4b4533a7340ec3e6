// Sends a task on after its slots have moved to another shard.
#pragma once

#include <memory>

#include "server/execution/task.h"

namespace capstan {

// On the worker of the task's client.
void route_again(ClientHost& host, std::unique_ptr<Task> task);

}  // namespace capstan
