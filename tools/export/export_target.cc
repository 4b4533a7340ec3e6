#include "tools/export/export_target.h"

#include <algorithm>

#include "base/slot.h"
#include "tools/backup/shard_loader.h"
#include "tools/import/code_check.h"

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

std::vector<std::string> texts_of(const resp::Reply& reply) {
  std::vector<std::string> texts;
  for (const resp::Reply& item : resp::array_items(reply)) texts.emplace_back(item.text);
  return texts;
}

// FUNCTION DELETE fails for a library that is new.
bool may_fail(const std::vector<std::string>& function_command) { return function_command[1] == "DELETE"; }

}  // namespace

ExportTarget::ExportTarget(const ConnectionOptions& options)
    : options_(options),
      server_(options),
      features_(TargetFeatures::probe(server_)),
      fence_(RedisFence::find(server_)),
      script_sha_(server_.call({"SCRIPT", "LOAD", target_script(features_.write_commands)}).get<std::string>()) {
  const std::vector<std::string> state = read_state();
  token_ = state[kToken];
  is_own_ = token_.starts_with(token_prefix());
  failure_ = state[kError];
  if (token_.empty()) return;
  position_ = from_bytes<ExportPosition>(state[kPosition]);
  if (!position_) throw std::runtime_error("the target's export state is damaged, or of a later release");
  disturbance_ = find_disturbance(state);
}

std::vector<std::string> ExportTarget::read_state() {
  return server_.call({"EVALSHA", script_sha_, "1", std::string(kExportStateKey)}).get<std::vector<std::string>>();
}

// Release 0.4 has stored no count, so only evictions since the target's start can be seen.
Disturbance ExportTarget::find_disturbance(const std::vector<std::string>& state) {
  const auto run_of = [](const std::string& count) { return count.substr(0, count.find(' ')); };
  if (state[kStoredCount] == state[kCurrentCount]) return Disturbance::kNone;
  if (state[kStoredCount].empty())
    return server_.info("stats")["evicted_keys"] == "0" ? Disturbance::kNone : Disturbance::kChanges;
  const bool has_restarted = run_of(state[kStoredCount]) != run_of(state[kCurrentCount]);
  return has_restarted && state[kStoredKeys] == state[kCurrentKeys] ? Disturbance::kRestart : Disturbance::kChanges;
}

// INFO needs no permission for FUNCTION.
bool ExportTarget::has_data() {
  if (!server_.info("keyspace").empty()) return true;
  return features_.functions ? !server_.call({"FUNCTION", "LIST"}).empty() : features_.has_libraries;
}

Json ExportTarget::call(const std::vector<std::string>& write) {
  return fence_ ? fence_->call_through(server_, write) : server_.call(write);
}

std::string ExportTarget::check_library(std::string_view source) {
  if (!features_.functions) return "FUNCTION is not available";
  return probe_library([this](const auto& command) { call(command); }, source);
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

void ExportTarget::begin(const ExportPosition& position, bool clears) {
  TargetWrites writes;
  if (clears && features_.flushes_all) writes.operations.add({"FLUSHALL", "ASYNC"});
  for (unsigned database = 0; clears && !features_.flushes_all && database < features_.databases; ++database) {
    writes.operations.add({"SELECT", std::to_string(database)});
    writes.operations.add({"flush", std::string(kSlots, '1')});
  }
  run(writes, to_bytes(position), Mode::kUnchecked);
}

// A fallback that no export has touched has only the state.
void ExportTarget::restore(ExportPosition position, bool as_it_is) {
  const bool is_untouched = position.phase == ExportPosition::Phase::kPrepared;
  position.phase = ExportPosition::Phase::kFinishing;
  const std::string stored = to_bytes(position);
  const Mode mode = as_it_is ? Mode::kUnchecked : Mode::kFree;
  const char* const scan = !position.has_far_ttls ? "finish" : "finish_far";
  for (unsigned database = 0; !is_untouched && database < features_.databases; ++database) {
    const auto step = [&](std::initializer_list<std::string_view> operation) {
      TargetWrites writes;
      writes.operations.add({"SELECT", std::to_string(database)});
      writes.operations.add(operation);
      return run(writes, stored, mode);
    };
    std::vector<std::string> page = {"0"};
    do {
      page = step({scan, page[0], position.had_field_ttls ? "1" : "0"});
      for (size_t hash = 1; hash < page.size(); ++hash) {
        std::string cursor = "0";
        do {
          cursor = step({"finish_hash", page[hash], cursor}).at(0);
        } while (cursor != "0");
      }
    } while (page.at(0) != "0");
  }
}

// The last script makes one write.
std::string ExportTarget::count_after_end() {
  const std::string count = write_count();
  const size_t space = count.find(' ');
  return count.empty() ? count : count.substr(0, space + 1) + std::to_string(std::stoll(count.substr(space)) + 1);
}

// Redis counts a MULTI against its client-query-buffer-limit, which is 1 GiB by default.
bool ExportTarget::queue(const TargetWrites& writes, const ExportPosition& position) {
  constexpr size_t kMostQueuedBytes = 512 << 20;
  queued_bytes_ += writes.operations.bytes().size();
  if (queued_bytes_ > kMostQueuedBytes || (fence_ && !writes.functions.empty())) return false;
  add_to_transaction(writes, to_bytes(position), Mode::kWrite);
  return true;
}

void ExportTarget::keep_alive() {
  if (!transaction_) return;
  transaction_->call({"SELECT", "0"});
  queued_.push_back(Queued::kMayFail);
}

std::vector<std::string> ExportTarget::run(const TargetWrites& writes, const std::string& position, Mode mode) {
  queued_bytes_ = 0;
  if (!transaction_ && !fence_ && writes.functions.empty())
    return texts_of(send_script(server_, writes, position, mode));
  if (fence_ && !writes.functions.empty()) write_functions_through_fence(writes);
  add_to_transaction(writes, position, mode);
  return execute_transaction();
}

resp::Reply ExportTarget::send_script(ServerConnection& server, const TargetWrites& writes, const std::string& position,
                                      Mode mode) {
  const std::string next_token = new_token();
  const std::string own_writes = mode == Mode::kUnchecked ? "" : std::to_string(writes.functions.size());
  const std::initializer_list<std::string_view> words = {
      "EVALSHA",       script_sha_, "1",
      kExportStateKey, token_,      next_token,
      position,        own_writes,  mode == Mode::kWrite ? "0" : "1"};
  std::string head;
  append_array_header(head, words.size() + writes.operations.words() + 1);
  for (const std::string_view word : words) append_bulk(head, word);
  server.socket().send(head);
  server.socket().send(writes.operations.bytes());
  server.socket().send("$3\r\nEND\r\n");  // Capstan would refuse a command whose data ends like a consistency level
  const resp::Reply reply = server.socket().read_reply();
  if (reply.is_error()) throw ReplyError(reply.text);
  token_ = next_token;
  return reply;
}

// A fenced Redis refuses to queue FUNCTION commands, so they come just before their batch.
void ExportTarget::write_functions_through_fence(const TargetWrites& writes) {
  if (transaction_) execute_transaction();
  for (const std::vector<std::string>& command : writes.functions) try {
      call(command);
    } catch (const ReplyError& error) {
      if (!error.is(ErrorKind::kInvalid)) throw;
      if (!may_fail(command)) fail_batch(std::string("FUNCTION: ") + error.what());
    }
}

void ExportTarget::add_to_transaction(const TargetWrites& writes, const std::string& position, Mode mode) {
  const auto add = [this](const std::vector<std::string>& command, Queued kind) {
    transaction_->call(command);
    queued_.push_back(kind);
  };
  if (!transaction_) {
    transaction_.emplace(options_).call({"MULTI"});
    if (fence_) add(fence_->open_command(), Queued::kMayFail);
  }
  for (const std::vector<std::string>& command : writes.functions) {
    if (!fence_) add(command, may_fail(command) ? Queued::kMayFail : Queued::kFunction);
  }
  send_script(*transaction_, writes, position, mode);
  queued_.push_back(Queued::kScript);
}

// Returns the result of the last script.
std::vector<std::string> ExportTarget::execute_transaction() {
  if (fence_) transaction_->call(fence_->close_command());
  transaction_->socket().send_command({"EXEC"});
  const resp::Reply reply = transaction_->socket().read_reply();
  if (reply.is_error()) throw ReplyError(reply.text);
  const std::vector<resp::Reply> replies = resp::array_items(reply);
  std::vector<std::string> result;
  for (size_t i = 0; i < queued_.size(); ++i) {
    if (queued_[i] == Queued::kFunction && replies.at(i).is_error())
      fail_batch("FUNCTION: " + std::string(replies[i].text));
    if (queued_[i] != Queued::kScript) continue;
    if (replies.at(i).is_error()) throw ReplyError(replies[i].text);
    result = texts_of(replies[i]);
  }
  queued_.clear();
  transaction_.reset();
  return result;
}

void ExportTarget::fail_batch(const std::string& problem) {
  call({"HSET", std::string(kExportStateKey), "error", problem});
  throw ReplyError("INCOMPLETE " + problem);
}

}  // namespace capstan::tools
