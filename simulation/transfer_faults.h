// Aims faults at the phases of splits and merges, and adds a few at random moments. No fault destroys an acknowledged
// write: the power fails only with `appendfsync always`, and a disk is lost only if it has no write's only copy.
#pragma once

#include <array>
#include <optional>
#include <set>

#include "simulation/machines/simulated_cluster.h"

namespace capstan {

struct TransferFault {
  // The values of TransferPhase, and then: all nodes have settled, so the driver is about to ask for the release.
  enum class Moment : uint8_t {
    kPlanning,
    kCopying,
    kDraining,
    kSettling,
    kAcquired,
    kErasing,
    kCancelling,
    kReleasing
  };
  enum class Victim : uint8_t { kDriver, kSourceLeader, kTargetLeader, kSourceFollower, kWithoutReplica };
  enum class Kind : uint8_t {
    kCrash,
    kPartition,
    kReachesOnlyDriver,  // a partition that spares the link to the driver
    kSlowLinks,          // all its links stall, but stay up
    kLateSteps,          // the driver's messages to it stall
  };
  static constexpr unsigned kMoments = 8;
  static constexpr unsigned kVictims = 5;
  static constexpr unsigned kKinds = 5;

  Moment moment = Moment::kPlanning;
  Victim victim = Victim::kDriver;
  Kind kind = Kind::kCrash;
  int64_t milliseconds = 0;
};

class TransferFaults {
 public:
  struct Coverage {
    // A node with several roles counts for each.
    std::set<std::pair<TransferFault::Moment, TransferFault::Victim>> crashes;
    std::set<std::pair<TransferFault::Moment, TransferFault::Kind>> kinds;
    uint64_t aimed = 0, random = 0, lost_disks = 0;

    // Every role has crashed, and every kind of fault has struck, at every moment.
    bool is_complete() const;
    bool operator==(const Coverage&) const = default;
  };

  // With `fixed`, that fault hits the first attempt of each transfer, and there are no others. The references outlive
  // the object.
  TransferFaults(uint64_t seed, SimulatedCluster& cluster, std::optional<TransferFault> fixed, Coverage& coverage)
      : random_(seed), cluster_(cluster), fixed_(fixed), coverage_(coverage) {}

  // Call it before each step of the cluster.
  void step();
  // Heals the network and starts all members.
  void end();
  // By chance, the running node that a fault of the network has hit lately; else nullptr. Its clients should write.
  const SimulatedNode* draw_victim();

 private:
  using Moment = TransferFault::Moment;
  using Victim = TransferFault::Victim;
  using Kind = TransferFault::Kind;
  using Roles = std::array<SimulatedNode*, TransferFault::kVictims>;  // nullptr: no running node has it

  void follow_transfer(const cluster::SlotTransfer& transfer);
  bool is_about_to_release();
  void arm(Moment moment, const cluster::SlotTransfer& transfer);
  Roles find_roles(const cluster::SlotTransfer& transfer);
  bool is_possible(const TransferFault& fault, const Roles& roles) const;
  std::optional<TransferFault> draw(Moment moment, const Roles& roles);
  void strike(Moment moment, const cluster::SlotTransfer& transfer);
  void disturb();
  void inject(Kind kind, SimulatedNode& node, const SimulatedNode& driver, int64_t milliseconds);
  void crash(SimulatedNode& node, int64_t milliseconds);
  void after(int64_t milliseconds, std::function<void()> action);

  Random random_;
  SimulatedCluster& cluster_;
  const std::optional<TransferFault> fixed_;
  Coverage& coverage_;
  const bool clocks_jump_ = random_.chance(0.3);
  uint64_t phase_revision_ = 0;  // of the last phase that was seen
  bool saw_releasing_ = false;   // in that phase
  std::optional<Moment> armed_;
  consensus::Time strikes_at_ = 0;
  const SimulatedNode* victim_ = nullptr;
  consensus::Time struck_at_ = 0;
  consensus::Time quiet_from_ = 0;  // the end of the faults so far
  std::multimap<consensus::Time, std::function<void()>> actions_;
};

}  // namespace capstan
