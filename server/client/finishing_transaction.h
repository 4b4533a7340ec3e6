// EXEC of a queue that holds commands which need no shard (PING, SELECT, CLIENT …): the shard part has run as one
// record; then these run on the connection's worker, in order, and the replies are put together.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "resp/output_buffer.h"
#include "server/execution/task.h"

namespace capstan {

class Connection;

struct FinishingTransaction {
  // The reply of a command that returned kLater, and its place in `reply`.
  struct LaterPart {
    size_t offset;
    std::string reply;
  };

  const CommandSpec* exec = nullptr;
  std::vector<TransactionCommand> queue;
  std::string shard_replies;
  std::vector<size_t> shard_reply_ends;
  size_t next = 0;        // in the queue
  size_t next_shard = 0;  // in shard_reply_ends
  resp::OutputBuffer reply;
  std::string instead;  // of the reply; empty: none
  // So many of the first publications that are still to be answered were part of the record.
  size_t recorded_publications = 0;
  // The replies of all those. They are counted beforehand, because a subscriber may leave when it has its message.
  std::vector<size_t> recorded_receivers;
  bool lets_others_pass = false;  // it has only shard commands and publications, so later requests may have run
  std::vector<LaterPart> later;
  size_t later_bytes = 0;
  size_t awaited = 0;  // of `later`; consecutive publications are awaited together
  size_t awaited_bytes = 0;
};

inline bool needs_shard(const CommandSpec& spec) { return spec.scope != Scope::kConnection; }

// Shows a command of the shard part to MONITOR, and then the calls that it has made if it is a script.
void feed_shard_command(const Session& session, const TransactionCommand& command, size_t position);
// Shows EXEC to MONITOR, after the commands of its transaction.
void feed_exec(const Session& session, const CommandSpec& exec);

// Runs the next commands. `place`: of EXEC's reply.
void continue_transaction(Connection& connection, uint64_t place);
// Takes the reply of a command that returned kLater.
void take_transaction_reply(Connection& connection, uint64_t place, uint32_t part, std::string_view reply);

}  // namespace capstan
