#include "cluster/net/secret_rotation.h"

#include <algorithm>

#include "cluster/net/link.h"

namespace capstan::cluster {

Result<bool> SecretRotation::configure(const Nodes& configured) {
  std::vector<std::string> wanted;
  for (const std::string& secret : valid_secrets(configured)) {
    std::erase(wanted, secret);
    wanted.push_back(secret);
  }
  std::vector<std::string> older = valid_secrets(nodes_);
  if (std::ranges::equal(wanted, std::span(older).subspan(retiring_))) return false;
  std::erase_if(older, [&wanted](const std::string& secret) { return std::ranges::contains(wanted, secret); });
  if (older.size() + wanted.size() > kMaxProofs)
    return Error{ErrorCode::kFull, "too many earlier secrets are still in use; finish that rotation, or restart"};
  retiring_ = older.size();
  older.insert(older.end(), wanted.begin(), wanted.end() - 1);
  nodes_.older_secrets = std::move(older);
  nodes_.secret = configured.secret;
  return true;
}

void SecretRotation::retire() {
  std::vector<std::string>& older = nodes_.older_secrets;
  older.erase(older.begin(), older.begin() + static_cast<ptrdiff_t>(std::exchange(retiring_, 0)));
}

bool SecretRotation::knows_any_after(const Link& link, size_t skipped) const {
  const std::vector<std::string> secrets = valid_secrets(nodes_);
  return std::ranges::any_of(std::span(secrets).subspan(skipped),
                             [&link](const std::string& secret) { return link.peer_knows(secret); });
}

}  // namespace capstan::cluster
