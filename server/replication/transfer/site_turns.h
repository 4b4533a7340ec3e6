// Lets the replicas of a shard in one data centre take turns with state transfers, and finds out whether another of
// them keeps a whole copy meanwhile.
//
//   rebuild 3 <shard> turn <round> <state> <commit>         repeated while the sender needs a transfer
//   rebuild 3 <shard> turn-reply <round> <state> <commit>
//
// A replica relies only on those that have replied in its round, and so know that it waits. Of two that wait, the one
// with the lower name goes first. No I/O.
#pragma once

#include <absl/functional/function_ref.h>

#include <map>
#include <string>
#include <vector>

#include "consensus/types.h"

namespace capstan {

class SiteTurns {
 public:
  using Time = consensus::Time;
  enum class State : uint8_t { kNoCopy, kServes, kWaits, kTransfers };
  struct Survey {
    bool is_complete = true;  // the connected replicas have replied, or have had their time
    bool has_copy = false;    // one of them is whole, and has all that this one has committed
    std::string ahead = {};   // one that has more, and needs no transfer
    std::string first = {};   // one whose turn it is
  };

  explicit SiteTurns(uint64_t seed) : round_(seed) {}
  void set_site(std::string self, const std::vector<std::string>& others);
  bool contains(std::string_view node) const { return others_.contains(node); }

  // Begins or continues a round. `send` returns false if the node is not connected.
  void ask(Time now, absl::FunctionRef<bool(const std::string& node, uint64_t round)> send);
  bool is_asking() const { return is_asking_; }
  void end_round() { is_asking_ = false; }
  // replied_round: 0 for a question.
  void note(std::string_view node, uint64_t replied_round, State state, consensus::Index commit, Time now);
  Survey survey(consensus::Index commit, Time now) const;

 private:
  struct Other {
    State state = State::kNoCopy;
    consensus::Index commit = 0;
    uint64_t replied_round = 0;
    Time valid_until = 0;
  };

  std::string self_;
  std::map<std::string, Other, std::less<>> others_;
  uint64_t round_;
  bool is_asking_ = false;
  Time ask_at_ = 0;
};

}  // namespace capstan
