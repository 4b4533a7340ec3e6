// How the leader finds out where the log of a writer that is gone ends (model, "Identities": retire). Every node that
// holds the shard is asked to take no more of it than the leader has. When all have promised that, they are asked once
// more: who has kept the promise since says so, so there was a moment in which all held it together, and nobody had
// more. A promise is only in memory: who forgot it in a restart says that, too, and another round begins.
//
// A state machine without I/O.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <utility>

#include "base/random.h"
#include "quorum/writers/log_exchange.h"

namespace capstan {

class WriterRetirement {
 public:
  // seed: of the rounds' numbers.
  WriterRetirement(const HeldRecords& records, const RetiredWriters& retired, const LogExchange& exchange,
                   WriterTransport& transport, uint64_t seed)
      : records_(records), retired_(retired), exchange_(exchange), transport_(transport), random_(seed) {}

  // --- the leader
  // Where a writer's log has come to its end, if that is known of one. There was a moment then in which all held
  // exactly so much of it and took nothing more. Asks the others, some times per second.
  std::optional<Dot> find_end(int64_t now_ms);
  // Nodes without a replica may hold hints of a log, or write it. The leader polls this check for each log that no
  // replica writes any more, and retires the log only after it returned true.
  void set_check(std::function<bool(LogId)> may_retire) { may_retire_ = std::move(may_retire); }
  void receive(std::string_view node, const EndAnswer& answer);

  // --- every replica
  void receive(std::string_view node, const EndQuestion& question);
  // Beyond the end of its log, as far as that is known here.
  bool is_void(const Dot& dot) const;
  // A record of log R has this context: those logs go on, whatever this node has promised to a leader that is lost.
  void release_promises(const Clock& context);
  // About every 100 ms.
  void tick();

 private:
  // How much of a log this node has promised to take at most, in the leader's round of questions. That leader may be
  // lost and somebody have more all the same: it ends after some ticks, later than any round.
  struct Promise {
    uint64_t end = 0;
    uint64_t round = 0;
    int ticks = 30;
  };
  // What the leader asks all nodes: does this log end here?
  struct Ending {
    Dot end;
    uint64_t round = 0;
    uint64_t before = 0;                             // the round that all have answered; 0: none yet
    std::map<std::string, bool, std::less<>> still;  // who has answered this one; since the one before
  };

  const Clock& held() const { return records_.held(); }
  bool is_written(LogId log) const { return log == records_.own_log() || !exchange_.node_of(log).empty(); }
  std::optional<Dot> find_gone_writer() const;
  void ask_for_end();

  const HeldRecords& records_;
  const RetiredWriters& retired_;
  const LogExchange& exchange_;
  WriterTransport& transport_;
  Random random_;
  std::function<bool(LogId)> may_retire_ = [](LogId) { return true; };
  std::map<LogId, Promise> promises_;
  std::optional<Ending> ending_;
  int64_t next_question_ms_ = 0;
};

}  // namespace capstan
