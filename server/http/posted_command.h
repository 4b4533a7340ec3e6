// One command of POST /command: its arguments, whether HTTP can run it, and the meaning of its reply.
#pragma once

#include <absl/container/inlined_vector.h>

#include "server/client/session.h"
#include "server/http/data_api.h"

namespace capstan::http {

// The status and body for any command's error, assuming that the command stopped before it had an effect.
ApiResult command_error(const Json& reply);

class PostedCommand {
 public:
  // Throws a Refusal for bad arguments, an unknown command, or one that would leave state on the connection.
  PostedCommand(Json arguments, const Session& session);

  const Words& keys() const { return keys_; }
  const CommandSpec& spec() const { return *spec_; }
  // Sorted, and without repetitions.
  std::span<const ShardId> shards() const { return shards_; }
  bool only_reads_keys() const;
  bool reads() const { return (spec_->flags & (kReadonly | kScripting)) != 0; }
  bool may_write() const { return (spec_->flags & kWrite) != 0; }
  // Whether a second run can change the data again.
  bool repeats_effect() const;
  bool has_own_id() const { return own_level_.id.has_value(); }
  bool is_permitted() const { return permitted_; }
  bool takes_token() const;
  // Continues the hash of the earlier commands.
  uint64_t digest(uint64_t before) const;
  // Throws a Refusal if the command cannot take the level.
  void add_to(Exchange& exchange, const RequestLevel& request, std::string_view token = {}) const;
  // Moves from the reply.
  ApiResult take_result(Json& reply) const;

 private:
  bool may_have_written(const Json& reply, int status) const;

  Words words_;
  Words keys_;
  const CommandSpec* spec_ = nullptr;  // behind any prefix
  bool permitted_ = true;
  absl::InlinedVector<ShardId, 4> shards_;
  size_t name_at_ = 0;
  size_t options_at_ = 0;  // of the command's own CONSISTENCY; 0 if it has none
  Consistency own_level_;
};

}  // namespace capstan::http
