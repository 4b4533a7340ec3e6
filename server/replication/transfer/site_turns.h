// Lets the replicas of a shard in one data centre take turns with state transfers. It also finds out which other
// replicas keep a whole copy meanwhile, there and elsewhere, and how large their data are.
//
//   rebuild 3 <shard> turn <round> <state> <commit> <bytes>         repeated while the sender needs a transfer
//   rebuild 3 <shard> turn-reply <round> <state> <commit> <bytes>   <bytes> of its keys
//
// A replica relies only on those that have replied in its round, and so know that it waits. Of two that wait, the one
// with the lower name goes first. No I/O.
#pragma once

#include <absl/functional/function_ref.h>

#include <map>
#include <string>

#include "consensus/types.h"
#include "quorum/quorums/preference_list.h"

namespace capstan {

class SiteTurns {
 public:
  using Time = consensus::Time;
  enum class State : uint8_t { kNoCopy, kServes, kWaits, kTransfers };
  struct Report {
    State state = State::kNoCopy;
    consensus::Index commit = 0;
    uint64_t key_bytes = 0;  // 0: unknown
  };
  struct Survey {
    bool is_complete = true;  // the connected replicas have replied, or have had their time
    // Of the replicas in this data centre:
    bool has_copy = false;   // one of them is whole, and has all that this one has committed
    std::string ahead = {};  // one that has more, and needs no transfer
    std::string first = {};  // one whose turn it is
    // The other data centres with such a copy, whose replica needs no transfer.
    size_t other_sites_with_copy = 0;
  };

  explicit SiteTurns(uint64_t seed) : round_(seed) {}
  void set_replicas(const PreferenceList& nodes);
  // Whether it is another replica in this data centre.
  bool is_nearby(std::string_view node) const;
  // By the node's last report; 0: unknown.
  uint64_t key_bytes_of(std::string_view node) const;

  // Begins or continues a round. `send` returns false if the node is not connected.
  void ask(Time now, absl::FunctionRef<bool(const std::string& node, uint64_t round)> send);
  bool is_asking() const { return is_asking_; }
  void end_round() { is_asking_ = false; }
  // replied_round: 0 for a question.
  void note(std::string_view node, uint64_t replied_round, const Report& report, Time now);
  Survey survey(consensus::Index commit, Time now) const;

 private:
  struct Other {
    std::string site;
    Report report = {};
    uint64_t replied_round = 0;
    Time valid_until = 0;
  };

  std::string self_;
  std::string own_site_;
  std::map<std::string, Other, std::less<>> others_;
  uint64_t round_;
  bool is_asking_ = false;
  Time ask_at_ = 0;
};

}  // namespace capstan
