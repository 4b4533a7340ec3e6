// STRONG ID for the requests of a run. The shards claim each ID beside the request's commands, and the run returns
// unless all IDs are new. A further round then stores the replies where the requests would have stored them alone.
#pragma once

#include <deque>
#include <string>

#include "server/execution/task.h"
#include "server/execution/transactions/command_planner.h"

namespace capstan {

// Both only add calls. Precondition: the task is a run.
void claim_ids(const Task& task, CommandPlanner& planner);
// The reply of the run's first command is at `first_reply`.
void remember_replies(const Task& task, const std::deque<std::string>& replies, size_t first_reply,
                      CommandPlanner& planner);

}  // namespace capstan
