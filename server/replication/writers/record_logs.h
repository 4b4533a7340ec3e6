// Records of several logs of a shard, encoded: what others may ask for, and what waits for its causes (model, "Join",
// rule 1). Each log is without gaps behind its base; what lies up to there was cut, or never here.
#pragma once

#include <absl/functional/function_ref.h>

#include <map>
#include <string_view>

#include "lmdb-store/keyspace/keyspace.h"
#include "quorum/model/retired_writers.h"
#include "server/replication/record_fetcher.h"
#include "server/replication/writers/record_log.h"

namespace capstan {

class RecordLogs {
 public:
  using Log = RecordLog;
  using Joined = absl::FunctionRef<void(const Record&)>;

  // Logs without records may be absent.
  const std::map<LogId, Log>& logs() const { return logs_; }
  // Of each log, the last number: everything up to there is here, or was.
  const Clock& last() const { return last_; }
  // The last record of that log that is no longer here.
  uint64_t base(LogId log) const;
  // All above that clock is here.
  bool has_all_above(const Clock& clock) const;
  // What the records above that clock take in the journal.
  uint64_t bytes_above(const Clock& clock) const;

  // Precondition: it is the next of its log. position: as in RecordLog::add.
  void add(const Dot& dot, std::string_view record, lmdb_store::Position position = 0,
           const SharedBytes* shared = nullptr);
  // Everything up to there is dealt with elsewhere: the log begins anew behind it if it does not reach that far.
  void skip_to(const Clock& clock);
  // Takes the place of the log of that identity.
  void replace(Log log);
  void replace_tail(Log copy);
  void cut(const Dot& to);
  // Drops the logs of retired writers that are cut to their end. Precondition: the retirements are applied.
  void forget_retired(const RetiredWriters& retired);

  // --- logs that the journal backs
  void set_source(Log::Source source);
  // Seals the logs that are settled to their end, so that no later record shares a chunk with released ones.
  void seal_settled(const Clock& settled);
  // Evicts the unsettled records from memory if they take more than the window.
  void evict(const Clock& settled, uint64_t window_bytes);
  void drop_read_caches();

  // Joins into the keyspace what rule 1 admits, until nothing more is, and says so of each record, after it.
  void join(lmdb_store::Keyspace& keyspace, const RetiredWriters& retired, Joined joined) {
    join_up_to(last_, UINT64_MAX, ColdRecords::kBlock, keyspace, retired, joined);
  }
  struct Progress {
    uint64_t bytes = 0;
    bool at_limit = false;
    bool postponed = false;  // a record waits for its rows, or for write credit
  };
  // The same for the records that `target` covers. It stops after about `max_bytes` per log.
  Progress join_up_to(const Clock& target, uint64_t max_bytes, ColdRecords cold, lmdb_store::Keyspace& keyspace,
                      const RetiredWriters& retired, Joined joined);
  // Clients wait for these records. Only the latest are kept, because a client that still waits asks again.
  void note_awaited(const Clock& clock);
  // The records that clients, or the next records of the logs, wait for.
  Clock missing_causes(const Clock& applied, const RetiredWriters& retired) const;

 private:
  // A record that could not be joined. Its context is kept so that it is not read and decoded in every turn.
  struct Blocked {
    uint64_t number = 0;
    Clock context;
  };

  // The size of the record, which is in record_ then; 0: it waits for its causes.
  size_t decode_if_ready(const Log& log, uint64_t number, const Clock& applied, const RetiredWriters& retired);

  std::map<LogId, Log> logs_;
  std::map<LogId, Blocked> blocked_;
  std::map<LogId, RecordFetcher> fetchers_;
  Clock last_;
  Clock awaited_;
  Log::Source source_;
  Record record_;  // scratch
};

}  // namespace capstan
