#include "cluster/membership/swim.h"

#include <algorithm>
#include <bit>
#include <utility>

namespace capstan::cluster {
namespace {

constexpr size_t kIndirectProbes = 3;
constexpr size_t kPiggybackedUpdates = 8;
constexpr unsigned kTransmissionsPerDoubling = 3;  // of the number of members
constexpr int64_t kMinSuspicionMs = 2000;

}  // namespace

std::string_view health_name(Health health) {
  return health == Health::kAlive ? "alive" : health == Health::kSuspect ? "suspect" : "dead";
}

Swim::Swim(std::string self, Send send, uint64_t seed) : self_(std::move(self)), send_(std::move(send)), random_(seed) {
  members_[self_].incarnation = 1;
}

void Swim::set_members(std::span<const std::string> names) {
  Members previous = std::exchange(members_, {});
  members_.insert(previous.extract(self_));
  probe_order_.clear();
  next_probe_ = 0;
  for (const std::string& name : names) {
    const auto known = previous.find(name);
    if (members_.try_emplace(name, known == previous.end() ? Member() : known->second).second) {
      probe_order_.push_back(name);
    }
  }
  const auto has_left = [this](const auto& entry) { return !members_.contains(entry.first); };
  std::erase_if(suspected_since_ms_, has_left);
  std::erase_if(rumours_, has_left);
  std::erase_if(probes_, [this](const auto& entry) { return !members_.contains(entry.second.target); });
  ++changes_;
}

bool Swim::set_metadata(std::string metadata) {
  Member& self = members_.at(self_);
  if (self.metadata == metadata) return false;
  self.metadata = std::move(metadata);
  ++self.incarnation;
  ++changes_;
  rumours_[self_] = {.metadata_only = true};
  return true;
}

void Swim::set_round_trip(std::string_view name, int64_t milliseconds) {
  if (const auto found = members_.find(name); found != members_.end()) found->second.round_trip_ms = milliseconds;
}

unsigned Swim::log_size() const { return static_cast<unsigned>(std::bit_width(members_.size())); }

// ---- failure detection

void Swim::tick(int64_t now_ms) {
  now_ms_ += std::min(now_ms - std::exchange(ticked_ms_, now_ms), kPeriodMs);
  expire_probes();
  if (now_ms_ < next_period_ms_ || probe_order_.empty()) return;
  next_period_ms_ = now_ms_ - now_ms_ % kPeriodMs + kPeriodMs;
  start_probe();
  review_suspects();
}

int64_t Swim::probe_timeout_ms(const std::string& name) const {
  return kPeriodMs + 2 * members_.at(name).round_trip_ms;
}

void Swim::start_probe() {
  next_probe_ %= probe_order_.size();
  std::swap(probe_order_[next_probe_], probe_order_[next_probe_ + random_.below(probe_order_.size() - next_probe_)]);
  const std::string& target = probe_order_[next_probe_++];
  probes_[++sequence_] = {target, members_.at(target).incarnation, now_ms_ + probe_timeout_ms(target)};
  send_(target, with_updates({SwimMessage::Kind::kPing, sequence_, self_, target}));
}

void Swim::expire_probes() {
  for (auto entry = probes_.begin(); entry != probes_.end();) {
    Probe& probe = entry->second;
    if (now_ms_ >= probe.deadline_ms && !probe.indirect) probe_indirectly(entry->first, probe);
    if (now_ms_ < probe.deadline_ms) {
      ++entry;
      continue;
    }
    const Member& member = members_.at(probe.target);
    if (member.health == Health::kAlive && member.incarnation == probe.incarnation) {
      ++counters_.suspicions;
      apply({probe.target, member.incarnation, true, member.metadata});
    }
    entry = probes_.erase(entry);
  }
}

void Swim::probe_indirectly(uint64_t sequence, Probe& probe) {
  int64_t timeout_ms = probe_timeout_ms(probe.target);
  const size_t first = random_.below(probe_order_.size());
  for (size_t i = 0, relays = 0; i < probe_order_.size() && relays < kIndirectProbes; ++i) {
    const std::string& relay = probe_order_[(first + i) % probe_order_.size()];
    if (relay == probe.target || suspected_since_ms_.contains(relay)) continue;
    ++relays;
    ++counters_.indirect_probes;
    timeout_ms = std::max(timeout_ms, probe_timeout_ms(relay));
    send_(relay, with_updates({SwimMessage::Kind::kPing, sequence, self_, probe.target}));
  }
  probe.indirect = true;
  probe.deadline_ms = now_ms_ + 2 * timeout_ms;
}

// Declares deaths. Also pings one member whose refutation is overdue, in case it has missed this node.
void Swim::review_suspects() {
  const std::string* overdue = nullptr;
  uint64_t candidates = 0;
  for (const auto& [name, since_ms] : suspected_since_ms_) {
    Member& member = members_.at(name);
    // The suspicion has to reach the member, and its refutation has to come back.
    const int64_t timeout_ms = kMinSuspicionMs + 2 * kPeriodMs * log_size() + 4 * member.round_trip_ms;
    if (now_ms_ - since_ms >= timeout_ms / 2 && random_.below(++candidates) == 0) overdue = &name;
    if (now_ms_ - since_ms >= timeout_ms && std::exchange(member.health, Health::kDead) != Health::kDead) ++changes_;
  }
  if (overdue != nullptr) send_(*overdue, greeting(*overdue));
}

SwimMessage Swim::greeting(const std::string& to) { return with_updates({SwimMessage::Kind::kPing, 0, self_, to}); }

void Swim::receive(const std::string& from, const SwimMessage& message) {
  if (!members_.contains(from)) return;
  for (const SwimUpdate& update : message.updates) apply(update);
  if (message.target != self_) {
    if (from != message.origin || !members_.contains(message.target)) return;  // one relay at most
    send_(message.target, with_updates({message.kind, message.sequence, message.origin, message.target}));
  } else if (message.kind == SwimMessage::Kind::kPing) {
    send_(from, with_updates({SwimMessage::Kind::kAck, message.sequence, self_, message.origin}));
  } else if (const auto probe = probes_.find(message.sequence);
             probe != probes_.end() && probe->second.target == message.origin) {
    probes_.erase(probe);
  }
}

// ---- dissemination

void Swim::apply(const SwimUpdate& update) {
  if (update.name == self_) return refute(update);
  const auto found = members_.find(update.name);
  if (found == members_.end()) return;
  Member& member = found->second;
  const bool was_suspect = member.health != Health::kAlive;
  if (std::pair(update.incarnation, update.suspect) <= std::pair(member.incarnation, was_suspect)) return;
  if (update.suspect || was_suspect) {
    rumours_[update.name] = {};
  } else if (member.incarnation != 0) {  // a first sighting is news only to this node
    rumours_[update.name] = {.metadata_only = member.metadata != update.metadata};
  }
  member.incarnation = update.incarnation;
  member.metadata = update.metadata;
  member.health = update.suspect ? Health::kSuspect : Health::kAlive;
  if (update.suspect) {
    suspected_since_ms_[update.name] = now_ms_;
  } else {
    suspected_since_ms_.erase(update.name);
  }
  ++changes_;
}

// Also overrides what others remember of an earlier process, so incarnations need no disk.
void Swim::refute(const SwimUpdate& update) {
  Member& self = members_.at(self_);
  if (update.incarnation < self.incarnation) return;
  if (update.incarnation == self.incarnation && !update.suspect && update.metadata == self.metadata) return;
  self.incarnation = update.incarnation + 1;
  if (update.suspect) ++counters_.refutations;
  rumours_[self_] = {};
}

// Adds the states of both ends, and the most urgent rumours.
SwimMessage Swim::with_updates(SwimMessage message) {
  const auto add = [&](const std::string& name) {
    const auto found = members_.find(name);
    if (found == members_.end()) return;
    const Member& member = found->second;
    message.updates.push_back({name, member.incarnation, member.health != Health::kAlive, member.metadata});
  };
  add(message.origin);
  add(message.target);
  std::vector<decltype(rumours_)::iterator> changed;
  for (auto entry = rumours_.begin(); entry != rumours_.end(); ++entry) changed.push_back(entry);
  std::stable_sort(changed.begin(), changed.end(), [](auto a, auto b) { return a->second < b->second; });
  changed.resize(std::min(changed.size(), kPiggybackedUpdates));
  for (const auto entry : changed) {
    if (entry->first != message.origin && entry->first != message.target) add(entry->first);
    if (++entry->second.transmissions >= kTransmissionsPerDoubling * log_size()) rumours_.erase(entry);
  }
  return message;
}

}  // namespace capstan::cluster
