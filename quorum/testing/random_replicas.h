// Random histories of one key on three replicas, and the check of a property against the mutants that must break it.
#pragma once

#include <array>
#include <boost/test/unit_test.hpp>
#include <deque>

#include "base/random.h"
#include "quorum/model/mutant.h"
#include "quorum/model/resolve.h"
#include "quorum/testing/oracle/join_answers.h"
#include "quorum/testing/oracle/state.h"

namespace capstan::random_replicas {

using Action = ElementEffect::Action;
inline constexpr ElementKind kString = ElementKind::kString;
inline constexpr size_t kLeader = 0;
inline constexpr size_t kReplicas = 3;
inline constexpr uint64_t kSeeds = 400;

// The leader writes the Raft log and the others write their own logs. Records travel in encoded form, and timestamps
// are random, as under unbounded clock skew.
class Replicas {
 public:
  explicit Replicas(Random& random) : random_(random) {}

  KeyState key(size_t replica) const { return key_in(states_[replica]); }
  Versions versions(size_t replica) const {
    const KeyState state = key(replica);
    return state.exists() ? state.find(kString)->versions : Versions();
  }
  std::optional<Sibling> read(size_t replica, Policy policy = Policy::kLww) const {
    const Versions all = versions(replica);
    return all.empty() ? std::nullopt : std::optional(resolve(policy, all, kString).chosen);
  }
  std::optional<Sibling> strong_read(Policy policy = Policy::kLww) {
    std::optional<Sibling> chosen = read(kLeader, policy);
    if (!chosen) return chosen;
    if (const auto fix = fix_winner(versions(kLeader), *chosen)) write(kLeader, {.elements = {*fix}});
    return chosen;
  }

  void write(size_t replica, const KeyEffect& effect, std::optional<Hlc> timestamp = std::nullopt) {
    State& state = states_[replica];
    const LogId log{replica == kLeader ? LogId::kAgreedBit | 1 : replica};
    Record record;
    record.dot = {log, state.applied()[log] + 1};
    record.hlc = timestamp ? *timestamp : Hlc{1 + random_.below(20)};
    record.context = state.applied();
    record.keys = {effect};
    Encoder out(encoded_.emplace_back());
    encode_record(record, out);
    Decoder in(encoded_.back());
    state.apply(records_.emplace_back(decode_record(log, in).value()));
  }

  // Delivers a few records to a random replica and returns that replica.
  size_t step() {
    const size_t replica = random_.below(kReplicas);
    const double chance = random_.unit();
    for (const Record& record : records_) {
      if (states_[replica].admits(record) && random_.chance(chance)) states_[replica].apply(record);
    }
    return replica;
  }

  // Delivers everything. The outcome must equal the join of the replicas' states, and survive storage and replay.
  bool converge() {
    KeyState joined;
    Clock clock;
    for (State& state : states_) {
      joined = join_answers(joined, clock, key_in(state), state.applied());
      clock.merge(state.applied());
      for (const Record& record : records_) {
        if (state.admits(record)) state.apply(record);
      }
    }
    State replayed = states_[kLeader];
    for (size_t i = random_.below(records_.size()); i < records_.size(); ++i) replayed.join(records_[i], Replay::kYes);
    std::string bytes;
    Encoder out(bytes);
    key_in(replayed).encode(out);
    Decoder in(bytes);
    KeyState stored;
    return KeyState::decode(in, stored) && stored == joined && key(0) == joined && key(1) == joined && key(2) == joined;
  }

 private:
  static KeyState key_in(const State& state) {
    return state.keys().empty() ? KeyState() : state.keys().begin()->second;
  }

  Random& random_;
  std::array<State, kReplicas> states_;
  std::deque<std::string> encoded_;
  std::vector<Record> records_;
};

// Returns 0 if the property holds for all seeds.
inline uint64_t first_failing_seed(bool (*property)(Random&), uint64_t seeds) {
  for (uint64_t seed = 1; seed <= seeds; ++seed) {
    Random random(seed);
    if (!property(random)) return seed;
  }
  return 0;
}

inline void expect_property(bool (*property)(Random&), uint64_t seeds, std::initializer_list<Mutant> mutants) {
  BOOST_TEST(first_failing_seed(property, seeds) == 0U);
  for (const Mutant broken : mutants) {
    set_mutant(broken);
    BOOST_TEST(first_failing_seed(property, seeds) != 0U, "mutant " << static_cast<int>(broken) << " is not caught");
    set_mutant(Mutant::kNone);
  }
}

}  // namespace capstan::random_replicas
