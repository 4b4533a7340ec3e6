// The backups and the archive segments in a location, and their retention.
#pragma once

#include <string>
#include <vector>

#include "server/tools/backup/block_file.h"

namespace capstan::backup {

// Unix milliseconds as RFC 3339, in UTC.
std::string time_text(int64_t time_ms);
// Takes RFC 3339 or Unix seconds. Throws on anything else.
int64_t parse_time(const std::string& text);

// Written last, so a backup with a manifest is complete. Times are the servers'.
struct Manifest {
  uint32_t shards = 0;
  int64_t started_ms = 0;
  int64_t finished_ms = 0;
  uint64_t keys = 0;
  uint64_t data_checksum = 0;

  void encode(Encoder& out) const;
  static Manifest decode(Decoder& in);
};

struct Backup {
  std::string id;  // sorts by time
  Manifest manifest;
  uint64_t bytes = 0;
  std::string damage;  // found without reading the data

  static std::string new_id();
  StoredObject data() const { return {"backup-" + id + ".data", bytes}; }
  std::string manifest_name() const { return "backup-" + id + ".manifest"; }
};

// One file of the archive. It has at least one frame of every shard.
struct Segment {
  int64_t number = 0;
  int64_t chain_ms = 0;     // when its *chain* began: a series of segments without a gap
  int64_t complete_ms = 0;  // all shards are archived up to this time
  int64_t newest_ms = 0;    // and none beyond this one
  uint64_t bytes = 0;

  StoredObject object() const;
};

// A backup is kept if either rule keeps it. Without any rule, all are.
struct Retention {
  int count = 0;
  int days = 0;
};

class Catalog {
 public:
  explicit Catalog(ObjectStore& store);

  // Both oldest first.
  const std::vector<Backup>& backups() const { return backups_; }
  const std::vector<Segment>& segments() const { return segments_; }
  // The backup with this ID, or if it is empty the newest that finished before the time. Throws if there is none.
  const Backup& choose(const std::string& id, int64_t before_ms) const;
  // The segments that may continue the backup.
  std::vector<Segment> segments_after(const Backup& backup) const;
  // How far they reach, going by their names; 0 if not beyond the backup.
  int64_t recoverable_until(const Backup& backup) const;

  // Deletes expired backups, and the files that only they need. Never deletes the newest backup. Returns the IDs.
  std::vector<std::string> prune(const Retention& retention) &&;

 private:
  void add_backup(const std::string& id, const StoredObject& manifest);

  ObjectStore& store_;
  std::vector<StoredObject> objects_;
  std::vector<Backup> backups_;
  std::vector<Segment> segments_;
};

}  // namespace capstan::backup
