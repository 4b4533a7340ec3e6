#include "server/process/rejoin.h"

#include <unistd.h>

#include <cstdlib>
#include <mutex>
#include <utility>

#include "base/clock.h"
#include "lmdb-store/io/file.h"
#include "server/process/log.h"
#include "server/process/restart.h"
#include "server/process/small_files.h"

namespace capstan {
namespace {

// The mark is the directory that will receive the data, so a start can finish an interrupted move.
constexpr const char* kPendingDirectory = "/outdated.pending";

struct RejoinPlan {
  std::string directory;
  std::once_flag marked;
};

RejoinPlan& rejoin_plan() {
  static RejoinPlan plan;
  return plan;
}

[[noreturn]] void abandon_rejoin(const Error& error) {
  log_warning(error.message + ". Start this node with an empty directory");
  std::_Exit(EXIT_FAILURE);
}

// The configuration file may name none of today's nodes.
Result<> keep_cluster_map(const std::string& from, const std::string& to) {
  const Result<std::optional<std::string>> map = read_file(from, "map");
  if (!map) return map.error();
  const Result<> made = lmdb_store::posix_file_system().make_directory(to);
  return made ? replace_file(to, "map", map->value()) : made;
}

}  // namespace

void enable_rejoin(std::string directory) { rejoin_plan().directory = std::move(directory); }

void mark_data_outdated(std::string_view reason) {
  RejoinPlan& plan = rejoin_plan();
  CHECK(!plan.directory.empty(), reason);
  std::call_once(plan.marked, [&] {
    log_warning("the data directory is outdated: " + std::string(reason) + ". This node rejoins as a new member");
    Result<> done = lmdb_store::posix_file_system().make_directory(plan.directory + kPendingDirectory);
    if (done) done = lmdb_store::posix_file_system().sync_directory(plan.directory);
    if (!done) abandon_rejoin(done.error());
  });
}

void rejoin_as_new_member(std::string_view reason) {
  mark_data_outdated(reason);
  abandon_rejoin(restart_process());
}

Result<> set_outdated_data_aside(const std::string& directory) {
  lmdb_store::FileSystem& files = lmdb_store::posix_file_system();
  const std::string pending = directory + kPendingDirectory;
  const auto exists = [](const std::string& path) { return ::access(path.c_str(), F_OK) == 0; };
  if (!exists(pending)) return {};
  Result<> done;
  for (const char* const part : {"/shards", "/journal", "/manifest"}) {
    if (done && exists(directory + part) && !exists(pending + part))
      done = files.rename(directory + part, pending + part);
  }
  if (done && exists(pending + "/shards/map")) done = keep_cluster_map(pending + "/shards", directory + "/shards");
  const std::string kept = directory + "/outdated-" + std::to_string(wall_ms());
  if (done) done = files.sync_directory(pending);
  if (done) done = files.sync_directory(directory);
  if (done) done = files.rename(pending, kept);
  if (done) done = files.sync_directory(directory);
  if (!done) return Error{done.error().code, done.error().message + ". Start this node with an empty directory"};
  log_warning("the outdated data is kept in " + kept + "; delete it once this node has caught up");
  return {};
}

}  // namespace capstan
