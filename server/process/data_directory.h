// The node's data directory: creates and locks it, and notices at the start when a part of it is missing.
//
// `manifest/` has an empty marker file for each file that the directory must contain. A marker is created after its
// file is durable, and removed before the file is. Markers need no data blocks, so this works on a full disk.
// A further marker per shard has the journal position of a completed flush in its name, which exposes an older
// data.mdb.
#pragma once

#include <map>
#include <memory>
#include <mutex>
#include <set>
#include <string>
#include <thread>
#include <vector>

#include "base/ids.h"
#include "base/result.h"
#include "lmdb-store/io/file.h"
#include "lmdb-store/journal/journal_format.h"

namespace capstan {

// Creates the directory and its missing parents. They survive a power loss when it returns.
Result<> create_durable_directory(const std::string& path);

// What a directory's markers say. It is empty if there are none.
struct Manifest {
  static Result<Manifest> read(const std::string& directory);

  std::vector<std::string> missing;   // required files that are absent or empty
  std::vector<std::string> recycled;  // segments that a release without manifests has removed
  std::map<ShardId, lmdb_store::Position> flushed;
};

// Any thread. File names are relative to the directory.
class DataDirectory {
 public:
  struct Options {
    bool clustered = false;
    bool accept_missing_journal = false;
  };
  // Also sets outdated data aside (rejoin.h). Fails if a file is missing.
  static Result<std::unique_ptr<DataDirectory>> open(const std::string& path, const Options& options);

  // Call one of these next. The first is for the shards with which the directory was created, and fails if it has
  // others. The second is for those after a split or merge, and deletes any others.
  Result<> expect_initial_shards(ShardId count);
  Result<> keep_shards(const std::vector<ShardId>& ids);
  // The shard has just created its files.
  void add_shard(ShardId id);
  // Call it once the shard is closed. A thread deletes the files.
  void delete_shard(ShardId id);

  // The file system for the journals. It keeps the markers of their segments.
  lmdb_store::FileSystem& journal_files() { return *journal_files_; }
  // Whether accept_missing_journal was needed.
  bool lost_journal() const { return lost_journal_; }
  // For directories that have no manifest yet. Call it if a store contains journal entries.
  Result<> require_journal();
  // Adds the stores and the cluster's files that exist by now to the manifest.
  void record_stores() const;

  // Fails if the shard's data.mdb, which has this flushed position, is older than one that was recorded.
  Result<> check_flushed(ShardId shard, lmdb_store::Position position);
  // On the shard's worker, once data.mdb has this position durably.
  void record_flushed(ShardId shard, lmdb_store::Position position);

  // A failure only leaves the file unchecked.
  void record(const std::string& name) const;
  // Call it before the file is removed.
  Result<> forget(const std::string& name) const;

 private:
  DataDirectory(std::string path, const Options& options, lmdb_store::DirectoryLock lock);
  std::string marker_path(std::string name) const;
  std::string flush_marker_path(ShardId shard, lmdb_store::Position position) const;
  lmdb_store::Position& flushed(ShardId shard);
  Result<> check_manifest();
  Result<> report_missing(const std::string& name);

  const std::string path_;
  const Options options_;
  const lmdb_store::DirectoryLock lock_;
  const std::unique_ptr<lmdb_store::FileSystem> journal_files_;
  bool lost_journal_ = false;
  mutable std::mutex mutex_;  // guards the following
  std::set<ShardId> shards_;
  std::vector<std::jthread> deletions_;
  std::map<ShardId, lmdb_store::Position> flushed_;  // in the markers; 0: there is no marker
};

}  // namespace capstan
