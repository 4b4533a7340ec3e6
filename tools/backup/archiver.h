// Copies a cluster's changes to archive segments. Its only state is the last segment.
#pragma once

#include <future>
#include <map>

#include "tools/backup/catalog.h"
#include "tools/backup/feed_client.h"

namespace capstan::backup {

class Archiver {
 public:
  // `back_up` takes a full backup into the same location. It runs on another thread whenever a chain has none.
  Archiver(FeedClient& source, ObjectStore& store, const ReadOptions& options, std::function<Backup()> back_up,
           Log log);
  ~Archiver();

  // Returns after SIGINT or SIGTERM. After a TemporaryError it starts again from the last stored segment.
  void run(int64_t interval_ms);
  // Call it when the source fails, so that its last changes do not stay in memory.
  void store_received();

 private:
  // Returns when the location has been adopted anew.
  void archive(int64_t interval_ms);
  void resume();
  // Returns false if the archive cannot go on from the last segment.
  bool load_positions();
  void start_chain();
  void note_backups(const Catalog& catalog);
  // Throws if the source or the keys no longer fit the location. Returns whether the generation is still the same.
  bool watch_location();
  // Returns whether all shards are caught up.
  bool poll();
  void follow_handovers(const Frame& frame, const Clock& known);
  std::vector<ShardId> shards() const;
  void write_segment();
  void collect_backup();
  void tend_backup();

  FeedClient& source_;
  ObjectStore& store_;
  Subscription subscription_;
  const std::function<Backup()> back_up_;
  const Log log_;
  // An empty frame where the archive ends, for each feed that goes on. The segments need no slot table: a recovery
  // starts with that of its backup, and orders the shards' frames by their handovers.
  std::map<ShardId, Frame> positions_;
  bool resharded_ = false;
  BlockEncoder encoder_;
  bool unstored_ = false;
  Segment segment_;
  std::vector<std::string> watched_files_;  // the manifests and adoptions at the last check
  int64_t backup_started_ms_ = 0;           // of the generation's newest complete backup
  std::future<Backup> backup_;
  int64_t backup_due_ms_ = 0;
  int64_t backup_pause_ms_ = 0;  // grows while backups fail
};

}  // namespace capstan::backup
