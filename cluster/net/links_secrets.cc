// The part of Links that changes the cluster's secret while the links stay up.
#include <algorithm>

#include "cluster/net/links.h"

namespace capstan::cluster {

Result<> Links::set_secrets(const Nodes& configured) {
  std::vector<std::string> wanted;
  for (const std::string& secret : valid_secrets(configured)) {
    std::erase(wanted, secret);
    wanted.push_back(secret);
  }
  std::vector<std::string> retiring = valid_secrets(nodes_);
  const std::vector<std::string> present(retiring.begin() + static_cast<ptrdiff_t>(retiring_secrets_), retiring.end());
  if (wanted == present) return {};
  std::erase_if(retiring, [&wanted](const std::string& secret) { return std::ranges::count(wanted, secret) > 0; });
  if (retiring.size() + wanted.size() > kMaxProofs)
    return Error{ErrorCode::kFull, "too many earlier secrets are still in use; finish that rotation, or restart"};
  retiring_secrets_ = retiring.size();
  retiring.insert(retiring.end(), wanted.begin(), wanted.end() - 1);
  nodes_.older_secrets = std::move(retiring);
  nodes_.secret = configured.secret;
  announce_secrets();
  review_secrets_ = true;
  notify(callbacks_.report, std::string("loaded a new cluster secret"));
  return {};
}

bool Links::shares_secret(const Link& link, size_t skipped) const {
  const std::vector<std::string> secrets = valid_secrets(nodes_);
  return std::ranges::any_of(std::span(secrets).subspan(skipped),
                             [&link](const std::string& secret) { return link.peer_knows(secret); });
}

// The unconnected nodes count only without a majority, so that a lost machine cannot keep the old secret valid.
std::vector<std::string> Links::awaited_for_secret() const {
  if (retiring_secrets_ == 0) return {};
  std::vector<std::string> lacking;
  std::vector<std::string> unconnected;
  for (const Peer& peer : peers_) {
    if (peer.removed) continue;
    if (peer.link == nullptr) {
      unconnected.push_back(peer.name);
    } else if (!shares_secret(*peer.link, retiring_secrets_)) {
      lacking.push_back(peer.name);
    }
  }
  if (2 * (lacking.size() + unconnected.size()) >= by_name_.size() + 1)
    lacking.insert(lacking.end(), unconnected.begin(), unconnected.end());
  return lacking;
}

void Links::announce_secrets() {
  for (Peer& peer : peers_) {
    if (peer.link != nullptr) peer.link->announce_secrets();
  }
}

void Links::retire_secrets_if_unused() {
  if (retiring_secrets_ == 0 || !awaited_for_secret().empty()) return;
  std::vector<std::string>& older = nodes_.older_secrets;
  older.erase(older.begin(), older.begin() + static_cast<ptrdiff_t>(std::exchange(retiring_secrets_, 0)));
  announce_secrets();
  for (const auto& guest : strangers_) {
    if (!guest->dead() && guest->proven()) on_secrets(*guest);
  }
  notify(callbacks_.report, std::string("the old cluster secret is no longer accepted"));
}

// A link must not outlast the last common secret, or the next reconnection would fail by surprise.
void Links::on_secrets(Link& link) {
  review_secrets_ = true;
  if (!shares_secret(link, 0)) link.close(Error{ErrorCode::kInvalid, "it no longer knows the cluster's secret"});
}

}  // namespace capstan::cluster
