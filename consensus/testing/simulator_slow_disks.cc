// The last part of the liveness phase: each disk takes between 0 and 5 s for a sync, and a minority may be down. No
// voluntary step may leave the group without a leader, and a leader that crashes or must go has to be replaced.
#include <algorithm>

#include "consensus/testing/simulator.h"

namespace capstan::consensus {
namespace {

constexpr Time kSlowestSync = 5000 * kMillisecond;
// A handover that passes the probe takes a few syncs, each of them shorter than an election timeout.
constexpr Time kLongestPause = 2500 * kMillisecond;
constexpr Time kPollInterval = 20 * kMillisecond;

}  // namespace

void Simulator::run_with_slow_disks() {
  run_for(kLongestPause);  // a leader that has left the group or is unwilling may still be handing over
  require(leader() != nullptr, "the group keeps a leader without faults");
  const Time slowest = slow_down_disks();
  clients_ = true;
  profile_.client_interval = (random_.chance(0.5) ? 50 : 20'000) * kMillisecond;
  profile_.cuts = 0;
  stop_some_followers();
  expect_steady_leader(2 * slowest + 2 * kLongestPause);
  expect_commit(3 * slowest + 2 * kLongestPause, nullptr);
  // An election and the first commit take three syncs, each of which may wait for a running one. Votes may split.
  replace_leader(16 * slowest + 2 * kLongestPause);
}

// Often all disks are equally slow, as when volumes run out of burst credit together. Returns the longest sync time.
Time Simulator::slow_down_disks() {
  const auto draw = [this] { return random_.between(0, kSlowestSync >> random_.below(6)); };
  const Time common = draw();
  const double alike = random_.chance(0.3) ? 1 : 0.3;
  Time slowest = 0;
  for (const auto& replica : replicas_) {
    replica->slow_sync = random_.chance(alike) ? common : random_.chance(0.3) ? 0 : draw();
    replica->group->set_disk_is_slow(replica->slow_sync > options_.disk_stall && random_.chance(0.5));
    note("slow disk", replica->life, static_cast<uint64_t>(replica->slow_sync / kMillisecond));
    slowest = std::max(slowest, replica->slow_sync);
  }
  return slowest;
}

// Whether a majority is up without it.
bool Simulator::may_stop(const Replica& replica) {
  return leader()->group->configuration().has_majority(
      [&](PeerId peer) { return peer != replica.life && running(peer) != nullptr; });
}

void Simulator::stop_some_followers() {
  for (const auto& replica : replicas_) {
    if (replica.get() != leader() && may_stop(*replica) && random_.chance(0.25)) crash(*replica);
  }
}

// The leader may hand over because its disk is slow, or because the operator asks for it.
void Simulator::expect_steady_leader(Time duration) {
  Time served_at = now_;
  for (const Time end = now_ + duration; now_ < end || served_at < now_;) {
    if (now_ < end && served_at == now_ && random_.chance(0.03)) transfer();
    run_for(kPollInterval);
    if (leader() != nullptr && leader()->group->transferring_to() == kNoPeer) served_at = now_;
    require(now_ - served_at < kLongestPause, "no voluntary step leaves the group without a leader");
  }
}

void Simulator::replace_leader(Time limit) {
  Replica& old = *leader();
  if (may_stop(old) && random_.chance(0.7)) {
    ++statistics_.slow_elections;
    crash(old);
  } else {
    ++statistics_.slow_handovers;
    note("unwilling", old.life);
    old.group->set_willing(false, local(old));
  }
  expect_commit(limit, &old);
}

// Runs until a leader other than `deposed` has committed an entry that it appended from now on.
void Simulator::expect_commit(Time limit, const Replica* deposed) {
  const Time begin = now_;
  std::optional<std::pair<Index, Term>> entry;
  for (;; run_for(kPollInterval)) {
    require(now_ - begin < limit, "a majority with slow disks makes progress");
    Replica* const one = leader();
    if (one == nullptr || one == deposed) continue;
    Group& group = *one->group;
    if (entry && entry->second == group.term()) {
      if (group.commit() >= entry->first) return;
    } else if (const std::optional<Index> index = group.propose("on slow disks", local(*one))) {
      entry.emplace(*index, group.term());
    }
  }
}

void Simulator::run_for(Time duration) {
  for (const Time end = now_ + duration; now_ < end;) step();
}

}  // namespace capstan::consensus
