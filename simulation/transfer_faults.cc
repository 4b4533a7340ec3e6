#include "simulation/transfer_faults.h"

#include <spdlog/fmt/fmt.h>

#include <algorithm>
#include <utility>

#include "server/process/log.h"
#include "server/shard/quorums/shard_quorums.h"

namespace capstan {
namespace {

bool may_have_only_copy(const SimulatedNode& node) {
  return std::ranges::any_of(node.process->shards(), [](const auto& shard) {
    return shard->quorums()->report().hint_bytes != 0 || shard->clocks().unsettled_own_write();
  });
}

}  // namespace

// A split has no target while it is planned.
bool TransferFaults::Coverage::is_complete() const {
  return crashes.size() == TransferFault::kMoments * TransferFault::kVictims - 1 &&
         kinds.size() == size_t{TransferFault::kMoments} * TransferFault::kKinds;
}

void TransferFaults::after(int64_t milliseconds, std::function<void()> action) {
  actions_.emplace(cluster_.now() + milliseconds * consensus::kMillisecond, std::move(action));
}

void TransferFaults::step() {
  while (!actions_.empty() && actions_.begin()->first <= cluster_.now()) actions_.extract(actions_.begin()).mapped()();
  if (const std::optional<cluster::SlotTransfer> transfer = cluster_.map()->layout.transfer) follow_transfer(*transfer);
  if (!fixed_) disturb();
}

void TransferFaults::end() {
  cluster_.set_crash_point({});
  while (!actions_.empty()) actions_.extract(actions_.begin()).mapped()();
  for (const SimulatedNode& node : cluster_.nodes()) node.disk->fail_commits(0, 0);
  armed_.reset();
}

const SimulatedNode* TransferFaults::draw_victim() {
  const int64_t age_ms = (cluster_.now() - struck_at_) / consensus::kMillisecond;
  if (victim_ == nullptr || !victim_->process || age_ms > 150) return nullptr;
  return random_.chance(age_ms < 15 ? 0.5 : 0.05) ? victim_ : nullptr;
}

// ---- aimed faults

void TransferFaults::follow_transfer(const cluster::SlotTransfer& transfer) {
  if (std::exchange(phase_revision_, transfer.phase_revision) != transfer.phase_revision) {
    saw_releasing_ = false;
    arm(static_cast<Moment>(transfer.phase), transfer);
  }
  if (transfer.phase == cluster::TransferPhase::kSettling && !saw_releasing_ && is_about_to_release()) {
    saw_releasing_ = true;
    arm(Moment::kReleasing, transfer);
  }
  if (armed_ && cluster_.now() >= strikes_at_) strike(*std::exchange(armed_, std::nullopt), transfer);
}

bool TransferFaults::is_about_to_release() {
  const SimulatedNode* const driver = cluster_.any_leader(0);
  if (driver == nullptr) return false;
  const MapAgent& agent = driver->process->map_agent();
  return nodes_behind_transfer(*cluster_.map(), std::bind_front(&MapAgent::progress_of, &agent)).empty();
}

// The pause between attempts doubles, so later ones are left alone.
void TransferFaults::arm(Moment moment, const cluster::SlotTransfer& transfer) {
  armed_.reset();
  strikes_at_ = cluster_.now();
  const bool may_retry = transfer.phase <= cluster::TransferPhase::kSettling;
  if (fixed_ ? fixed_->moment == moment && transfer.attempt <= 1 : transfer.attempt <= 2 || !may_retry) armed_ = moment;
  if (!fixed_ && random_.chance(0.4))
    strikes_at_ += random_.between(0, moment == Moment::kDraining ? 3 : 10) * consensus::kMillisecond;
}

TransferFaults::Roles TransferFaults::find_roles(const cluster::SlotTransfer& transfer) {
  Roles roles{cluster_.any_leader(0), cluster_.any_leader(transfer.source), cluster_.any_leader(transfer.target)};
  const size_t first = random_.below(cluster_.nodes().size());
  for (size_t i = 0; i < cluster_.nodes().size(); ++i) {
    SimulatedNode& node = cluster_.nodes()[(first + i) % cluster_.nodes().size()];
    if (!node.process || std::ranges::contains(roles, &node)) continue;
    const Victim role = node.is_home(transfer.source) ? Victim::kSourceFollower : Victim::kWithoutReplica;
    roles[static_cast<size_t>(role)] = &node;
  }
  return roles;
}

bool TransferFaults::is_possible(const TransferFault& fault, const Roles& roles) const {
  const SimulatedNode* const victim = roles[static_cast<size_t>(fault.victim)];
  const bool spares_driver = fault.kind == Kind::kReachesOnlyDriver || fault.kind == Kind::kLateSteps;
  return victim != nullptr && roles[0] != nullptr && !(spares_driver && victim == roles[0]) &&
         (fault.kind == Kind::kCrash || cluster_.map()->nodes.size() > 1);
}

// Takes a fault that has not struck yet, and another one only by chance. A long one outlasts the driver's patience.
std::optional<TransferFault> TransferFaults::draw(Moment moment, const Roles& roles) {
  const bool closes_slots = moment == Moment::kDraining || moment == Moment::kSettling || moment == Moment::kReleasing;
  TransferFault fault{moment};
  fault.milliseconds =
      random_.chance(closes_slots ? 0.2 : 0.02) ? random_.between(1000, 1600) : random_.between(10, 200);
  const bool overlaps = cluster_.now() < quiet_from_;
  for (int tries = 0; tries < 50; ++tries) {
    fault.victim = static_cast<Victim>(random_.below(TransferFault::kVictims));
    fault.kind = random_.chance(0.5) ? Kind::kCrash : static_cast<Kind>(random_.below(TransferFault::kKinds));
    const bool is_new = fault.kind == Kind::kCrash ? !coverage_.crashes.contains({moment, fault.victim})
                                                   : !coverage_.kinds.contains({moment, fault.kind});
    if (is_new && is_possible(fault, roles) && (!overlaps || random_.chance(0.1))) return fault;
  }
  const TransferFault for_blind_writes{moment, Victim::kWithoutReplica, Kind::kPartition, fault.milliseconds};
  if (moment == Moment::kCopying && is_possible(for_blind_writes, roles)) return for_blind_writes;
  return random_.chance(overlaps ? 0.1 : 0.3) ? std::optional(fault) : std::nullopt;
}

void TransferFaults::strike(Moment moment, const cluster::SlotTransfer& transfer) {
  const Roles roles = find_roles(transfer);
  const std::optional<TransferFault> fault = fixed_ ? fixed_ : draw(moment, roles);
  if (!fault || !is_possible(*fault, roles)) return;
  SimulatedNode* const victim = roles[static_cast<size_t>(fault->victim)];
  ++coverage_.aimed;
  coverage_.kinds.insert({moment, fault->kind});
  for (size_t role = 0; role < roles.size(); ++role) {
    if (fault->kind == Kind::kCrash && roles[role] == victim)
      coverage_.crashes.insert({moment, static_cast<Victim>(role)});
  }
  inject(fault->kind, *victim, *roles[0], fault->milliseconds);
}

// ---- other faults

void TransferFaults::disturb() {
  constexpr int64_t kWallJumpMs = 3'600'000;
  if (!random_.chance(0.01)) return;
  SimulatedNode& node = cluster_.any_node(random_);
  if (!node.process) return;
  const auto& shards = node.map->shards;
  const ShardId shard = std::next(shards.begin(), random_.between(0, std::ssize(shards) - 1))->first;
  if (random_.chance(0.02) && cluster_.now() >= quiet_from_) {
    ++coverage_.random;
    inject(random_.chance(0.5) ? Kind::kCrash : Kind::kPartition, node, node, random_.between(10, 300));
  } else if (random_.chance(0.05) && node.member(shard) != nullptr && node.member(shard)->serves()) {
    cluster_.interrupt(node);
    static_cast<void>(node.member(shard)->transfer(cluster_.any_node(random_).name, boot_ns()));
  } else if (random_.chance(0.03)) {
    node.disk->fail_commits(random_.below(4), 1);
  } else if (clocks_jump_ && random_.chance(0.05)) {
    node.wall_offset_ms = random_.between(-kWallJumpMs, kWallJumpMs);
  } else if (Shard* const open = cluster_.interrupt(node).find_shard(shard)) {
    open->checkpoint([](const Result<>&) {});
  }
}

// ---- injecting

void TransferFaults::inject(Kind kind, SimulatedNode& node, const SimulatedNode& driver, int64_t milliseconds) {
  constexpr consensus::Time kTimeToWrite = 15 * consensus::kMillisecond;  // before the node learns the phase
  const consensus::Time duration = milliseconds * consensus::kMillisecond;
  log_info(fmt::format("{} ms: fault {} hits {} for {} ms", cluster_.now() / consensus::kMillisecond,
                       static_cast<int>(kind), node.name, milliseconds));
  quiet_from_ = std::max(quiet_from_, cluster_.now() + duration);
  if (kind == Kind::kCrash && random_.chance(0.5)) return crash(node, milliseconds);
  if (kind == Kind::kCrash) {
    cluster_.interrupt(node);
    return cluster_.set_crash_point([this, milliseconds, doomed = &node](SimulatedNode& running) mutable {
      if (&running == doomed) crash(*std::exchange(doomed, nullptr), milliseconds);
    });
  }
  victim_ = &node;
  struck_at_ = cluster_.now();
  if (kind == Kind::kLateSteps) return cluster_.stall_one_way(driver, node, duration);
  for (const SimulatedNode& other : cluster_.nodes()) {
    if (kind == Kind::kSlowLinks || (kind == Kind::kReachesOnlyDriver && &other == &driver)) {
      cluster_.stall(node, other, kind == Kind::kSlowLinks ? duration : kTimeToWrite);
    } else {
      cluster_.cut(node.index, other.index);
      cluster_.cut(other.index, node.index);
    }
  }
  if (kind != Kind::kSlowLinks) after(milliseconds, [this] { cluster_.heal(); });
}

void TransferFaults::crash(SimulatedNode& node, int64_t milliseconds) {
  const bool loses_disk = !may_have_only_copy(node) && cluster_.may_lose_disk(node) && random_.chance(0.5);
  cluster_.crash(node);
  if (loses_disk) {
    log_info(node.name + " loses its disk");
    cluster_.replace_disk(node);
    ++coverage_.lost_disks;
  }
  if (cluster_.options().settings.append_fsync == Fsync::kAlways && random_.chance(0.7)) node.disk->lose_power();
  after(milliseconds, [this, &node] {
    if (!node.process && node.map) cluster_.start(node);
  });
}

}  // namespace capstan
