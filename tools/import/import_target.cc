#include "tools/import/import_target.h"

#include <algorithm>
#include <condition_variable>
#include <random>

#include "base/clock.h"
#include "base/number_text.h"
#include "formats/feed/status_reply.h"
#include "formats/protocol/request_cost.h"
#include "tools/connection/printable.h"

namespace capstan::tools {
namespace {

using rdb::ImportState;

std::string new_import_id() {
  std::random_device random;
  return std::to_string(std::uniform_int_distribution<int64_t>(1, INT64_MAX)(random));
}

uint64_t read_directive(ServerConnection& server, const std::string& name) {
  return std::stoull(server.config(name).value_or(""));
}

// The user may not run the command, or the server does not have it.
bool is_unavailable(const ReplyError& error) { return error.is_denial() || error.is(ErrorKind::kUnsupported); }

// The most bytes that fit the memory of one request. There is no limit if the user may not ask.
uint64_t max_request_bytes(ServerConnection& server) try {
  const int64_t memory = parse_integer(server.info("memory")["request_memory_limit"]).value_or(0);
  const bool is_clustered = server.info("cluster").contains("cluster_protocol_version");
  return memory > 0 ? static_cast<uint64_t>(memory) / cost_of_bytes({.bytes = 1}, is_clustered) : UINT64_MAX;
} catch (const ReplyError& error) {
  if (!is_unavailable(error)) throw;
  return UINT64_MAX;
}

// Without the mark, nothing would keep clients away from incomplete data.
[[noreturn]] void refuse_unmarked(const ReplyError& cause) {
  throw std::runtime_error(
      std::string("cannot mark the target as incomplete (") + cause.what() + ")" +
      (cause.is_denial() ? ". Grant the user ~* +rdb.import +rdb.imports +rdb.check +rdb.usage" : ""));
}

}  // namespace

std::vector<UnfinishedImport> unfinished_imports(ServerConnection& server, const std::string& level) {
  std::map<std::string, UnfinishedImport> by_source;
  for (const Json& row : server.call({"CONSISTENCY", level, "RDB.IMPORTS"})) {
    const ImportState state = rdb::parse_import_state(row.at(1).get<std::string>()).value_or(ImportState::kLoading);
    const UnfinishedImport of_shard{row.at(0), state, row.at(2) == 1, row.at(3) == 1, row.at(4)};
    by_source.emplace(of_shard.source, of_shard).first->second.merge(of_shard);
  }
  std::vector<UnfinishedImport> imports;
  imports.reserve(by_source.size());
  for (const auto& [source, found] : by_source) imports.push_back(found);
  return imports;
}

ImportTarget::ImportTarget(const ConnectionOptions& options)
    : options_(options), lease_ms_(std::to_string(options.timeout_s * 1000)), id_(new_import_id()) {
  constexpr uint64_t kMaxRecordBytes = 500 << 20;  // the server allows 512 MiB, with its own headers
  connect(control_);
  limits_.string_bytes = read_directive(control(), "proto-max-bulk-len");
  limits_.command_bytes = std::min({read_directive(control(), "client-query-buffer-limit"),
                                    std::max(kMaxRecordBytes, limits_.string_bytes), max_request_bytes(control())});
  read_unfinished();
  require_permission_for_marks();
}

void ImportTarget::connect(std::optional<ServerConnection>& connection) const {
  connection.emplace(options_).call({"CONSISTENCY", "STRONG", "TIMEOUT", std::to_string(options_.timeout_s * 900)});
  // Release 0.8 refuses the command, and takes all arguments literally anyway.
  connection->socket().send_command({"CONSISTENCY", "LITERAL"});
  connection->socket().read_reply();
}

// A cluster of 0.8 that has just started needs a moment to agree on its protocol version.
void ImportTarget::read_unfinished() {
  const int64_t deadline_ms = monotonic_ms() + int64_t{options_.timeout_s} * 1000;
  for (;; std::this_thread::sleep_for(std::chrono::milliseconds(100))) {
    try {
      unfinished_ = unfinished_imports(control(), "STRONG");
      return;
    } catch (const ReplyError& error) {
      const bool upgrading = error.is(ErrorKind::kUpgrading);
      if (!upgrading && !is_unavailable(error)) throw;
      if (!upgrading || monotonic_ms() >= deadline_ms) refuse_unmarked(error);
    }
  }
}

void ImportTarget::require_permission_for_marks() {
  const std::string problem =
      check_permissions({{"RDB.IMPORT", "END", id_}, {"RDB.CHECK", "SCRIPT", ""}, {"RDB.USAGE"}}).value_or("");
  if (!problem.empty()) refuse_unmarked(ReplyError(problem));
}

// The directive gives the table only until the first split or merge, but every user can read it.
SlotTable ImportTarget::slot_table() {
  try {
    const std::string status = control().call({"CHANGEFEED", "STATUS", ""});
    if (const auto reply = from_bytes<backup::StatusReply>(status)) return reply->table();
  } catch (const ReplyError& error) {
    if (!is_unavailable(error)) throw;
  }
  const auto shards = read_directive(control(), "shards");
  if (shards < 1 || shards > kSlots) throw std::runtime_error("the target reports an invalid number of shards");
  return SlotTable::even(static_cast<uint32_t>(shards));
}

bool ImportTarget::has_keys() try { return ServerConnection(options_).count_keys() > 0; } catch (const ReplyError&) {
  return true;
}

std::vector<std::string> ImportTarget::changed_since_cut_over() {
  std::vector<std::string> sources;
  for (const Json& source : control().call({"RDB.IMPORTS", "CHANGED"})) {
    if (source.is_string()) sources.push_back(source);
  }
  return sources;
}

// A transaction checks each command's name and permissions when it is queued.
std::optional<std::string> ImportTarget::check_permissions(const std::vector<std::vector<std::string>>& commands) {
  if (!control().try_call({"MULTI"})) return std::nullopt;
  std::string problem;
  for (const std::vector<std::string>& command : commands) {
    try {
      control().call(command);
    } catch (const ReplyError& error) {
      if (error.is_transient()) throw;
      if (problem.empty() && is_unavailable(error)) problem = error.what();
    }
  }
  connect(control_);  // DISCARD may be denied
  return problem;
}

void ImportTarget::change_mark(const std::string& action, std::vector<std::string> arguments) {
  arguments.insert(arguments.begin(), {"RDB.IMPORT", action, id_});
  control().call(arguments);
}

void ImportTarget::start(const UnfinishedImport& mark, bool alone) {
  reconnect();
  state_ = mark.state;
  change_mark("START", {std::string(rdb::name_of(state_)), lease_ms_, alone ? "ALONE" : "MERGE",
                        mark.online ? "ONLINE" : "OFFLINE", mark.source, mark.snapshot});
  heartbeat_ = std::jthread([this](const std::stop_token& stop) { renew_lease(stop); });
}

void ImportTarget::adopt() {
  reconnect();
  change_mark("ADOPT", {});
  unfinished_ = unfinished_imports(control(), "STRONG");
}

void ImportTarget::reconnect() {
  connect(control_);
  connect(writer_);
  writer_->call({"CONSISTENCY", "STRONG", "TIMEOUT", std::to_string(options_.timeout_s * 900), "IMPORT", id_});
  writer_->call({"CONSISTENCY", "ORDER", "SHARD"});  // lets the shards work in parallel
  pipeline_.emplace(writer_->socket());
}

// A thread, because the import itself may wait for its source for longer than the lease.
void ImportTarget::renew_lease(const std::stop_token& stop) const {
  const auto interval = std::chrono::milliseconds(std::min(options_.timeout_s * 250, 2000));
  std::mutex mutex;
  std::condition_variable_any stopped;
  std::optional<ServerConnection> server;
  for (std::unique_lock lock(mutex); !stopped.wait_for(lock, stop, interval, [&] { return stop.stop_requested(); });) {
    try {
      if (!server) connect(server);
      server->call({"RDB.IMPORT", "RENEW", id_, lease_ms_});
    } catch (const std::runtime_error&) {
      server.reset();  // the import meets the same problem with its next write, or the next renewal succeeds
    }
  }
}

void ImportTarget::set_state(ImportState state) {
  if (state == state_) return;
  change_mark("STATE", {std::string(rdb::name_of(state))});
  state_ = state;
}

void ImportTarget::keep_alive() {
  if (monotonic_ms() - kept_alive_ms_ < 500) return;
  kept_alive_ms_ = monotonic_ms();
  control().call({"SELECT", "0"});
  pipeline().add({"EXISTS", ""});
}

void ImportTarget::give_up() {
  heartbeat_ = {};
  change_mark("RENEW", {"0"});
}

void ImportTarget::finish() {
  pipeline().drain();
  heartbeat_ = {};
  connect(control_);
  change_mark("END", {});
  // A single node would otherwise lose its last second in a power failure.
  const std::optional<Json> synced =
      control().try_call({"WAITAOF", "1", "0", std::to_string(options_.timeout_s * 900)});
  if (!synced) print_warning("without WAITAOF, a power failure within the next second may undo the end of the import");
  if (synced && synced->at(0) != 1) throw std::runtime_error("the target has not synced its journal in time");
  unfinished_ = unfinished_imports(control(), "STRONG");
}

}  // namespace capstan::tools
