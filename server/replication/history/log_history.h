// Keeps the records that leave a shard's logs in memory on disk, for as long as another replica lacks them and they are
// cheaper than a state transfer. Only applied Raft entries and settled writers' records come here, so none is ever
// replaced. Every replica keeps its own history, and tells all others how far it is, so a change of leader loses
// nothing. catch_up.h describes the protocol.
//
// Belongs to the shard's worker.
#pragma once

#include "server/replication/history/history_files.h"
#include "server/replication/history/record_collector.h"
#include "server/replication/raft/replica.h"
#include "server/replication/writers/writer_logs.h"

namespace capstan {

// All references outlive their users.
struct HistoryServices {
  ShardId shard;
  LogId log;
  const uint64_t& log_bytes;
  lmdb_store::Journal& journal;
  lmdb_store::Keyspace& keyspace;
  Replica& replica;
  WriterLogs& writers;
  const RetiredWriters& retired;
  std::function<resp::OutputBuffer*(std::string_view node)> to_node;
  std::function<std::vector<std::string>()> others;
  WriterMessageSender::ToNodeSharing to_node_sharing;
};

class LogHistory {
 public:
  using Time = consensus::Time;

  LogHistory(HistoryServices services, std::string directory, uint64_t shards_on_disk, Time now);

  // Once per loop iteration, before records are collected.
  void drive(Time now);
  // Once per loop iteration, before the logs are cut. transfers: state transfers will ask for the records above it.
  void plan(std::optional<Clock> transfers, Time now);
  // The node has durably applied this clock, which omits retired writers.
  void note_position(std::string_view node, Clock clock);
  bool has_heard(const std::string& node) const { return positions_.contains(node); }
  Clock position_of(const std::string& node) const;
  // Another replica can use the records above this clock; nullopt: none can use any.
  const std::optional<Clock>& needed() const { return needed_; }

  // Cuts the Raft log to its share of memory. exempt_bytes and the unapplied entries do not count.
  void trim_raft_log(uint64_t exempt_bytes);
  // Takes the records after `base` up to the number `to`, if they are needed. Returns how far the log may be cut, which
  // is less while the disk is busy. excess_bytes: by how much the log exceeds its share.
  uint64_t archive(const Dot& base, uint64_t to, uint64_t excess_bytes,
                   absl::FunctionRef<consensus::Entry(uint64_t)> entry_at);
  uint64_t archive(const RecordLog& records, uint64_t to, uint64_t excess_bytes);
  // After the last flush: waits until the files have the flushed records. It gives up when the disk stalls, or at the
  // deadline, a time of monotonic_ms().
  void close(int64_t deadline_ms);

  bool is_in_memory(const Clock& from) const;
  // An estimate, of the files and the logs in memory.
  uint64_t bytes_above(const Clock& clock) const;
  uint64_t batch_bytes() const { return std::min<uint64_t>(services_.log_bytes / 4, 2 << 20); }
  const HistoryServices& services() const { return services_; }
  HistoryFiles& files() { return files_; }

 private:
  void review();
  void archive_flushed();
  uint64_t max_bytes() const;

  const HistoryServices services_;
  const uint64_t shards_on_disk_;
  HistoryFiles files_;
  std::map<std::string, Clock> positions_;  // by node
  std::optional<Clock> transfers_;
  std::optional<Clock> needed_ = Clock();
  bool has_absentee_ = false;  // among the replicas that the history can serve
  Time review_at_ = 0;
};

}  // namespace capstan
