#include "tools/commands/backup/frozen_copy.h"

#include <filesystem>

#include "tools/backup/restore.h"
#include "tools/backup/take_backup.h"
#include "tools/commands/backup/user_restore.h"
#include "tools/commands/common/feed_endpoint.h"

namespace capstan::tools {

FrozenCopy::FrozenCopy(const ConnectionOptions& source, const std::string& directory, const backup::ReadOptions& read,
                       const backup::Progress& progress) {
  FeedEndpoint cluster(source, {});
  FeedEndpoint copy(scratch_.emplace(cluster.connection, directory).server().options(), {});
  const backup::Location location{.path = directory + "/backup"};
  const auto store = open_store(location, true);
  take_backup(cluster.client, json_transport(cluster), *store, read, progress);
  const backup::RestoreRequest request{.may_read_once = true};
  backup::PreparedRestore prepared = prepare_restore(backup::Catalog(*store), request, copy.client, progress);
  if (!backup::restore(*store, request, prepared, copy.client, progress))
    throw std::runtime_error("the snapshot lies inside a FLUSHALL, a FLUSHDB or a load; run the export again");
  std::filesystem::remove_all(location.path);
}

}  // namespace capstan::tools
