#include "tools/commands/backup/frozen_copy.h"

#include <sys/stat.h>

#include <filesystem>
#include <system_error>

#include "tools/backup/restore.h"
#include "tools/backup/take_backup.h"
#include "tools/commands/backup/user_restore.h"
#include "tools/commands/common/feed_endpoint.h"

namespace capstan::tools {
namespace {

// The machine may also run a node, so the caches are small. The data are worthless after a crash.
std::vector<std::string> frozen_server_flags() {
  const std::pair<const char*, const char*> directives[] = {
      {"--cache-memory", "32mb"},        {"--dirty-memory", "32mb"},       {"--journal-limit", "128mb"},
      {"--journal-segment-size", "8mb"}, {"--appendfsync", "no"},          {"--disk-reserve", "0"},
      {"--proto-max-bulk-len", "512mb"}, {"--enable-debug-command", "yes"}};
  std::vector<std::string> flags;
  for (const auto& [name, value] : directives) flags.insert(flags.end(), {name, value});
  return flags;
}

}  // namespace

FrozenCopy::Directory::Directory(std::string its_path) : path(std::move(its_path)) {
  std::filesystem::remove_all(path);  // a killed tool has left it
  if (mkdir(path.c_str(), 0700) != 0) throw std::system_error(errno, std::generic_category(), "cannot create " + path);
}

FrozenCopy::Directory::~Directory() {
  std::error_code ignored;
  std::filesystem::remove_all(path, ignored);
}

FrozenCopy::FrozenCopy(const ConnectionOptions& source, std::string directory, const backup::ReadOptions& read,
                       const backup::Progress& progress)
    : directory_(std::move(directory)) {
  FeedEndpoint cluster(source, {});
  const auto resolve_rules = cluster.connection.call_for_json({"CONFIG", "GET", "resolve"}).at(1).get<std::string>();
  server_.emplace(directory_.path, frozen_server_flags());
  FeedEndpoint copy(server_->options(), {});
  copy.connection.call({"DEBUG", "SET-ACTIVE-EXPIRE", "0"});
  copy.connection.call({"CONFIG", "SET", "resolve", resolve_rules});

  const backup::Location location{.path = directory_.path + "/backup"};
  const auto store = open_store(location, true);
  take_backup(cluster.client, json_transport(cluster), *store, read, progress);
  const backup::RestoreRequest request{.may_read_once = true};
  backup::PreparedRestore prepared = prepare_restore(backup::Catalog(*store), request, copy.client, progress);
  if (!backup::restore(*store, request, prepared, copy.client, progress))
    throw std::runtime_error("the snapshot lies inside a FLUSHALL, a FLUSHDB or a load; run the export again");
  std::filesystem::remove_all(location.path);
}

}  // namespace capstan::tools
