// What a shard's replica on this node knows of its group, for CLUSTER, ROLE, INFO and CAPSTAN. A plain value, made by
// the shard's worker (Shard::status) and read by any.
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "base/ids.h"
#include "consensus/types.h"
#include "server/replication/repair_counters.h"

namespace capstan {

struct ReplicaStatus {
  std::string node;  // its name
  consensus::PeerId peer = consensus::kNoPeer;
  bool voter = true;  // else it learns
  // As the leader knows it; of all others 0 and false.
  consensus::Index match = 0;
  bool active = false;      // it answered within the last election timeout
  bool rebuilding = false;  // as the leader knows it, and each of itself
};

// A log of what some node has written at other levels than STRONG.
struct WriterStatus {
  LogId log;
  std::string node;  // that writes it now; empty: none that is known
  uint64_t applied = 0;
  bool retired = false;  // it is gone for good
};

// Quorum reads and writes that this node coordinated since its start, and the hints that it stores.
struct QuorumReport {
  uint64_t reads = 0;
  uint64_t writes = 0;
  uint64_t failures = 0;
  uint64_t read_repairs = 0;
  bool recovering = false;
  uint64_t hints = 0;
  uint64_t hint_bytes = 0;
  std::vector<std::string> hints_wait_for;  // home replicas that are not known to have them all
};

// A shard's size, and the commands that it runs per second.
struct ShardLoad {
  uint64_t keys = 0;
  uint64_t bytes = 0;
  uint64_t commands = 0;
  uint64_t spanning_commands = 0;  // of them, in requests that span shards
};

// Of a replica that fetches records from another one's log history, or keys in a state transfer.
struct CatchUpProgress {
  uint64_t received_bytes = 0;
  uint64_t bytes_left = 0;
  std::optional<double> seconds_left = {};  // nullopt: the gap is not shrinking
};

struct ShardStatus {
  ShardId id = 0;
  std::string leader;       // the node's name; empty: none is known. Of a single node empty, too
  std::string last_leader;  // as leader, but kept until another one is known
  bool leads = false;       // this node
  bool serves = false;      // it leads, and STRONG commands can be evaluated
  consensus::Term term = 0;
  uint64_t unplanned_elections = 0;  // that this replica has started
  consensus::Index commit = 0;
  consensus::Index applied = 0;
  uint64_t entries_to_replay = 0;  // since the start
  consensus::Index last = 0;
  consensus::Index first = 0;  // of the log in memory
  uint64_t log_bytes = 0;
  uint64_t writer_log_bytes = 0;         // in memory
  uint64_t backlog_bytes = 0;            // of unsettled records of writers, in the journal
  std::optional<uint64_t> rebuilt_keys;  // while this replica is rebuilt: how many keys have come
  std::vector<ReplicaStatus> replicas;   // in order of their peers; of a single node empty
  std::vector<WriterStatus> writers;     // in order of their logs
  QuorumReport quorums;
  RepairCounters repair;
  bool catching_up = false;            // see LocalReplica::is_catching_up
  std::optional<ShardLoad> load = {};  // in the whole cluster; only a Topology has it, if a replica has reported
  std::optional<CatchUpProgress> catch_up = {};
  uint64_t history_bytes = 0;  // on disk, for other replicas
  std::optional<CatchUpProgress> transfer = {};
  std::string transfer_waits_for = {};
  bool is_transfer_stranded = false;  // it has long had no source, and a restart would bring back a kept copy
  bool expiry_awaits_site = false;
};

}  // namespace capstan
