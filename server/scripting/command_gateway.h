// The one path from a script to the server's commands. Every redis.call and redis.pcall is checked and run here.
#pragma once

#include <span>
#include <string>
#include <string_view>

#include "server/acl/denial.h"
#include "server/scripting/script_host.h"
#include "server/table/call.h"
#include "server/table/command_cache.h"
#include "server/traffic/traffic_sampler.h"

namespace capstan::scripting {

class CommandGateway {
 public:
  using Words = std::span<const std::string_view>;

  explicit CommandGateway(ScriptHost& host) : host_(host) {}

  // `script` is the EVAL or FCALL. `shard` stays alive until the script ends.
  void begin(const Call& script, std::string_view name, const ScriptShard& shard, bool may_write, bool allow_oom);
  // Frees a large last reply. A script that `was_stopped` by the server may start again, and is sampled then.
  void end(bool was_stopped);

  resp::Protocol protocol() const { return protocol_; }
  void set_protocol(resp::Protocol protocol) { protocol_ = protocol; }

  Evaluation& evaluation() { return script_.eval(); }
  bool lacks_min_replicas(ShardId shard) const { return host_.lacks_min_replicas(shard); }

  // Returns nullptr if there is no such command or subcommand.
  const CommandSpec* find(Words words);
  // Checks the permissions of the script's caller. Precondition: the arity fits.
  std::optional<acl::Denial> check_permissions(const CommandSpec& spec, Words words) const;
  // Whether it is a JSON command in a cluster. Its edits can cost several times as much as the rewrite that a single
  // node or release 0.4 makes, and the same script must still stay within its limits.
  bool may_store_edits(std::string_view name);
  // Returns the reply, which is valid until the next call, or nothing if the script has to stop. It replaces `words` by
  // copies that belong to the record.
  std::string_view call(std::span<std::string_view> words, size_t max_reply_bytes);

 private:
  std::string refusal(const CommandSpec* spec, Words words) const;
  bool may_leave_shard() const;
  void report_call(Call& command, int64_t elapsed_ns);
  // These two return false if the script has to stop.
  bool run_without_connection(Call& call);
  bool await_reply(Call& call, const ScriptHost::FutureReply& reply);
  void publish(Call& call, bool sharded);

  ScriptHost& host_;
  CommandCache commands_;
  Call script_;  // the template of each call
  const ScriptShard* shard_ = nullptr;
  bool may_write_ = false;
  bool allow_oom_ = false;  // also after its first write, so that it does not stop halfway
  resp::Protocol protocol_ = resp::Protocol::kResp2;
  resp::OutputBuffer reply_;
  std::optional<SampledRequest> sampled_;  // if the script began during a traffic sample
};

}  // namespace capstan::scripting
