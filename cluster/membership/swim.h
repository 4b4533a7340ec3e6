// Failure detection and dissemination after SWIM (Das, Gupta, Motivala, DSN 2002), as a state machine without I/O.
//
// Each period a node pings one member. Without an answer it pings through other members, and then suspects the member.
// A suspect refutes by raising its incarnation. Changes ride on pings and acknowledgements.
//
// Two differences from the paper: the caller decides who is a member, so a dead member stays and may return. And only
// suspicions travel; each node declares a death by its own timer, so a node that was cut off cannot kill healthy ones.
#pragma once

#include <cstdint>
#include <functional>
#include <map>
#include <span>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/random.h"
#include "cluster/membership/swim_message.h"

namespace capstan::cluster {

enum class Health : uint8_t { kAlive, kSuspect, kDead };
std::string_view health_name(Health health);

class Swim {
 public:
  static constexpr int64_t kPeriodMs = 200;

  struct Member {
    Health health = Health::kAlive;
    uint64_t incarnation = 0;  // 0: never heard of
    std::string metadata;      // set by the member itself
    int64_t round_trip_ms = 0;
  };
  struct Counters {
    uint64_t indirect_probes = 0;
    uint64_t suspicions = 0;  // raised by this node
    uint64_t refutations = 0;
  };
  using Members = std::map<std::string, Member, std::less<>>;
  // Messages may be lost, delayed and reordered. Must not call back into this object.
  using Send = std::function<void(const std::string& to, const SwimMessage& message)>;

  Swim(std::string self, Send send, uint64_t seed);

  // Known members keep their state. This node is always a member.
  void set_members(std::span<const std::string> names);
  // Returns whether it differs from the previous metadata.
  bool set_metadata(std::string metadata);
  // Extends the timeouts for that member.
  void set_round_trip(std::string_view name, int64_t milliseconds);

  // Call at least once per period. A longer gap is a stall of this node, and does not count against others.
  void tick(int64_t now_ms);
  void receive(const std::string& from, const SwimMessage& message);
  // A ping outside the probe schedule, by which this node and a member exchange their states at once.
  SwimMessage greeting(const std::string& to);

  const Members& members() const { return members_; }
  // Grows with every change of a member's health or metadata.
  uint64_t changes() const { return changes_; }
  const Counters& counters() const { return counters_; }

 private:
  struct Probe {
    std::string target;
    uint64_t incarnation = 0;  // a refutation since the start of the probe is an answer too
    int64_t deadline_ms = 0;
    bool indirect = false;
  };
  // A change that is being spread. The least goes first.
  struct Rumour {
    bool metadata_only = false;
    unsigned transmissions = 0;
    friend bool operator<(const Rumour& a, const Rumour& b) {
      return std::pair(a.metadata_only, a.transmissions) < std::pair(b.metadata_only, b.transmissions);
    }
  };

  void start_probe();
  void expire_probes();
  void probe_indirectly(uint64_t sequence, Probe& probe);
  void review_suspects();
  void apply(const SwimUpdate& update);
  void refute(const SwimUpdate& update);
  SwimMessage with_updates(SwimMessage message);
  int64_t probe_timeout_ms(const std::string& name) const;
  unsigned log_size() const;

  const std::string self_;
  const Send send_;
  Random random_;
  Members members_;
  std::vector<std::string> probe_order_;  // the other members, shuffled anew during each pass
  size_t next_probe_ = 0;
  std::map<uint64_t, Probe> probes_;                   // by sequence
  std::map<std::string, int64_t> suspected_since_ms_;  // suspect and dead members
  std::map<std::string, Rumour> rumours_;
  uint64_t sequence_ = 0;
  int64_t ticked_ms_ = 0;  // by the caller's clock
  int64_t now_ms_ = 0;     // without this node's stalls
  int64_t next_period_ms_ = 0;
  uint64_t changes_ = 0;
  Counters counters_;
};

}  // namespace capstan::cluster
