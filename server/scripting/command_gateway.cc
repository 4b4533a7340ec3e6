#include "server/scripting/command_gateway.h"

#include <algorithm>

#include "base/text.h"
#include "server/acl/user.h"
#include "server/commands/data/common/arguments.h"
#include "server/process/stopwatch.h"
#include "server/table/arity.h"
#include "server/table/key_positions.h"
#include "server/table/reply_limit.h"
#include "server/table/request_guard.h"
#include "server/table/required_levels.h"
#include "server/table/router.h"

namespace capstan::scripting {
namespace {

constexpr const char* kNotFromScript = "ERR This Redis command is not allowed from script";

// Of the commands without a shard, scripts have those that Redis gives them, except MIGRATE.
bool is_for_scripts(const CommandSpec& spec) {
  if ((spec.flags & kNoscript) != 0) return false;
  if (spec.scope != Scope::kConnection) return (spec.flags & kAdmin) == 0;
  return (spec.flags & kWrite) == 0 && spec.since != "capstan" && spec.group != "sentinel";
}

}  // namespace

void CommandGateway::begin(const Call& script, std::string_view name, const ScriptShard& shard, bool may_write,
                           bool allow_oom) {
  script_ = script;
  script_.database = script.selected_database();  // each command is translated when it runs
  script_.translated_from.reset();
  script_.from_script = true;
  script_.state = nullptr;
  script_.once = nullptr;
  shard_ = &shard;
  may_write_ = may_write;
  allow_oom_ = allow_oom;
  protocol_ = resp::Protocol::kResp2;
  if (host_.traffic_sampler() != nullptr) sampled_ = SampledRequest::of_script(*script.spec, script.args, name);
}

void CommandGateway::end(bool was_stopped) {
  reply_.clear();
  if (!sampled_) return;
  if (TrafficSampler* const sampler = host_.traffic_sampler(); sampler != nullptr && !was_stopped)
    sampler->add_request(*sampled_);
  sampled_.reset();
}

void CommandGateway::report_call(Call& command, int64_t elapsed_ns) {
  const auto report = [&host = host_, elapsed_ns, is_sampled = sampled_.has_value()](const Call& call,
                                                                                     std::string_view reply) {
    TrafficSampler* const sampler = is_sampled ? host.traffic_sampler() : nullptr;
    if (sampler != nullptr) sampler->count_keys(*call.spec, call.args);
    host.script_called(call, elapsed_ns, reply);
  };
  HeldReports& reports = command.eval().reports();
  if (!reports.is_holding()) return report(command, reply_.view());
  // Only the code of an error is reported. The record has a copy of all words but the first.
  constexpr size_t kReportedReplyBytes = 64;
  std::vector<std::string_view> words(command.args.begin(), command.args.end());
  words[0] = command.eval().keep(words[0]);
  reports.add([report, command, words = std::move(words),
               reply = std::string(reply_.view().substr(0, kReportedReplyBytes))]() mutable {
    command.args = words;
    report(command, reply);
  });
}

const CommandSpec* CommandGateway::find(Words words) {
  const CommandSpec* const spec = commands_.look_up(words[0]);
  return spec == nullptr || spec->subcommands.empty() || words.size() < 2 ? spec : find_subcommand(*spec, words[1]);
}

std::optional<acl::Denial> CommandGateway::check_permissions(const CommandSpec& spec, Words words) const {
  return script_.caller == nullptr || !script_.caller->user ? std::nullopt : script_.caller->user->check(spec, words);
}

bool CommandGateway::may_store_edits(std::string_view name) {
  constexpr std::string_view kPrefix = "json.";
  return same_word(name.substr(0, kPrefix.size()), kPrefix) && script_.eval().dependencies().replicated();
}

bool CommandGateway::may_leave_shard() const {
  return shard_->reach.in_transaction ? !script_.options.confined : shard_->reach.other_shards;
}

// Returns the error, or nothing if the script may run the command.
std::string CommandGateway::refusal(const CommandSpec* spec, Words words) const {
  if (spec == nullptr) return "ERR Unknown Redis command called from script";
  if (!arity_fits(*spec, words.size())) return "ERR Wrong number of args calling Redis command from script";
  if ((spec->flags & (kNoscript | kAdmin)) != 0 && !is_for_scripts(*spec)) return kNotFromScript;
  if (const std::optional<acl::Denial> denial = check_permissions(*spec, words)) {
    script_.evaluation->reports().add(
        [&host = host_, caller = script_.caller, denied = *denial, argument = std::string(denial->argument)]() mutable {
          denied.argument = argument;
          host.script_denied(*caller, denied);
        });
    return denial->script_error();
  }
  if (!is_for_scripts(*spec)) return kNotFromScript;
  if ((spec->flags & (kWrite | kMayReplicate)) != 0 && !may_write_)
    return "ERR Write commands are not allowed from read-only scripts.";
  if ((spec->flags & kDenyOom) != 0 && !allow_oom_ && script_.evaluation->out_of_memory())
    return std::string(kOutOfMemoryError);
  const auto too_long = [this](std::string_view word) { return word.size() > script_.max_string_bytes; };
  if (std::any_of(words.begin(), words.end(), too_long))
    return "ERR string exceeds maximum allowed size (proto-max-bulk-len)";
  if (!may_leave_shard() && !script_.router->stays_in(shard_->id, *spec, words))
    return "CROSSSLOT Script attempted to access keys of another shard";
  return {};
}

std::string_view CommandGateway::call(std::span<std::string_view> words, size_t max_reply_bytes) {
  reply_.clear();
  resp::Writer writer(reply_, protocol_, max_reply_bytes);
  const CommandSpec* const spec = find(words);
  if (const std::string error = refusal(spec, words); !error.empty()) {
    writer.error(error);
    return reply_.view();
  }
  if (const Result<> allowed = check_required_levels(host_.levels(), script_.level, *spec, words); !allowed) {
    // As at the limit of its memory, the whole request is refused, and its writes are dropped.
    script_.eval().memory().stop(allowed.error().message, false);
    writer.error(allowed.error().message);
    return reply_.view();
  }
  if (shard_->reach.other_shards && spec->scope != Scope::kConnection &&
      script_.router->only_shard(*spec, words, shard_->id) != shard_->id)
    return {};
  if (sampled_) sampled_->add_script_call(*spec, words);
  // Effects view their arguments, and Evaluation recognises a key by its address, which Lua may reuse.
  for (std::string_view& word : words.subspan(1)) word = script_.eval().keep(word);
  Call command = script_;
  command.denies_oom = (spec->flags & kDenyOom) != 0 && !allow_oom_;
  allow_oom_ |= (spec->flags & kWrite) != 0;
  command.spec = spec;
  command.args = words;
  command.writer = &writer;
  // A command that pauses stops the script, which starts again as a transaction with locks.
  std::unique_ptr<CommandState> slices;
  command.nested_state = shard_->reach.long_runs ? &slices : nullptr;
  Stopwatch watch;
  if (spec->scope == Scope::kConnection) {
    if (!run_without_connection(command)) return {};
  } else if (shard_->run(command) != Outcome::kDone) {
    return {};
  }
  const MemoryMeter& memory = script_.eval().memory();
  const bool is_rolled_back = reply_.view() == kReplyOverLimit || (memory.is_stopped() && memory.is_postponed());
  if (!is_rolled_back) report_call(command, watch.lap_ns());
  return reply_.view();
}

bool CommandGateway::run_without_connection(Call& call) {
  if (is_publication(*call.spec)) {
    publish(call, call.spec->key_use == kNotKey);
  } else if (!call.spec->is(kSelectsDatabase)) {
    if (const ScriptHost::FutureReply reply = host_.run_without_client(call)) return await_reply(call, reply);
  } else if (const std::optional<Database> database = database_argument(call, 1)) {
    script_.database = call.database = *database;  // MONITOR shows the call in the new database
    call.reply().ok();
  }
  return true;
}

// Only a transaction can wait for other workers or nodes. Any other script stops here, and starts again as one.
bool CommandGateway::await_reply(Call& call, const ScriptHost::FutureReply& reply) {
  if (!shard_->pause) return false;
  while (!*reply) {
    if (!(*shard_->pause)()) return false;
  }
  call.reply().raw(**reply);
  return true;
}

// The message leaves with the keyspace notifications, once the record has committed.
void CommandGateway::publish(Call& call, bool sharded) {
  call.eval().events().push_back({.event_class = sharded ? EventClass::kShardMessage : EventClass::kMessage,
                                  .key = std::string(call.args[1]),
                                  .message = std::string(call.args[2])});
  call.eval().memory().add_reply(call.args[1].size() + call.args[2].size());
  stop_if_too_large(call.eval(), call);
  call.reply().integer(static_cast<int64_t>(host_.count_receivers(call.args[1], sharded)));
}

}  // namespace capstan::scripting
