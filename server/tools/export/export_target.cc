#include "server/tools/export/export_target.h"

#include <algorithm>

#include "server/tools/backup/shard_loader.h"
#include "server/tools/import/code_check.h"

namespace capstan::tools {
namespace {

const std::string& token_prefix() {
  static const std::string prefix = std::to_string(backup::random_identity()) + "-";
  return prefix;
}

std::string new_token() {
  static uint64_t serial = 0;
  return token_prefix() + std::to_string(++serial);
}

}  // namespace

bool is_transient_at_target(const ReplyError& error) {
  const auto prefixes = {"LOADING", "BUSY",     "READONLY",  "MASTERDOWN",  "NOSCRIPT",   "NOREPLICAS",
                         "MISCONF", "TRYAGAIN", "UNCERTAIN", "CLUSTERDOWN", "OVERLOADED", "ERR max number of clients"};
  return std::ranges::any_of(prefixes, [&](const char* prefix) { return error.has_prefix(prefix); });
}

ExportTarget::ExportTarget(const ConnectionOptions& options)
    : options_(options),
      server_(options),
      features_(TargetFeatures::probe(server_)),
      script_sha_(server_.call({"SCRIPT", "LOAD", target_script()}).get<std::string>()) {
  const Json state = server_.call({"HMGET", std::string(kExportStateKey), "token", "position", "error"});
  const auto text = [&](size_t index) { return state.at(index).is_null() ? "" : state[index].get<std::string>(); };
  token_ = text(0);
  is_own_ = token_.starts_with(token_prefix());
  failure_ = text(2);
  if (token_.empty()) return;
  position_ = from_bytes<ExportPosition>(text(1));
  if (!position_) throw std::runtime_error("the target's export state is damaged, or of a later release");
}

bool ExportTarget::has_data() {
  if (!server_.info("keyspace").empty()) return true;
  return features_.functions && !server_.call({"FUNCTION", "LIST"}).empty();
}

std::string ExportTarget::check_library(std::string_view source) {
  return features_.functions ? probe_library(server_, source, false) : "FUNCTION is not available";
}

std::vector<std::string> ExportTarget::conflicted_keys() {
  constexpr size_t kMostListed = 10;
  std::vector<std::string> keys;
  for (unsigned database = features_.databases; database-- > 0;) {  // ends in database 0
    server_.call({"SELECT", std::to_string(database)});
    std::string cursor = "0";
    do {
      const Json page =
          server_.call({"SCAN", cursor, "MATCH", std::string(kExportConflictsPrefix) + "*", "COUNT", "10000"});
      cursor = page.at(0).get<std::string>();
      for (const Json& key : page.at(1)) keys.push_back(key.get<std::string>().substr(kExportConflictsPrefix.size()));
    } while (cursor != "0" && keys.size() < kMostListed);
  }
  keys.resize(std::min(keys.size(), kMostListed));
  return keys;
}

void ExportTarget::clear() {
  server_.call({"FLUSHALL", "ASYNC"});
  if (features_.functions) server_.call({"FUNCTION", "FLUSH"});
  token_.clear();
}

// A fallback that no export has touched has only the state.
void ExportTarget::finish(ExportPosition position) {
  const unsigned databases =
      std::exchange(position.phase, ExportPosition::Phase::kFinishing) == ExportPosition::Phase::kPrepared
          ? 0
          : features_.databases;
  const std::string stored = to_bytes(position);
  for (unsigned database = 0; database < databases; ++database) {
    const auto step = [&](std::initializer_list<std::string_view> operation) {
      TargetWrites writes;
      writes.operations.add({"SELECT", std::to_string(database)});
      writes.operations.add(operation);
      return run(writes, stored);
    };
    std::vector<std::string> page = {"0"};
    do {
      page = step({"finish", page[0], position.had_field_ttls ? "1" : "0"});
      for (size_t hash = 1; hash < page.size(); ++hash) {
        std::string cursor = "0";
        do {
          cursor = step({"finish_fields", page[hash], cursor}).at(0);
        } while (cursor != "0");
      }
    } while (page.at(0) != "0");
  }
  run({}, "");
}

// Redis counts a MULTI against its client-query-buffer-limit, which is 1 GiB by default.
bool ExportTarget::queue(const TargetWrites& writes, const ExportPosition& position) {
  constexpr size_t kMostQueuedBytes = 512 << 20;
  queued_bytes_ += writes.operations.bytes().size();
  if (queued_bytes_ > kMostQueuedBytes) return false;
  add_to_transaction(writes, to_bytes(position));
  return true;
}

void ExportTarget::keep_alive() {
  if (!transaction_) return;
  transaction_->call({"SELECT", "0"});
  queued_.push_back(Queued::kMayFail);
}

std::vector<std::string> ExportTarget::run(const TargetWrites& writes, const std::string& position) {
  queued_bytes_ = 0;
  std::vector<std::string> result;
  if (transaction_ || !writes.functions.empty()) {
    add_to_transaction(writes, position);
    execute_transaction();
  } else {
    for (const resp::Reply& item : resp::array_items(send_script(server_, writes.operations, position)))
      result.emplace_back(item.text);
  }
  return result;
}

resp::Reply ExportTarget::send_script(ServerConnection& server, const Operations& operations,
                                      const std::string& position) {
  const std::string next_token = new_token();
  const std::initializer_list<std::string_view> words = {"EVALSHA", script_sha_, "1",     kExportStateKey,
                                                         token_,    next_token,  position};
  std::string head;
  append_array_header(head, words.size() + operations.words());
  for (const std::string_view word : words) append_bulk(head, word);
  server.socket().send(head);
  server.socket().send(operations.bytes());
  const resp::Reply reply = server.socket().read_reply();
  if (reply.is_error()) throw ReplyError(std::string(reply.text));
  token_ = next_token;
  return reply;
}

// FUNCTION DELETE fails for a library that is new.
void ExportTarget::add_to_transaction(const TargetWrites& writes, const std::string& position) {
  if (!transaction_) transaction_.emplace(options_).call({"MULTI"});
  for (const std::vector<std::string>& command : writes.functions) {
    transaction_->call(command);
    queued_.push_back(command[1] == "DELETE" ? Queued::kMayFail : Queued::kFunction);
  }
  send_script(*transaction_, writes.operations, position);
  queued_.push_back(Queued::kScript);
}

void ExportTarget::execute_transaction() {
  transaction_->socket().send_command({"EXEC"});
  const resp::Reply reply = transaction_->socket().read_reply();
  if (reply.is_error()) throw ReplyError(std::string(reply.text));
  const std::vector<resp::Reply> replies = resp::array_items(reply);
  std::string problem;
  for (size_t i = 0; i < queued_.size(); ++i) {
    if (queued_[i] == Queued::kFunction && replies.at(i).is_error())
      problem = "FUNCTION: " + std::string(replies[i].text);
    if (queued_[i] != Queued::kScript) continue;
    if (replies.at(i).is_error()) throw ReplyError(std::string(replies[i].text));
    if (problem.empty()) continue;
    server_.call({"HSET", std::string(kExportStateKey), "error", problem});
    throw ReplyError("INCOMPLETE " + problem);
  }
  queued_.clear();
  transaction_.reset();
}

}  // namespace capstan::tools
