#include "server/replication/transfer/site_turns.h"

#include <set>
#include <utility>

namespace capstan {

constexpr consensus::Time kTurnSilence = 2000 * consensus::kMillisecond;

void SiteTurns::set_replicas(const PreferenceList& nodes) {
  self_ = nodes.name(nodes.self());
  own_site_ = nodes.data_centre(nodes.self());
  std::erase_if(others_, [&nodes](const auto& other) {
    const std::optional<NodeIndex> node = nodes.find(other.first);
    return !node || !nodes.is_home(*node);
  });
  for (NodeIndex node = 0; node < nodes.homes(); ++node) {
    if (node != nodes.self()) others_[nodes.name(node)].site = nodes.data_centre(node);
  }
}

bool SiteTurns::is_nearby(std::string_view node) const {
  const auto other = others_.find(node);
  return other != others_.end() && other->second.site == own_site_;
}

uint64_t SiteTurns::key_bytes_of(std::string_view node) const {
  const auto other = others_.find(node);
  return other != others_.end() ? other->second.report.key_bytes : 0;
}

void SiteTurns::ask(Time now, absl::FunctionRef<bool(const std::string&, uint64_t)> send) {
  constexpr Time kInterval = 50 * consensus::kMillisecond;
  const bool begins = !std::exchange(is_asking_, true);
  if (!begins && now < ask_at_) return;
  ask_at_ = now + kInterval;
  if (begins) ++round_;
  for (auto& [node, other] : others_) {
    if (begins) other.valid_until = now + kTurnSilence;
    if (!send(node, round_)) other = Other{other.site};
  }
}

void SiteTurns::note(std::string_view node, uint64_t replied_round, const Report& report, Time now) {
  const auto found = others_.find(node);
  if (found == others_.end()) return;
  Other& other = found->second;
  other.report = report;
  other.valid_until = now + kTurnSilence;
  if (replied_round == round_) other.replied_round = round_;
}

SiteTurns::Survey SiteTurns::survey(consensus::Index commit, Time now) const {
  Survey found;
  std::set<std::string_view> other_sites;
  for (const auto& [node, other] : others_) {
    if (now >= other.valid_until) continue;
    found.is_complete &= other.replied_round == round_;
    const State state = other.report.state;
    if (other.replied_round != round_ || state == State::kNoCopy) continue;
    const bool is_current = other.report.commit >= commit;
    if (other.site != own_site_) {
      if (state == State::kServes && is_current) other_sites.insert(other.site);
      continue;
    }
    if (state == State::kTransfers || (state == State::kWaits && node < self_)) found.first = node;
    if (state == State::kServes && other.report.commit > commit) found.ahead = node;
    found.has_copy |= state != State::kTransfers && is_current;
  }
  found.other_sites_with_copy = other_sites.size();
  return found;
}

}  // namespace capstan
