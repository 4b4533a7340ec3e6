#include "server/client/script_services.h"

#include <algorithm>

#include "server/acl/user.h"
#include "server/client/access_control.h"
#include "server/client/client_host.h"
#include "server/client/client_set.h"
#include "server/client/monitor.h"
#include "server/client/monitor_feed.h"
#include "server/client/shard_calls.h"
#include "server/config/memory_plan.h"
#include "server/execution/executor.h"
#include "server/shard/change_notices.h"

namespace capstan {
namespace {

using TakeAddress = std::function<void(const std::string&)>;

// Asks this worker and then the others, because only the client's own knows its address.
void find_address(ClientHost& host, uint64_t client, unsigned workers_left, const TakeAddress& take) {
  if (const Connection* const found = host.clients().find(client))
    return take(AuditLog::actor_of(found->session).address);
  const std::optional<cluster::Nodes>& nodes = host.settings().cluster;
  if (workers_left == 1)
    return take("client:" + std::to_string(nodes ? public_client_id(host, nodes->me, client) : client));
  host.post((host.index() + 1) % host.shared().workers(),
            [=](ClientHost& next) { find_address(next, client, workers_left - 1, take); });
}

void audit_script_call(ClientHost& host, const Call& call, std::string_view reply) {
  constexpr unsigned kIdBits = ChangeNotices::kClientIdBits;
  const uint64_t origin = call.client >> kIdBits;  // the forwarding node's number plus 1
  const std::string user(call.caller != nullptr ? std::string_view(call.caller->name) : acl::kDefaultUser);
  const TakeAddress write = [&log = host.shared().audit(), database = call.selected_database(), spec = call.spec, user,
                             outcome = AuditLog::outcome_of(reply),
                             arguments = std::make_shared<OwnedArguments>(call.args)](const std::string& address) {
    if (const auto entry = log.command(AuditLog::Source::kScript, {user, address}, database, *spec, arguments->words()))
      log.outcome(*entry, outcome);
  };
  if (origin == 0) return find_address(host, call.client, host.shared().workers(), write);
  const std::vector<cluster::Node>& nodes = host.settings().cluster->all;
  const std::string node = origin <= nodes.size() ? nodes[origin - 1].name : "?";
  write("client:" + std::to_string(public_client_id(host, node, call.client - (origin << kIdBits))) + '@' + node);
}

}  // namespace

ScriptServices::ScriptServices(ClientHost& host) : host_(host) { host.turn().set_scripts(engine_); }

ScriptServices::~ScriptServices() = default;

void ScriptServices::configure(const Settings& settings) {
  // Followers wait this long for a leader that is connected but silent.
  const int64_t silence_ms = settings.cluster ? settings.election_timeout_ms + settings.stall_timeout_ms : INT64_MAX;
  // Long scripts share one thread, so more of them at once would end no sooner.
  constexpr uint64_t kMaxSharedBytes = 32 << 20;
  engine_.set_limits({std::min(settings.script_blocking_limit_ms, silence_ms / 2), settings.script_memory_limit,
                      settings.script_time_limit_ms,
                      std::min(plan_memory(settings).scripts / host_.workers(), kMaxSharedBytes),
                      settings.request_limit.bytes / 8 / host_.workers(), &host_.turn().memory_rules(),
                      &host_.shared().script_memory()});
  host_.shared().script_memory().configure(settings.request_limit.bytes, settings.script_memory_limit, host_.workers());
}

void ScriptServices::script_called(const Call& call, int64_t elapsed_ns, std::string_view reply) {
  if (call.spec->number) host_.stats().count_command(*call.spec->number, elapsed_ns, reply);
  if (AuditLog::covers(*call.spec, call.args)) audit_script_call(host_, call, reply);
  if ((host_.flags() & kMonitored) != 0)
    host_.monitors().send_script_call(call.client, call.position,
                                      monitor_line(wall_us(), call.selected_database(), "lua", call.args));
}

const LevelPolicy& ScriptServices::levels() const { return host_.settings().levels; }

TrafficSampler* ScriptServices::traffic_sampler() { return host_.traffic_sampler(); }

void ScriptServices::script_denied(const acl::ScriptCaller& caller, const acl::Denial& denial) {
  host_.access().log(denial, acl::Context::kScript, caller.user->name(), caller.client_info);
  const std::string_view words[] = {denial.spec->name};
  if (!AuditLog::covers(*denial.spec, words)) return;
  const std::string rest = caller.client_info.substr(caller.client_info.find(" addr=") + 1);
  const std::string field = rest.substr(0, rest.find(' '));
  host_.shared().audit().command(AuditLog::Source::kDenied, {caller.user->name(), field.substr(field.find('=') + 1)},
                                 std::nullopt, *denial.spec, words);
}

// Nobody waits for these commands, so EVAL still needs only its own shard.
void ScriptServices::spread_script(std::string_view source) {
  if (host_.slot_table().size() == 1) return;
  host_.post(host_.index(), [text = std::string(source)](ClientHost& host) {
    const ShardCalls calls(host);
    for (const ShardId shard : host.slot_table().ids())
      host.submit_to_owner(calls.command(shard, {"script", "load", text}));
  });
}

size_t ScriptServices::count_receivers(std::string_view channel, bool sharded) const {
  return host_.pubsub().count_receivers(channel, sharded);
}

bool ScriptServices::lacks_min_replicas(ShardId shard) const {
  return host_.executor().shard(shard)->lacks_min_replicas();
}

ScriptHost::FutureReply ScriptServices::run_without_client(Call& call) {
  if (!connection_) connection_ = std::make_unique<Connection>(host_, -1, kClient, ClientPort());
  Session& session = connection_->session;
  session.database = call.database;
  session.wrote_alone = true;  // so WAIT counts no replica: the script's writes have not committed
  session.protocol = call.reply().protocol();
  session.listener = call.options.confined ? ListenerKind::kRedirect : ListenerKind::kPlain;
  const Outcome outcome =
      host_.dispatcher().run_on_connection(*connection_, *call.spec, call.args, call.reply().out(), ++last_place_);
  if (outcome == Outcome::kDone) return nullptr;
  return awaited_[last_place_] = std::make_shared<std::optional<std::string>>();
}

void ScriptServices::deliver(uint64_t place, std::string_view reply) {
  if (const auto awaited = awaited_.extract(place)) awaited.mapped()->emplace(reply);
}

}  // namespace capstan
