// The protocol by which a replica fetches records that the leader no longer has in memory (log_history.h). It asks the
// leader and then the other replicas, for one batch at a time, and takes the records through the usual gates. So it
// stays whole and sets the pace. A state transfer begins only when nobody has the next record.
// catch_up_message.h has the messages.
//
// Belongs to the shard's worker.
#pragma once

#include <set>

#include "server/replication/history/catch_up_message.h"
#include "server/replication/history/log_history.h"

namespace capstan {

enum class CatchUpMutant : uint8_t { kNone, kUsesNoHistory };

class CatchUp {
 public:
  using Time = consensus::Time;

  explicit CatchUp(LogHistory& history) : history_(history), shard_(history.services()) {}

  // kInvalid: malformed. kNotFound: of a newer version.
  Result<> receive(std::string_view node, std::span<const std::string_view> words, Time now);
  // The link was made or lost, and messages with it.
  void link_changed(std::string_view node);
  // Once per loop iteration, after LogHistory::drive().
  void drive(std::string_view leader, Time now);
  // The earlier of `deadline` and the time for the next drive().
  Time next_deadline(Time deadline) const;

  bool is_active() const { return !source_.empty() || awaits_source_; }
  std::optional<CatchUpProgress> progress() const { return is_active() ? progress_ : std::nullopt; }

  // Of the records that have arrived and are not in a log yet.
  uint64_t memory_bytes() const;

 private:
  struct Position {
    Clock clock;
    Time taken_at = 0;
    std::optional<lmdb_store::Position> awaited_sync;  // nullopt: it has been reported
  };

  // A batch that exceeds the usual size, because one record does.
  struct LargeAnswer {
    std::string node;
    Clock to;
    Time awaited_until = 0;
  };

  bool send(std::string_view node, const auto&... fields) const;
  void report_position(Time now);
  bool is_large_answer_under_way(Time now) const;
  void answer_questions(Time now);
  void answer(const std::string& node, RecordCollector& collector) const;
  void take_batch(CatchUpMessage& batch, Time now);
  void note_progress(uint64_t bytes, uint64_t bytes_left, Time now);
  uint64_t held(LogId log) const;
  // False: a record is malformed.
  bool feed(LogId log, const DecodedRun& run, Time now);
  void ask(std::string_view leader, Time now);
  void drop_source();

  LogHistory& history_;
  const HistoryServices& shard_;
  Time driven_at_ = 0;

  // --- as a source
  std::map<std::string, RecordCollector> questions_;  // by node
  std::map<std::string, uint64_t> question_ids_;      // the last one of each node
  LargeAnswer large_answer_;                          // the last one

  // --- this replica's position
  Position position_;
  std::optional<Clock> reported_;
  consensus::Index counted_ = 0;
  uint64_t counted_bytes_ = 0;  // of the Raft entries since position_

  // --- as the one that lags
  std::string source_;
  std::string last_leader_;  // as of the last ask()
  std::set<std::string> refused_;
  std::optional<Time> asked_at_;  // also the question's id
  Time repeat_at_ = 0;
  Time last_asked_at_ = 0;
  bool awaits_source_ = false;
  std::map<LogId, DecodedRun> runs_;  // received, and not all taken yet
  consensus::PeerId source_peer_ = consensus::kNoPeer;
  consensus::Term source_term_ = 0;
  bool has_more_ = false;
  bool has_fed_ = false;  // in the last drive()
  std::optional<CatchUpProgress> progress_;
  uint64_t most_left_ = 0;
  Time most_left_at_ = 0;
};

}  // namespace capstan
