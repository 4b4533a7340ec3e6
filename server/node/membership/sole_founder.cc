#include "server/node/membership/sole_founder.h"

#include "server/node/membership/map_startup.h"
#include "server/process/platform.h"

namespace capstan {
namespace {

std::string new_cluster_file(const Settings& settings) { return settings.directory + "/new-cluster"; }

bool has_path(const std::string& path) { return current_platform().size_of(path).has_value(); }

}  // namespace

Result<> check_sole_founder(const Settings& settings) {
  if (!settings.cluster || settings.cluster->all.size() > 1 || !settings.cluster->seeds.empty()) return {};
  if (has_path(shards_directory(settings) + "/0") || has_path(new_cluster_file(settings))) return {};
  const Result<std::optional<cluster::Identity>> identity = load_identity(settings);
  if (!identity) return identity.error();
  if (*identity && !(*identity)->document.empty()) return {};
  return Error{ErrorCode::kInvalid,
               settings.cluster->me +
                   " has no data and lists no other node, so it would create a new cluster. If its cluster exists, add "
                   "`cluster join HOST:PORT` with any member's address. To create a cluster, run: touch " +
                   new_cluster_file(settings)};
}

Result<> remove_new_cluster_file(const Settings& settings) {
  if (!has_path(new_cluster_file(settings))) return {};
  const Result<> removed = current_platform().files().unlink(new_cluster_file(settings));
  return removed ? current_platform().files().sync_directory(settings.directory) : removed;
}

}  // namespace capstan
