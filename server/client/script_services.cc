#include "server/client/script_services.h"

#include <algorithm>

#include "server/acl/user.h"
#include "server/client/client_host.h"
#include "server/client/monitor.h"

namespace capstan {

ScriptServices::ScriptServices(ClientHost& host) : host_(host) { host.turn().set_scripts(engine_); }

ScriptServices::~ScriptServices() = default;

void ScriptServices::configure(const Settings& settings) {
  // Followers wait this long for a leader that is connected but silent.
  const int64_t silence_ms = settings.cluster ? settings.election_timeout_ms + settings.stall_timeout_ms : INT64_MAX;
  engine_.set_limits({std::min(settings.script_blocking_limit_ms, silence_ms / 2), settings.script_memory_limit,
                      settings.script_time_limit_ms});
}

void ScriptServices::script_called(const Call& call, int64_t elapsed_ns, std::string_view reply) {
  host_.stats().count_command(command_number(*call.spec), elapsed_ns, reply);
  if ((host_.flags() & kMonitored) != 0)
    host_.monitors().send(monitor_line(wall_us(), call.selected_database(), "lua", call.args));
}

void ScriptServices::script_denied(const acl::ScriptCaller& caller, const acl::Denial& denial) {
  host_.access().log(denial, acl::Context::kScript, caller.user->name(), caller.client_info);
}

// Nobody waits for these commands, so EVAL still needs only its own shard.
void ScriptServices::spread_script(std::string_view source) {
  if (host_.slot_table().size() == 1) return;
  host_.post(host_.index(), [text = std::string(source)](ClientHost& host) {
    const std::string_view words[] = {"script", "load", text};
    const Consistency strong{{.timeout_ms = host.settings().strong_timeout_ms}};
    for (const ShardId shard : host.slot_table().ids()) {
      host.submit_to_owner(
          make_task({{host.index()}}, shard, strong, command_by_full_name("script|load"), OwnedArguments(words)));
    }
  });
}

size_t ScriptServices::count_receivers(std::string_view channel, bool sharded) const {
  size_t count = 0;
  host_.pubsub().subscriptions().for_each_receiver(channel, sharded, [&count](Subscriber&, const Topic*) { ++count; });
  return count;
}

bool ScriptServices::lacks_min_replicas(ShardId shard) const {
  return host_.executor().shard(shard)->lacks_min_replicas();
}

ScriptHost::FutureReply ScriptServices::run_without_client(Call& call) {
  if (!connection_) connection_ = std::make_unique<Connection>(host_, -1, kClient, ClientPort());
  Session& session = connection_->session;
  session.database = call.database;
  session.protocol = call.reply().protocol();
  session.listener = call.confined ? ListenerKind::kRedirect : ListenerKind::kPlain;
  const Outcome outcome =
      host_.dispatcher().run_on_connection(*connection_, *call.spec, call.args, call.reply().out(), ++last_place_);
  if (outcome == Outcome::kDone) return nullptr;
  return awaited_[last_place_] = std::make_shared<std::optional<std::string>>();
}

void ScriptServices::deliver(uint64_t place, std::string_view reply) {
  if (const auto awaited = awaited_.extract(place)) awaited.mapped()->emplace(reply);
}

}  // namespace capstan
