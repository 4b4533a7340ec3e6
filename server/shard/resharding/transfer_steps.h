// A shard's side of a split or merge: it answers the driver's steps (transfer_messages.h). Each step is at most one
// STRONG record, and its reply is held like that of a command. Belongs to the shard's worker.
#pragma once

#include <cstdint>
#include <string_view>

#include "resp/writer.h"
#include "server/shard/commands/command_result.h"

namespace capstan {

class BranchTable;
struct CommandParts;

// `request` is an encoded TransferRequest. Writes an encoded TransferReply or an error, and returns kDone or kHeld.
// Precondition: the shard serves STRONG.
CommandResult run_transfer_step(CommandParts& parts, BranchTable& branches, std::string_view request, int64_t now_ms,
                                resp::OutputBuffer& out);

}  // namespace capstan
