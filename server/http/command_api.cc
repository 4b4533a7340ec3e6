#include "server/http/command_api.h"

#include <algorithm>

#include "server/client/client_host.h"
#include "server/http/data_api.h"
#include "server/http/idempotency.h"
#include "server/http/posted_command.h"

namespace capstan::http {
namespace {

constexpr size_t kMaxPostedCommands = 1000;
constexpr size_t kMinReplyLimitBytes = 8 << 20;

struct CommandPlan {
  std::vector<PostedCommand> commands;
  std::vector<PostedCommand> conditions;
  std::vector<Json> expected;  // of each condition
  bool single = false;         // the request has 'command'
  bool atomic = false;
  RequestLevel level;
  size_t max_reply_bytes = 0;
  std::optional<ApiResult> unmet;  // the answer to conditions that have failed, unless the key is known
  std::map<size_t, Json> unsent;   // the errors of the commands whose shard did not answer the claim of the key
};

// Adds the item's position to a refusal.
template <typename Take>
void for_each_item(const std::string& name, Json list, Take take) {
  if (!list.is_array() || list.empty()) throw Refusal(in_quotes(name) + " must be an array that is not empty");
  if (list.size() > kMaxPostedCommands)
    throw Refusal(413, "TOO_LARGE",
                  in_quotes(name) + " takes at most " + std::to_string(kMaxPostedCommands) + " items");
  for (size_t i = 0; i < list.size(); ++i) {
    try {
      take(list[i]);
    } catch (const Refusal& refusal) {
      throw Refusal(refusal.status, refusal.code, name + "[" + std::to_string(i) + "]: " + refusal.what());
    }
  }
}

void take_conditions(ApiCall& call, CommandPlan& plan) {
  Json conditions = call.parameters.take_json("if");
  if (conditions.is_null()) return;
  for_each_item("if", std::move(conditions), [&](Json& condition) {
    if (condition.size() != 2 || !condition.contains("command") || !condition.contains("result"))
      throw Refusal("a condition must have the members 'command' and 'result'");
    if (!plan.conditions.emplace_back(std::move(condition["command"]), call.session).only_reads_keys())
      throw Refusal("a condition must read keys that it names, without blocking and without a script");
    plan.expected.push_back(std::move(condition["result"]));
  });
}

CommandPlan take_command_plan(ApiCall& call) {
  CommandPlan plan;
  Json one = call.parameters.take_json("command");
  Json several = call.parameters.take_json("commands");
  if (one.is_null() == several.is_null()) throw Refusal("the body needs either 'command' or 'commands'");
  plan.single = several.is_null();
  plan.commands.reserve(std::min(several.size(), kMaxPostedCommands));
  const auto add = [&](Json& command) { plan.commands.emplace_back(std::move(command), call.session); };
  plan.single ? add(one) : for_each_item("commands", std::move(several), add);
  take_conditions(call, plan);
  plan.atomic = call.parameters.take_boolean("atomic").value_or(!plan.conditions.empty());
  if (!plan.atomic && !plan.conditions.empty()) throw Refusal("a request with 'if' is always atomic");
  plan.max_reply_bytes = std::max<size_t>(kMinReplyLimitBytes, call.session.host.settings().http_max_body_bytes);
  return plan;
}

Words with_keys_of(const std::vector<PostedCommand>& commands, Words words = {}) {
  for (const PostedCommand& command : commands) words.insert(words.end(), command.keys().begin(), command.keys().end());
  return words;
}

// For an error that came before the commands were sent.
ApiResult preparation_error(const Json& reply) {
  ApiResult failure = command_error(reply);
  failure.body["applied"] = false;
  if (failure.status == 504) failure.status = 503;
  return failure;
}

// Returns the results from the command `next` on, as far as the replies reach, and advances `next`.
Json take_results(const CommandPlan& plan, Json& replies, size_t& next) {
  Json::array_t results;
  results.reserve(replies.size());
  for (size_t used = 0; used < replies.size() || plan.unsent.contains(next); ++next) {
    ApiResult result = plan.unsent.contains(next) ? preparation_error(plan.unsent.at(next))
                                                  : plan.commands.at(next).take_result(replies[used++]);
    result.body["status"] = result.status;
    results.push_back(std::move(result.body));
  }
  return results;
}

ApiResult command_results(const CommandPlan& plan, Json& replies) {
  if (plan.single) return plan.commands[0].take_result(replies.at(0));
  size_t next = 0;
  ApiResult whole;
  whole.body["results"] = take_results(plan, replies, next);
  return whole;
}

// The replies are those of queueing, and then EXEC's.
ApiResult transaction_results(const CommandPlan& plan, Json& replies) {
  const auto error = std::find_if(replies.begin(), replies.end(), is_error);
  if (error != replies.end()) return command_error(*error);
  if (!replies.back().is_null()) return command_results(plan, replies.back());
  if (plan.unmet) return *plan.unmet;
  if (plan.level.key.empty()) return api_error(503, "TRYAGAIN", "a key changed while the conditions were checked");
  return api_error(409, "ABORTED",
                   "a key changed while the conditions were checked, or they failed at an earlier attempt; "
                   "repeat the request with a new Idempotency-Key");
}

// With conditions, the replies end with theirs and MULTI's.
std::optional<ApiResult> preparation_failure(const CommandPlan& plan, const Json& replies) {
  if (const auto error = std::find_if(replies.begin(), replies.end(), is_error); error != replies.end())
    return preparation_error(*error);
  for (size_t i = 0; i < plan.expected.size(); ++i) {
    if (!result_equals(replies.at(replies.size() - 1 - plan.expected.size() + i), plan.expected[i]))
      return api_error(412, "MISMATCH", "if[" + std::to_string(i) + "] has another result");
  }
  return std::nullopt;
}

// Whether the transaction is open, and no condition has failed for a reason that may pass.
bool has_checked_conditions(const CommandPlan& plan, const Json& replies) {
  const size_t multi = replies.size() - 1;
  for (size_t i = 0; i < replies.size(); ++i) {
    if (!is_error(replies[i])) continue;
    const bool is_condition = i < multi && i >= multi - plan.conditions.size();
    const ErrorClass& error = classify_error(error_text(replies[i]));
    if (!is_condition || error.is_unavailability() || error.is_temporary_refusal()) return false;
  }
  return true;
}

// Makes EXEC abort, as if the watched keys had changed. If its token is known, it gives the first result instead.
void spoil_watches(Session& session) {
  for (WatchedKey& key : session.watched.take()) {
    key.digest = ~key.digest;
    session.watched.add(key);
  }
}

Exchange portable_exchange(const CommandPlan& plan) {
  return {.form = ReplyForm::kResult, .max_reply_bytes = plan.max_reply_bytes};
}

KeyCoverage key_coverage(const CommandPlan& plan) {
  const auto any = [&](auto test) { return std::ranges::any_of(plan.commands, test); };
  if (plan.level.key.empty() || !any(&PostedCommand::takes_token)) return KeyCoverage::kNone;
  if (!plan.atomic) return any(std::not_fn(&PostedCommand::takes_token)) ? KeyCoverage::kPart : KeyCoverage::kWhole;
  const auto needs_shard = [](const PostedCommand& each) { return each.spec().scope != Scope::kConnection; };
  const auto writes = [&](const PostedCommand& each) { return needs_shard(each) && (each.spec().flags & kWrite) != 0; };
  const auto publishes = [](const PostedCommand& each) { return is_publication(each.spec()); };
  if (any(&PostedCommand::has_own_id) || (any(publishes) && !any(writes)))
    return KeyCoverage::kNone;  // as EXEC demands
  const auto runs_again = [&](const PostedCommand& each) { return !needs_shard(each) && !publishes(each); };
  return any(runs_again) ? KeyCoverage::kPart : KeyCoverage::kWhole;
}

// For a request with a key. The caller would repeat it in the belief that it runs only once.
void refuse_unprotected_writes(const CommandPlan& plan) {
  if (plan.atomic && (!plan.level.key.empty() || std::ranges::any_of(plan.commands, &PostedCommand::has_own_id)))
    return;
  for (const PostedCommand& command : plan.commands) {
    if (!command.repeats_effect() || command.has_own_id() || (!plan.level.key.empty() && command.takes_token()))
      continue;
    throw Refusal("a retry would run " + in_quotes(command_full_name(command.spec())) +
                  " again, because Idempotency-Key works only at STRONG; use that level, or remove the header");
  }
}

Exchange execution_of(const std::shared_ptr<CommandPlan>& plan) {
  Exchange execution = portable_exchange(*plan);
  for (size_t i = 0; i < plan->commands.size(); ++i) {
    std::string token = !plan->atomic && plan->commands[i].takes_token() ? plan->level.key : "";
    // Each command needs a token of its own. No header has a line break.
    if (!token.empty() && !plan->single) token += '\n' + std::to_string(i);
    if (plan->unsent.contains(i)) continue;
    if (plan->commands[i].may_write())
      execution.writes.insert(plan->atomic ? plan->commands.size() : execution.command_count);
    plan->commands[i].add_to(execution, plan->level, token);
  }
  const bool reads = !plan->conditions.empty() || std::ranges::any_of(plan->commands, &PostedCommand::reads);
  if (plan->atomic) execution.add({"EXEC"}, plan->level.for_request(reads).prefix(plan->level.key));
  if (plan->atomic) execution.form = ReplyForm::kTransaction;
  execution.must_respond = true;
  if (!plan->atomic && !plan->single) {
    execution.respond_in_parts = [plan, next = size_t{0}](Json& replies, bool is_last) mutable {
      std::string before = next == 0 ? R"({"results":[)" : ",";
      return ResponseBody::of_items(std::move(before), take_results(*plan, replies, next), is_last ? "]}\n" : "");
    };
    return execution;
  }
  execution.respond = [plan](Json& replies) {
    return (plan->atomic ? transaction_results(*plan, replies) : command_results(*plan, replies)).response();
  };
  return execution;
}

// A request with a key runs at STRONG, whatever the level of its login or its keys.
RequestLevel level_of_conditions(RequestLevel level) {
  if (level.key.empty() || level.consistency.level == Level::kStrong) return level;
  level.consistency.level = Level::kStrong;
  level.is_given = true;
  return level;
}

// An unavailable shard fails only its own commands, and they do not wait for it a second time.
Exchange after_claiming_key(const std::shared_ptr<CommandPlan>& plan, Exchange execution) {
  Exchange claiming{.claim = {.key = plan->level.key, .timeout_ms = plan->level.consistency.timeout_ms}};
  for (const PostedCommand& command : plan->commands) {
    claiming.claim.digest = command.digest(claiming.claim.digest);
    if (command.takes_token() && command.is_permitted())
      claiming.claim.shards.insert(command.shards().begin(), command.shards().end());
  }
  claiming.proceed = [plan, shards = claiming.claim.shards, next = std::move(execution)](const Json& replies) mutable {
    size_t index = 0;
    for (const ShardId shard : shards) {
      const Json& reply = replies.at(index++);
      if (!is_error(reply)) continue;
      const ErrorClass& error = classify_error(error_text(reply));
      if (error.cause == ErrorClass::Cause::kRequest) return Exchange::answering(preparation_error(reply).response());
      for (size_t i = 0; i < plan->commands.size() && error.is_unavailability(); ++i) {
        if (plan->commands[i].takes_token() && std::ranges::binary_search(plan->commands[i].shards(), shard))
          plan->unsent[i] = reply;
      }
    }
    return plan->unsent.empty() ? std::move(next) : execution_of(plan);
  };
  return claiming;
}

}  // namespace

Exchange post_command(ApiCall& call) {
  const auto plan = std::make_shared<CommandPlan>(take_command_plan(call));
  RequestLevel& level = plan->level;
  level = take_request_level(call, with_keys_of(plan->conditions, with_keys_of(plan->commands)));
  call.coverage = key_coverage(*plan);
  if (call.coverage == KeyCoverage::kNone) level.key.clear();
  if (!usable_idempotency_key(call).empty()) refuse_unprotected_writes(*plan);
  Exchange execution = execution_of(plan);
  if (!level.key.empty() && !plan->atomic && !plan->single) execution = after_claiming_key(plan, std::move(execution));

  Exchange preparation = portable_exchange(*plan);
  if (const std::string db = call.parameters.take("db").value_or("0"); db != "0") preparation.add({"SELECT", db});
  const RequestLevel checks = level_of_conditions(level);
  if (!plan->conditions.empty()) preparation.add(with_keys_of(plan->conditions, {"WATCH"}), checks.prefix());
  for (const PostedCommand& condition : plan->conditions) condition.add_to(preparation, checks);
  if (plan->atomic) preparation.add({"MULTI"});
  if (preparation.command_count == 0) return execution;
  preparation.proceed = [plan, &session = call.session, next = std::move(execution)](const Json& replies) mutable {
    plan->unmet = preparation_failure(*plan, replies);
    if (!plan->unmet) return std::move(next);
    if (plan->level.key.empty() || !has_checked_conditions(*plan, replies))
      return Exchange::answering(std::move(*plan->unmet).response());
    spoil_watches(session);  // the conditions may have failed on the effects of the first attempt
    return std::move(next);
  };
  return preparation;
}

}  // namespace capstan::http
