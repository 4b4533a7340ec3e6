#include "server/http/batch_api.h"

#include <algorithm>

#include "base/text.h"
#include "cluster/map/replica_placement.h"
#include "server/acl/user.h"
#include "server/client/access_control.h"
#include "server/client/client_host.h"
#include "server/http/data_api.h"

namespace capstan::http {
namespace {

constexpr size_t kMaxOperations = 1000;

struct BatchPlan {
  std::vector<KeyOperation> operations;
  std::map<std::string, size_t> read_backs;  // by key: the index of the reply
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

// Checked ahead, because a refusal would leave the operations outside a transaction.
void require_permission(Session& session, const Words& command) {
  const std::vector<std::string_view> words(command.begin(), command.end());
  const std::string error = session.host.access().refusal(session, command_by_full_name(lower(words[0])), words);
  if (!error.empty()) throw Refusal(403, "NOPERM", error.substr(error.find(' ') + 1));
}

void require_commands(Session& session, const BatchPlan& plan) {
  if (find_command("multi") != &command_by_full_name("multi"))
    throw Refusal("a batch needs MULTI, which rename-command has removed");
  if (!session.restricted) return;
  for (const char* const name : {"MULTI", "EXEC"}) require_permission(session, {name});
  for (const KeyOperation& operation : plan.operations) require_permission(session, operation.command());
}

// A version names the record that wrote it, and a transaction across shards learns its records only when it commits. So
// the keys that it puts are read once more.
void add_read_backs(BatchPlan& plan, const Session& session, const Words& level, Exchange& exchange) {
  Words strong{"CONSISTENCY", "STRONG"};
  const auto timeout = std::ranges::find_if(level, [](const std::string& word) { return same_word(word, "timeout"); });
  if (level.end() - timeout >= 2) strong.insert(strong.end(), timeout, timeout + 2);
  const CommandSpec& read = command_by_full_name("kv.get");
  for (const KeyOperation& operation : plan.operations) {
    const std::string_view words[] = {read.name, operation.key};
    if (operation.type != KeyOperation::Type::kPut || (session.restricted && session.user->check(read, words)))
      continue;
    if (plan.read_backs.emplace(operation.key, exchange.command_count).second)
      exchange.add({"KV.GET", operation.key}, strong);
  }
}

// A result whose value has been replaced keeps its provisional version, which matches nothing.
void correct_version(const BatchPlan& plan, const KeyOperation& operation, const Json& replies, Json& reply) {
  const auto found = plan.read_backs.find(operation.key);
  if (found == plan.read_backs.end() || operation.type == KeyOperation::Type::kDelete || operation.failure(reply))
    return;
  const Json& current = replies.at(found->second);
  if (!current.is_array()) return;
  if (operation.type == KeyOperation::Type::kGet) {
    if (current.at(0) == reply.at(0)) reply = current;
  } else if (current.at(0) == operation.value) {
    reply = current.at(1);
  }
}

Response batch_response(BatchPlan& plan, Json& replies) {
  Json::array_t results;
  results.reserve(plan.operations.size());
  ApiResult whole;
  if (!plan.operations.empty()) {
    Json& transaction = replies.at(plan.operations.size() + 1);  // behind MULTI and the operations
    const bool failed = is_error(transaction);
    if (failed) whole = api_error(transaction);
    if (failed && whole.body.at("applied").is_null()) whole.status = 504;
    for (size_t i = 0; i < plan.operations.size(); ++i) {
      KeyOperation& operation = plan.operations[i];
      if (!failed) correct_version(plan, operation, replies, transaction.at(i));
      ApiResult result = operation.take_result(failed ? transaction : transaction.at(i));
      result.body["status"] = result.status;
      results.push_back(std::move(result.body));
    }
  }
  whole.body["atomic"] = true;
  whole.body["results"] = std::move(results);
  return std::move(whole).response();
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
  plan.operations.reserve(list.size());
  keys.reserve(list.size());
  for (size_t i = 0; i < list.size(); ++i)
    keys.push_back(plan.operations.emplace_back(parse_operation(std::move(list[i]), i)).key);
  require_commands(call.session, plan);
  const auto is_get = [](const KeyOperation& each) { return each.type == KeyOperation::Type::kGet; };
  const Words level = take_level(call, keys, std::ranges::any_of(plan.operations, is_get));
  Exchange exchange;
  if (!plan.operations.empty()) {
    exchange.add({"MULTI"}, level);
    for (const KeyOperation& operation : plan.operations) exchange.add(operation.command());
    exchange.add({"EXEC"});
  }
  const Router& router = call.session.host.router();
  const bool spans = std::ranges::any_of(
      keys, [&](const std::string& key) { return router.shard_of(key) != router.shard_of(keys[0]); });
  if (spans) add_read_backs(plan, call.session, level, exchange);
  exchange.respond = [done = std::move(plan)](Json& replies) mutable { return batch_response(done, replies); };
  return exchange;
}

}  // namespace capstan::http
