#include "server/process/data_directory.h"

#include <algorithm>
#include <utility>

#include "base/number_text.h"
#include "lmdb-store/journal/segment.h"
#include "server/process/log.h"
#include "server/process/platform.h"
#include "server/process/rejoin.h"

namespace capstan {
namespace {

using lmdb_store::FileSystem;

constexpr std::string_view kMarkerSuffix = ".required";
constexpr std::string_view kFlushMarkerPrefix = "flushed-";
constexpr char kMarkerSlash = '+';

bool path_exists(const std::string& path) { return current_platform().size_of(path).has_value(); }

// LMDB would take an empty file for a new store.
bool has_content(const std::string& path) { return current_platform().size_of(path) > 0u; }

// A shard starts from the data file that it kept for a state transfer, if there is one (previous_file.h).
bool is_present(const std::string& path) {
  constexpr std::string_view kDataFileName = "/data.mdb";
  if (has_content(path)) return true;
  return path.ends_with(kDataFileName) &&
         has_content(path.substr(0, path.size() - kDataFileName.size()) + kPreviousDataFile);
}

std::string remedy(bool clustered, bool can_give_up_journal) {
  if (clustered) return "start with an empty directory to rejoin the cluster as a new member";
  std::string restore = "restore the whole directory from a backup";
  if (!can_give_up_journal) return restore;
  return restore +
         ". To give up the writes that the data files lack instead, move journal/ away and start once with "
         "--journal-damage truncate";
}

std::string parent_path(const std::string& path) {
  const size_t slash = path.rfind('/', path.find_last_not_of('/'));
  return slash == path.npos ? "." : path.substr(0, slash + 1);
}

// A release without manifests recycles segments and leaves their markers. Every start skips a segment number, so such
// a start shows as a segment beyond all that have a marker.
bool journal_is_newer_than(const std::vector<std::string>& markers, const std::string& directory) {
  uint32_t last_marked = 0;
  for (std::string_view name : markers) {
    name = name.substr(name.rfind(kMarkerSlash) + 1);
    const std::optional<uint32_t> number = lmdb_store::segment_number(name.substr(0, name.rfind(kMarkerSuffix)));
    last_marked = std::max(last_marked, number.value_or(0));
  }
  const Result<std::vector<std::string>> names = current_platform().files().list(directory + "/journal/0");
  return names && std::any_of(names->begin(), names->end(), [last_marked](const std::string& name) {
           return lmdb_store::segment_number(name).value_or(0) > last_marked + 1;
         });
}

// A segment appears by a rename, and disappears by a rename or an unlink.
class SegmentTracker final : public FileSystem {
 public:
  SegmentTracker(const DataDirectory& directory, size_t prefix_bytes)
      : directory_(directory), prefix_bytes_(prefix_bytes) {}

  Result<> rename(const std::string& from, const std::string& to) override {
    Result<> done = forget(from);
    if (done) done = files_.rename(from, to);
    if (!done || !is_segment(to)) return done;
    done = files_.sync_directory(parent_path(to));
    if (done) directory_.record(to.substr(prefix_bytes_));
    return done;
  }
  Result<> unlink(const std::string& path) override {
    const Result<> forgotten = forget(path);
    return forgotten ? files_.unlink(path) : forgotten;
  }
  Result<std::unique_ptr<lmdb_store::File>> open(const std::string& path, Open mode) override {
    return files_.open(path, mode);
  }
  Result<> make_directory(const std::string& path) override { return files_.make_directory(path); }
  Result<> remove_directory(const std::string& path) override { return files_.remove_directory(path); }
  Result<> sync_directory(const std::string& path) override { return files_.sync_directory(path); }
  Result<std::vector<std::string>> list(const std::string& path) override { return files_.list(path); }
  std::optional<lmdb_store::VolumeSize> volume_size(const std::string& path) override {
    return files_.volume_size(path);
  }

 private:
  static bool is_segment(const std::string& path) { return path.ends_with(".wal"); }
  Result<> forget(const std::string& path) const {
    return is_segment(path) ? directory_.forget(path.substr(prefix_bytes_)) : Result<>();
  }

  FileSystem& files_ = current_platform().files();
  const DataDirectory& directory_;
  const size_t prefix_bytes_;
};

}  // namespace

Result<> create_durable_directory(const std::string& path) {
  const std::string parent = parent_path(path);
  if (path_exists(path) || parent == path) return {};
  Result<> done = create_durable_directory(parent);
  if (done) done = current_platform().files().make_directory(path);
  return done ? current_platform().files().sync_directory(parent) : done;
}

Result<Manifest> Manifest::read(const std::string& directory) {
  Manifest manifest;
  Result<std::vector<std::string>> markers = current_platform().files().list(directory + "/manifest");
  if (!markers && markers.error().code == ErrorCode::kNotFound) return manifest;
  if (!markers) return markers.error();
  const bool rolled_back = journal_is_newer_than(*markers, directory);
  for (std::string& name : *markers) {
    if (name.starts_with(kFlushMarkerPrefix)) {
      const std::string_view numbers = std::string_view(name).substr(kFlushMarkerPrefix.size());
      const std::optional<int64_t> shard = parse_integer(numbers.substr(0, numbers.find('-')));
      const std::optional<int64_t> position = parse_integer(numbers.substr(numbers.find('-') + 1));
      if (!shard || !position) continue;
      lmdb_store::Position& newest = manifest.flushed[static_cast<ShardId>(*shard)];
      newest = std::max(newest, static_cast<uint64_t>(*position));
    }
    if (!name.ends_with(kMarkerSuffix)) continue;
    name.resize(name.size() - kMarkerSuffix.size());
    std::replace(name.begin(), name.end(), kMarkerSlash, '/');
    if (is_present(directory + "/" + name)) continue;
    (rolled_back && name.starts_with("journal/") ? manifest.recycled : manifest.missing).push_back(name);
  }
  return manifest;
}

DataDirectory::DataDirectory(std::string path, const Options& options, lmdb_store::DirectoryLock lock)
    : path_(std::move(path)),
      options_(options),
      lock_(std::move(lock)),
      journal_files_(std::make_unique<SegmentTracker>(*this, path_.size() + 1)) {}

Result<std::unique_ptr<DataDirectory>> DataDirectory::open(const std::string& path, const Options& options) {
  if (Result<> made = create_durable_directory(path); !made) return made.error();
  Result<lmdb_store::DirectoryLock> lock = current_platform().lock(path);
  if (!lock) return lock.error();
  std::unique_ptr<DataDirectory> directory(new DataDirectory(path, options, std::move(*lock)));
  Result<> done = set_outdated_data_aside(path);
  if (done) done = directory->check_manifest();
  if (done) done = create_durable_directory(path + "/shards");
  if (!done) return done.error();
  done = create_durable_directory(path + "/manifest");
  if (!done && done.error().code != ErrorCode::kFull) return done.error();
  return directory;
}

std::string DataDirectory::marker_path(std::string name) const {
  std::replace(name.begin(), name.end(), '/', kMarkerSlash);
  return path_ + "/manifest/" + name + std::string(kMarkerSuffix);
}

std::string DataDirectory::flush_marker_path(ShardId shard, lmdb_store::Position position) const {
  return path_ + "/manifest/" + std::string(kFlushMarkerPrefix) + std::to_string(shard) + '-' +
         std::to_string(position);
}

// Only the shard's worker uses the entry, and entries never move.
lmdb_store::Position& DataDirectory::flushed(ShardId shard) {
  const std::lock_guard lock(mutex_);
  return flushed_[shard];
}

Result<> DataDirectory::check_flushed(ShardId shard, lmdb_store::Position position) {
  if (position >= flushed(shard)) return {};
  const std::string problem = "the data directory is inconsistent: " + path_ + "/shards/" + std::to_string(shard) +
                              "/data.mdb is older than the rest. ";
  if (options_.accept_missing_journal) {
    log_warning(problem + "Later writes may be lost");
    lost_journal_ = true;
    return {};
  }
  return Error{ErrorCode::kCorrupt, problem + "Put the current file back, or " + remedy(options_.clustered, true)};
}

// Not synced: a marker that lags behind only notices less.
void DataDirectory::record_flushed(ShardId shard, lmdb_store::Position position) {
  if (position == flushed(shard)) return;
  const std::string path = flush_marker_path(shard, position);
  const bool recorded = flushed(shard) == 0
                            ? current_platform().files().open(path, FileSystem::Open::kCreate).ok()
                            : current_platform().files().rename(flush_marker_path(shard, flushed(shard)), path).ok();
  if (recorded) flushed(shard) = position;
}

void DataDirectory::record(const std::string& name) const {
  static_cast<void>(current_platform().files().open(marker_path(name), FileSystem::Open::kCreate));
}

Result<> DataDirectory::forget(const std::string& name) const {
  if (!path_exists(marker_path(name))) return {};
  const Result<> removed = current_platform().files().unlink(marker_path(name));
  return removed ? current_platform().files().sync_directory(path_ + "/manifest") : removed;
}

void DataDirectory::record_stores() const {
  const auto record_if_present = [this](const std::string& name) {
    if (!path_exists(marker_path(name)) && has_content(path_ + "/" + name)) record(name);
  };
  for (const char* const name : {"shards/identity", "shards/history", "shards/map", "shards/layout", "shards/protocol"})
    record_if_present(name);
  const std::lock_guard lock(mutex_);
  for (const ShardId id : shards_) {
    for (const char* const store : {"/data.mdb", "/hints/data.mdb"})
      record_if_present("shards/" + std::to_string(id) + store);
  }
}

Result<> DataDirectory::check_manifest() {
  const Result<Manifest> manifest = Manifest::read(path_);
  if (!manifest) return manifest.error();
  for (const std::string& name : manifest->recycled) {
    if (Result<> forgotten = forget(name); !forgotten) return forgotten;
  }
  for (const std::string& name : manifest->missing) {
    if (Result<> accepted = report_missing(name); !accepted) return accepted;
  }
  flushed_ = manifest->flushed;
  return {};
}

// A first start creates the shards from the last to shard 0, and then the journal.
Result<> DataDirectory::expect_initial_shards(ShardId count) {
  for (ShardId id = 0; id < count; ++id) shards_.insert(id);
  const Result<std::vector<std::string>> names = current_platform().files().list(path_ + "/shards");
  if (!names) return names.error();
  int64_t found = 0;
  for (const std::string& name : *names) {
    if (const int64_t id = parse_integer(name).value_or(-1); id < UINT32_MAX) found = std::max(found, id + 1);
  }
  if (found > count || (found < count && path_exists(path_ + "/shards/0"))) {
    return Error{ErrorCode::kInvalid, path_ + " holds " + std::to_string(found) + " shards, but `shards` is " +
                                          std::to_string(count) + ": start with `shards " + std::to_string(found) +
                                          '`'};
  }
  if (!path_exists(path_ + "/journal/0")) return {};
  for (ShardId id = 0; id < count; ++id) {
    const std::string name = "shards/" + std::to_string(id) + "/data.mdb";
    if (!is_present(path_ + "/" + name)) return report_missing(name);
  }
  return {};
}

// A crash may have interrupted a deletion. A shard that has no files yet gets them when it opens.
Result<> DataDirectory::keep_shards(const std::vector<ShardId>& ids) {
  shards_.insert(ids.begin(), ids.end());
  const Result<std::vector<std::string>> names = current_platform().files().list(path_ + "/shards");
  if (!names) return names.error();
  for (const std::string& name : *names) {
    const int64_t id = parse_integer(name).value_or(-1);
    if (id >= 0 && id < UINT32_MAX && !shards_.contains(static_cast<ShardId>(id)))
      delete_shard(static_cast<ShardId>(id));
  }
  return {};
}

void DataDirectory::add_shard(ShardId id) {
  {
    const std::lock_guard lock(mutex_);
    shards_.insert(id);
  }
  record_stores();
}

// After a failure the files stay until the next start.
void DataDirectory::delete_shard(ShardId id) {
  const std::string name = "shards/" + std::to_string(id);
  const lmdb_store::Position position = std::exchange(flushed(id), 0);
  const std::lock_guard lock(mutex_);
  shards_.erase(id);
  const auto remove_files = [this, name, marker = flush_marker_path(id, position)] {
    static_cast<void>(current_platform().files().unlink(marker));
    if (forget(name + "/data.mdb") && forget(name + "/hints/data.mdb"))
      current_platform().remove_tree(path_ + "/" + name);
    if (path_exists(path_ + "/" + name)) log_warning("cannot delete " + path_ + "/" + name);
  };
  if (!current_platform().has_threads()) return remove_files();
  deletions_.emplace_back(remove_files);
}

Result<> DataDirectory::require_journal() {
  return path_exists(path_ + "/journal/0") ? Result<>() : report_missing("journal/0");
}

Result<> DataDirectory::report_missing(const std::string& name) {
  const std::string problem = "the data directory is incomplete: " + path_ + "/" + name + " is missing or empty. ";
  const bool of_journal = name.starts_with("journal/");
  if (of_journal && options_.accept_missing_journal) {
    log_warning(problem + "Its writes are lost");
    lost_journal_ = true;
    return forget(name);
  }
  return Error{ErrorCode::kCorrupt, problem + "Put it back, or " + remedy(options_.clustered, of_journal)};
}

}  // namespace capstan
