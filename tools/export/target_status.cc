#include "tools/export/target_status.h"

#include <algorithm>
#include <thread>

#include "base/clock.h"
#include "base/number_text.h"

namespace capstan::tools {
namespace {

using InfoFields = std::map<std::string, std::string>;

constexpr std::chrono::milliseconds kStatusPollInterval(20);

int64_t number_in(InfoFields& info, const std::string& name) { return parse_integer(info[name]).value_or(0); }

InfoFields await_persistence(ServerConnection& server, const std::function<bool(InfoFields&)>& is_done) {
  for (;; std::this_thread::sleep_for(kStatusPollInterval)) {
    if (InfoFields info = server.info("persistence"); is_done(info)) return info;
  }
}

bool has_no_child(InfoFields& info) {
  return info["rdb_bgsave_in_progress"] != "1" && info["aof_rewrite_in_progress"] != "1" &&
         info["aof_rewrite_scheduled"] != "1";
}

// Redis has written the file before it replies, and starts a sync every second. Redis 7.0 has no WAITAOF.
Durability await_append_only_file(ServerConnection& server) {
  const int64_t synced_ms = monotonic_ms() + 1200;
  InfoFields last = await_persistence(server, [&](InfoFields& info) {
    return info["aof_last_write_status"] != "ok" ||
           (monotonic_ms() >= synced_ms && info["aof_pending_bio_fsync"] != "1" && has_no_child(info));
  });
  if (last["aof_last_write_status"] != "ok") throw std::runtime_error("the target cannot write its append-only file");
  const std::optional<Json> policy = server.try_call({"CONFIG", "GET", "appendfsync"});
  if (!policy || policy->size() != 2)
    return {false, "the export cannot read the target's appendfsync. If it is no, run sync on its machine"};
  if (policy->at(1) != "no") return {true};
  return {false, "the target has appendfsync no, so a power failure may lose exported data. Run sync on its machine"};
}

// A snapshot that is running began too early. Returns false if the user may not start another.
bool start_snapshot(ServerConnection& server) {
  for (int attempt = 1;; ++attempt) try {
      await_persistence(server, has_no_child);
      return server.try_call({"BGSAVE"}).has_value();
    } catch (const ReplyError& error) {
      if (!error.is(ErrorKind::kInvalid) || attempt == 10) throw;
    }
}

}  // namespace

// A Capstan keeps on disk what exceeds its maxmemory.
TargetStatus TargetStatus::read(ServerConnection& server) {
  InfoFields info = server.info("default");
  const bool is_capstan = info.contains("capstan_version");
  if (!is_capstan && info["role"] != "master") {
    throw std::runtime_error("the target is a replica of " + info["master_host"] + ":" + info["master_port"] +
                             "; export to that primary instead");
  }
  const auto max_bytes = static_cast<uint64_t>(number_in(info, "maxmemory"));
  const std::string& policy = info["maxmemory_policy"];
  TargetStatus status{
      .run_id = info["run_id"],
      .time_ms = info.contains("server_time_usec") ? number_in(info, "server_time_usec") / 1000 : wall_ms(),
      .may_evict = max_bytes != 0 && !policy.empty() && policy != "noeviction",
      .max_bytes = is_capstan ? 0 : max_bytes,
      .base_bytes =
          static_cast<uint64_t>(number_in(info, "used_memory_startup") + number_in(info, "mem_replication_backlog")),
      .offset = number_in(info, "master_repl_offset")};
  if (!is_capstan) status.replica_offsets = replica_offsets_in(info);
  return status;
}

void TargetStatus::require_no_eviction() const {
  if (may_evict)
    throw std::runtime_error("the target may evict keys; set its maxmemory-policy to noeviction until the cut-over");
}

void TargetStatus::require_room(uint64_t data_bytes) const {
  constexpr uint64_t kWorkingBytes = 3 << 19;  // for the arguments of a batch, and the statistics of its commands
  const uint64_t needed_bytes = base_bytes + data_bytes + kWorkingBytes;
  if (max_bytes == 0 || needed_bytes <= max_bytes) return;
  throw std::runtime_error("the data needs about " + std::to_string(needed_bytes) +
                           " bytes in the target, whose maxmemory is " + std::to_string(max_bytes) +
                           ". Nothing was exported. Raise that limit until the cut-over");
}

size_t TargetStatus::replicas_at(int64_t wanted_offset) const {
  return std::ranges::count_if(replica_offsets, [wanted_offset](int64_t each) { return each >= wanted_offset; });
}

void await_free_memory(ServerConnection& server) {
  for (;; std::this_thread::sleep_for(kStatusPollInterval)) {
    InfoFields info = server.info("memory");
    if (number_in(info, "maxmemory") == 0 || number_in(info, "lazyfree_pending_objects") == 0) return;
  }
}

void await_replicas(ServerConnection& server, size_t expected, int timeout_s) {
  const int64_t deadline_ms = monotonic_ms() + int64_t{timeout_s} * 1000 + 1000;  // replicas report once a second
  const int64_t offset = TargetStatus::read(server).offset;
  for (;; std::this_thread::sleep_for(kStatusPollInterval)) {
    const TargetStatus status = TargetStatus::read(server);
    expected = std::max(expected, status.replica_offsets.size());
    const size_t current = status.replicas_at(offset);
    if (current >= expected) return;
    if (monotonic_ms() < deadline_ms) continue;
    throw ReplicasMissing("only " + std::to_string(current) + " of the target's " + std::to_string(expected) +
                          " replicas have its data. If a replica has been promoted, export to that one");
  }
}

// A server that has never had a snapshot starts empty, and a first one would change that.
Durability make_durable(ServerConnection& server, const std::function<void()>& on_long_wait) {
  InfoFields info = server.info("persistence");
  if (info["aof_enabled"] == "1") return await_append_only_file(server);
  const std::optional<Json> schedule = server.try_call({"CONFIG", "GET", "save"});
  const bool has_no_schedule = schedule && schedule->size() == 2 && schedule->at(1) == "";
  if (has_no_schedule && info["rdb_saves"] == "0" && number_in(info, "rdb_last_load_keys_loaded") == 0) return {};
  if (!start_snapshot(server)) {
    return {false,
            "the export may not run BGSAVE on the target, so a crash can bring back a state from before the cut-over. "
            "Run BGSAVE there"};
  }
  const int64_t long_ms = monotonic_ms() + 1000;
  bool is_long = false;
  info = await_persistence(server, [&](InfoFields& now) {
    if (monotonic_ms() >= long_ms && !std::exchange(is_long, true)) on_long_wait();
    return now["rdb_bgsave_in_progress"] != "1";
  });
  if (info["rdb_last_bgsave_status"] != "ok") throw std::runtime_error("the target's BGSAVE has failed; see its log");
  return {true};
}

}  // namespace capstan::tools
