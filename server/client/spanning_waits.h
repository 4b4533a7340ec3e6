// Blocking commands whose keys are in several shards. Such a command first runs as a transaction that does not wait. If
// that finds nothing, a probe waits at each shard. A probe is the same command for that shard's keys, and takes
// nothing. When one would succeed, the others are ended and the transaction runs again. Belongs to the clients' worker.
#pragma once

#include <absl/container/flat_hash_map.h>

#include <memory>
#include <optional>
#include <set>
#include <string>

#include "server/execution/task.h"

namespace capstan {

class ClientHost;

class SpanningWaits {
 public:
  explicit SpanningWaits(ClientHost& host) : host_(host) {}

  // Takes the command in place of its shard, where it may have waited already. Its on_done gets the reply.
  void begin(std::unique_ptr<Task> task);
  // A task of the client has begun to wait at that shard. Returns whether the client now counts as blocked.
  bool on_blocked(uint64_t client, ShardId shard);
  // A probe of XREAD has found out which entries its `$` stand for. They keep that meaning if the slots move.
  void fix_stream_starts(uint64_t client, std::span<const std::string_view> probe, std::string_view resume_point);
  // The probe's keys have moved to another shard.
  void on_probe_misrouted(const Task& probe);
  // Ends the client's command, unless it is taking an element. Returns false if it has none here.
  bool unblock(uint64_t client, Unblock how);

 private:
  struct Wait {
    std::unique_ptr<Task> command;
    int64_t since_ms = 0;
    std::set<ShardId> probes;  // unanswered
    std::set<ShardId> blocked;
    bool ends_probes = false;
    Unblock ending = Unblock::kNo;
    std::optional<std::string> reply;
  };

  void look_again(Wait& wait);
  void attempt(Wait& wait, bool tentative);
  void on_attempted(const Task& attempt, std::string_view reply);
  void send_probes(Wait& wait);
  void on_probe_answered(const Task& probe, std::string_view reply);
  void end_probes(Wait& wait);
  void go_on_after_probes(Wait& wait);
  void end_without_element(Wait& wait);
  void finish(Wait& wait, std::string_view reply);

  ClientHost& host_;
  absl::flat_hash_map<uint64_t, Wait> waits_;  // by client
};

}  // namespace capstan
