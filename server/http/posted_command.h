// One command of POST /command: its arguments, whether HTTP can run it, and the meaning of its reply.
#pragma once

#include "server/client/session.h"
#include "server/http/exchange.h"

namespace capstan::http {

// The status and body for any command's error, assuming that the command stopped before it had an effect.
ApiResult command_error(const Json& reply);

class PostedCommand {
 public:
  // Throws a Refusal for bad arguments, an unknown command, or one that would leave state on the connection.
  PostedCommand(Json arguments, const Session& session);

  const Words& keys() const { return keys_; }
  bool only_reads_keys() const;
  // `level`: a CONSISTENCY prefix, or nothing. Throws a Refusal if the command cannot take it.
  void add_to(Exchange& exchange, const Words& level) const;
  // Moves from the reply.
  ApiResult take_result(Json& reply) const;

 private:
  bool may_have_written(const Json& reply, int status) const;

  Words words_;
  Words keys_;
  const CommandSpec* spec_ = nullptr;  // behind any prefix
  bool permitted_ = true;
  bool uses_several_shards_ = false;
};

}  // namespace capstan::http
