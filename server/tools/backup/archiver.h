// Copies a cluster's changes to archive segments. Its only state is the last segment.
#pragma once

#include <future>

#include "server/tools/backup/catalog.h"
#include "server/tools/backup/feed_client.h"

namespace capstan::backup {

class Archiver {
 public:
  // `back_up` takes a full backup into the same location. It runs on another thread whenever a chain has none.
  Archiver(FeedClient& source, ObjectStore& store, const ReadOptions& options, std::function<Backup()> back_up,
           Log log);
  ~Archiver();

  // Returns after SIGINT or SIGTERM.
  void run(int64_t interval_ms);
  // Call it when the source fails, so that its last changes do not stay in memory.
  void store_received();

 private:
  void resume();
  void start_chain();
  // Returns whether all shards are caught up.
  bool poll();
  void write_segment();
  void tend_backup();

  FeedClient& source_;
  ObjectStore& store_;
  Subscription subscription_;
  const std::function<Backup()> back_up_;
  const Log log_;
  std::vector<Frame> positions_;  // an empty frame at the end of each shard's feed
  BlockEncoder encoder_;
  bool unstored_ = false;
  Segment segment_;
  int64_t backup_started_ms_ = 0;  // of the newest complete backup
  std::future<Backup> backup_;
};

}  // namespace capstan::backup
