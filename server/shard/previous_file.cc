#include "server/shard/previous_file.h"

#include "lmdb-store/io/fault_guard.h"
#include "lmdb-store/keyspace/file_upgrade.h"
#include "server/process/log.h"
#include "server/shard/quorums/loss_marker.h"

namespace capstan {

// A file that came back after its journal was released would be taken for whole.
static Result<> remove_previous_file(Platform& platform, const std::string& directory) {
  const std::string path = directory + kPreviousDataFile;
  const Result<> removed = platform.size_of(path) ? platform.files().unlink(path) : Result<>();
  return removed ? platform.files().sync_directory(directory) : removed;
}

// The previous file is removed before a replica relies on the result of its transfer. So while that file exists, the
// current one can be given up, in whatever state it is. Each step can be repeated after a crash.
static Result<> restore_previous_file(Platform& platform, const std::string& directory) {
  // This comes first, so that a full disk has room for the marker.
  const std::string current = directory + lmdb_store::kDataFile;
  Result<> done = platform.size_of(current) ? platform.files().unlink(current) : Result<>();
  // The old state lacks the quorum writes that were forwarded meanwhile.
  if (done) done = LossMarker(platform.files(), directory).set();
  if (done) done = platform.restore_store(directory);
  return done ? remove_previous_file(platform, directory) : done;
}

Result<> PreviousFile::open(ShardState& shard, const std::string& directory, Platform& platform,
                            const lmdb_store::Keyspace::Options& options) {
  if (platform.size_of(directory + kPreviousDataFile)) {
    log_warning("shard " + std::to_string(shard.id) + ": returning to the state from before an unfinished transfer");
    if (Result<> restored = restore_previous_file(platform, directory); !restored) return restored;
  }
  auto store = platform.open_store(directory);
  if (!store) return store.error();
  if (Result<> upgraded = lmdb_store::upgrade_file(**store); !upgraded) return upgraded;
  auto keyspace = lmdb_store::Keyspace::open(**store, options);
  if (!keyspace) return keyspace.error();
  shard.store = std::move(*store);
  shard.keyspace = std::move(*keyspace);
  return {};
}

Result<> PreviousFile::keep(uint64_t source_bytes) {
  const uint64_t missing_bytes = maintenance_.missing_room_for_rewrite(source_bytes);
  Result<bool> is_apart = false;
  if (shard_.kept_position || missing_bytes == 0) {
    shard_.kept_position = shard_.releasable_position();
    is_apart = platform_.keep_store(directory_);
  }
  maintenance_.set_needs_new_file(is_apart && !*is_apart && missing_bytes == 0);
  if (is_apart && *is_apart) return {};
  if (is_apart && missing_bytes == 0) return Error{ErrorCode::kNotFound, "copying it"};
  drop();
  if (!is_apart) return is_apart.error();
  return Error{ErrorCode::kFull, "that needs " + std::to_string((missing_bytes >> 20) + 1) + " MiB more disk space"};
}

void PreviousFile::drop() {
  if (!std::exchange(shard_.kept_position, std::nullopt)) return;
  maintenance_.set_needs_new_file(false);
  auto file = platform_.files().open(directory_ + kPreviousDataFile, lmdb_store::FileSystem::Open::kExisting);
  if (const Result<> removed = remove_previous_file(platform_, directory_); !removed)
    lmdb_store::stop_for_storage_failure(removed.error().message);
  shard_.release_journal();
  if (file) close_in_background_(std::move(*file));
}

}  // namespace capstan
