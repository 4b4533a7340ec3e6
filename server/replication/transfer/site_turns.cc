#include "server/replication/transfer/site_turns.h"

#include <algorithm>
#include <utility>

namespace capstan {

constexpr consensus::Time kTurnSilence = 2000 * consensus::kMillisecond;

void SiteTurns::set_site(std::string self, const std::vector<std::string>& others) {
  self_ = std::move(self);
  std::erase_if(others_, [&](const auto& other) { return std::ranges::count(others, other.first) == 0; });
  for (const std::string& node : others) others_.try_emplace(node);
}

void SiteTurns::ask(Time now, absl::FunctionRef<bool(const std::string&, uint64_t)> send) {
  constexpr Time kInterval = 50 * consensus::kMillisecond;
  const bool begins = !std::exchange(is_asking_, true);
  if (!begins && now < ask_at_) return;
  ask_at_ = now + kInterval;
  if (begins) ++round_;
  for (auto& [node, other] : others_) {
    if (begins) other.valid_until = now + kTurnSilence;
    if (!send(node, round_)) other = {};
  }
}

void SiteTurns::note(std::string_view node, uint64_t replied_round, State state, consensus::Index commit, Time now) {
  const auto other = others_.find(node);
  if (other == others_.end()) return;
  other->second = {state, commit, replied_round == round_ ? round_ : other->second.replied_round, now + kTurnSilence};
}

SiteTurns::Survey SiteTurns::survey(consensus::Index commit, Time now) const {
  Survey found;
  for (const auto& [node, other] : others_) {
    if (now >= other.valid_until) continue;
    found.is_complete &= other.replied_round == round_;
    if (other.replied_round != round_ || other.state == State::kNoCopy) continue;
    if (other.state == State::kTransfers || (other.state == State::kWaits && node < self_)) found.first = node;
    if (other.state == State::kServes && other.commit > commit) found.ahead = node;
    found.has_copy |= other.state != State::kTransfers && other.commit >= commit;
  }
  return found;
}

}  // namespace capstan
