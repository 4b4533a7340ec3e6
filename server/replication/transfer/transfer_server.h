// Answers the state transfers (rebuild.h) of other replicas: queues their questions, fetches the keys and records for
// each answer, and paces the streams. RebuildSource builds the answers.
//
// Belongs to the shard's worker.
#pragma once

#include <functional>
#include <map>
#include <optional>
#include <span>
#include <string>
#include <string_view>

#include "server/replication/history/record_collector.h"
#include "server/replication/transfer/question_queue.h"

namespace capstan {

class LogHistory;
struct HistoryServices;

class TransferServer {
 public:
  using Time = consensus::Time;
  // Of this replica.
  struct Condition {
    std::function<bool()> is_whole;
    std::function<bool()> is_under_repair;
  };

  // The history outlives it.
  TransferServer(LogHistory& history, Condition condition);

  // Handles an `ask` message of a connected node. kInvalid: malformed.
  Result<> receive(std::string_view node, std::span<const std::string_view> words, Time now);
  void peer_lost(std::string_view node) { askers_.erase(std::string(node)); }
  // Called once per loop iteration.
  void drive(Time now);
  // The earlier of `deadline` and the end of the next pause.
  Time next_deadline(Time deadline) const;
  // The transfers still need the records above this clock.
  std::optional<Clock> needed(Time now) const;

 private:
  // The keys or records for an answer, while they are being fetched.
  struct Preparation {
    lmdb_store::PolledFetch fetch;
    std::optional<RecordCollector> archived;  // if it first needs records that have left the memory
  };
  struct Asker {
    QuestionQueue questions;
    std::optional<Preparation> preparation;  // of the first
    Time paused_until = 0;
  };

  bool is_answerable(Asker& asker);
  bool can_be_source(std::string_view question_kind) const;
  Result<> answer(std::string_view node, Asker& asker, Time now);

  LogHistory& history_;
  const HistoryServices& shard_;
  const Condition condition_;
  RebuildSource source_;
  std::map<std::string, Asker> askers_;  // by node
};

}  // namespace capstan
