#include "server/http/batch_api.h"

#include "server/client/client_host.h"
#include "server/http/data_api.h"
#include "server/process/text.h"

namespace capstan::http {
namespace {

constexpr size_t kMaxOperations = 1000;

struct BatchPlan {
  std::vector<KeyOperation> operations;
  std::map<ShardId, std::vector<size_t>> by_shard;  // indexes of operations
};

KeyOperation::Type operation_type(std::string_view name) {
  if (same_word(name, "get")) return KeyOperation::Type::kGet;
  if (same_word(name, "put")) return KeyOperation::Type::kPut;
  if (same_word(name, "delete")) return KeyOperation::Type::kDelete;
  throw Refusal("'type' must be PUT, GET or DELETE");
}

KeyOperation parse_operation(Json object, size_t index) {
  try {
    Parameters members;
    members.add_members(std::move(object));
    KeyOperation operation(operation_type(members.take("type").value_or("")), members);
    // A failed condition would not undo the other operations.
    if (operation.if_version) throw Refusal("a batch does not take 'if-version'");
    members.finish();
    return operation;
  } catch (const Refusal& refusal) {
    throw Refusal("operations[" + std::to_string(index) + "]: " + refusal.what());
  }
}

// Checked ahead, because a refusal would leave other shards' parts applied, or the operations outside a transaction.
void require_permission(Session& session, const Words& command) {
  const std::vector<std::string_view> words(command.begin(), command.end());
  const std::string error = session.host.access().refusal(session, command_by_full_name(lower(words[0])), words);
  if (!error.empty()) throw Refusal(403, "NOPERM", error.substr(error.find(' ') + 1));
}

Response batch_response(BatchPlan& plan, Json& replies) {
  Json results(plan.operations.size(), Json());
  ApiResult whole;
  std::optional<Json> applied;  // null once the shards' outcomes differ
  size_t end = 0;
  for (const auto& [shard, indexes] : plan.by_shard) {
    end += indexes.size() + 2;  // with MULTI and EXEC
    Json& transaction = replies.at(end - 1);
    const bool failed = is_error(transaction);
    const Json shard_applied = failed ? api_error(transaction).body.at("applied") : Json(true);
    applied.emplace(!applied || *applied == shard_applied ? shard_applied : Json());
    if (failed && whole.status == 200) whole = api_error(transaction);
    for (size_t i = 0; i < indexes.size(); ++i) {
      ApiResult result = plan.operations[indexes[i]].take_result(failed ? transaction : transaction.at(i));
      result.body["status"] = result.status;
      results[indexes[i]] = std::move(result.body);
    }
  }
  if (whole.status != 200) whole.body["applied"] = *applied;
  if (whole.status != 200 && applied->is_null()) whole.status = 504;
  whole.body["atomic"] = plan.by_shard.size() <= 1;
  whole.body["results"] = std::move(results);
  return whole.response();
}

}  // namespace

Exchange post_batch(ApiCall& call) {
  Json list = call.parameters.take_json("operations");
  if (!list.is_array()) throw Refusal("the body needs an array 'operations'");
  if (list.size() > kMaxOperations) {
    throw Refusal(413, "TOO_LARGE", "a batch takes at most " + std::to_string(kMaxOperations) + " operations");
  }
  BatchPlan plan;
  Words keys;
  for (size_t i = 0; i < list.size(); ++i)
    keys.push_back(plan.operations.emplace_back(parse_operation(std::move(list[i]), i)).key);
  plan.by_shard = call.session.host.router().group_by_shard(keys);
  if (call.session.restricted) {
    for (const char* const name : {"MULTI", "EXEC"}) require_permission(call.session, {name});
    for (const KeyOperation& operation : plan.operations) require_permission(call.session, operation.command());
  }
  const Words level = take_level(call, keys);
  Exchange exchange;
  for (const auto& [shard, indexes] : plan.by_shard) {
    exchange.add({"MULTI"}, level);
    for (const size_t index : indexes) exchange.add(plan.operations[index].command());
    exchange.add({"EXEC"});
  }
  exchange.respond = [done = std::move(plan)](Json& replies) mutable { return batch_response(done, replies); };
  return exchange;
}

}  // namespace capstan::http
