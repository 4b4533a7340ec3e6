#include "server/node/sentinel/sentinel_events.h"

#include <algorithm>
#include <utility>

#include "cluster/net/address.h"

namespace capstan {
namespace {

std::string event_address(const std::string& host, uint16_t port) { return host + " " + std::to_string(port); }

std::string event_address(const ClientAddress& address) { return event_address(address.host, address.port); }

// "#quorum <nodes that agree>/<nodes needed>". Only a majority of the voters can raise the term.
std::string describe_agreement(const SentinelEvents::View& view) {
  size_t voters = 0;
  size_t reachable = 0;
  for (const auto& [name, member] : view.members) {
    voters += member.voter ? 1 : 0;
    reachable += member.voter && member.reachable ? 1 : 0;
  }
  const size_t majority = voters / 2 + 1;
  return "#quorum " + std::to_string(std::max(reachable, majority)) + "/" +
         std::to_string(view.quorum != 0 ? view.quorum : majority);
}

}  // namespace

std::vector<SentinelEvents::Event> SentinelEvents::update(const View& view, int64_t now_ms) {
  const bool has_leader = view.members.contains(view.leader);
  if (master_.empty()) {
    if (!has_leader) return {};
    master_ = view.leader;
    epoch_ = view.term;
  }
  // The master may announce its ports after its election, and may have been removed since.
  const auto master = view.members.find(master_);
  if (master != view.members.end()) master_address_ = master->second.address;
  watch_master(view, now_ms);
  if (view.term > epoch_) {
    epoch_ = view.term;
    events_.push_back({"+new-epoch", std::to_string(epoch_)});
  }
  if (has_leader && view.leader != master_) switch_master(view);
  if (has_leader) master_term_ = view.term;
  watch_others(view);
  return std::exchange(events_, {});
}

std::string SentinelEvents::describe_master(const View& view) const {
  return "master " + view.master_name + " " + event_address(master_address_);
}

void SentinelEvents::watch_master(const View& view, int64_t now_ms) {
  if (view.leader == master_) {
    lost_at_ms_.reset();
    if (std::exchange(subjectively_down_, false)) events_.push_back({"-sdown", describe_master(view)});
    if (std::exchange(objectively_down_, false)) events_.push_back({"-odown", describe_master(view)});
    return;
  }
  if (!lost_at_ms_) lost_at_ms_ = now_ms;
  const auto master = view.members.find(master_);
  const bool reachable = master != view.members.end() && master->second.reachable;
  const bool down = !reachable || (view.leader.empty() && now_ms - *lost_at_ms_ >= view.patience_ms);
  if (down && !std::exchange(subjectively_down_, true)) events_.push_back({"+sdown", describe_master(view)});
  // A higher term shows that a majority has granted a pre-vote, and so has lost the leader too.
  if (subjectively_down_ && view.term > master_term_ && !std::exchange(objectively_down_, true))
    events_.push_back({"+odown", describe_master(view) + " " + describe_agreement(view)});
}

// As in Redis, the old master stops being down without an event, and the replicas are announced again.
void SentinelEvents::switch_master(const View& view) {
  const Member& successor = view.members.at(view.leader);
  if (successor.self) {
    events_.push_back({"+elected-leader", describe_master(view)});
    events_.push_back({"+failover-end", describe_master(view)});
  }
  const std::string from = event_address(master_address_);
  const std::string to = event_address(successor.address);
  if (from != to) events_.push_back({"+switch-master", view.master_name + " " + from + " " + to});
  master_ = view.leader;
  master_address_ = successor.address;
  lost_at_ms_.reset();
  subjectively_down_ = objectively_down_ = false;
  std::erase_if(instances_, [](const auto& instance) { return instance.first.starts_with("slave "); });
}

void SentinelEvents::watch_others(const View& view) {
  Instances seen;
  for (const auto& [name, member] : view.members) {
    const ClientAddress& address = member.address;
    if (member.replica && name != master_) {
      watch_instance(view, "slave " + cluster::host_and_port(address.host, address.port) + " " + event_address(address),
                     !member.reachable, seen);
    }
    if (member.self) continue;
    const uint16_t port = address.sentinel_port != 0 ? address.sentinel_port : address.port;
    watch_instance(view, "sentinel " + member.id + " " + event_address(address.host, port), !member.reachable, seen);
  }
  instances_ = std::move(seen);
}

void SentinelEvents::watch_instance(const View& view, const std::string& instance, bool down, Instances& seen) {
  const auto publish = [&](std::string channel) {
    events_.push_back({std::move(channel), instance + " @ " + view.master_name + " " + event_address(master_address_)});
  };
  const auto known = instances_.find(instance);
  if (known == instances_.end()) publish("+" + instance.substr(0, instance.find(' ')));
  const bool was_down = known != instances_.end() && known->second;
  if (down != was_down) publish(down ? "+sdown" : "-sdown");
  seen.emplace(instance, down);
}

}  // namespace capstan
