// The backups and the archive segments in a location.
//
// A *generation* is the files of one cluster. The first is number 0, and each adoption of the location starts the next.
#pragma once

#include <chrono>
#include <optional>
#include <string>
#include <vector>

#include "formats/feed/status_reply.h"
#include "tools/backup/block_file.h"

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
  std::optional<SlotTable> changed_table = {};  // only of a resharded cluster

  SlotTable table() const { return changed_table ? *changed_table : SlotTable::even(shards); }
  void encode(Encoder& out) const;
  static Manifest decode(Decoder& in);
};

// Begins the names of all files but segments.
inline constexpr char kBackupPrefix[] = "backup-";
// Empty unless the name is "backup-<id><suffix>".
std::string backup_id_in(const std::string& name, std::string_view suffix);

struct Backup {
  std::string id;  // sorts by time
  Manifest manifest;
  uint64_t bytes = 0;
  int64_t generation = 0;
  std::string error;    // found without reading the data
  bool locked = false;  // the error is a missing key rather than damage
  bool has_users = false;
  uint64_t users_bytes = 0;

  static std::string new_id();
  StoredObject data() const { return {kBackupPrefix + id + ".data", bytes}; }
  StoredObject users() const { return {kBackupPrefix + id + ".users", users_bytes}; }
  std::string manifest_name() const { return kBackupPrefix + id + ".manifest"; }
};

// The file that starts a generation. It holds an empty frame of each shard of the new owner.
struct Adoption {
  std::string id;  // backups with later IDs belong to the generation
  int64_t generation = 0;
  uint64_t bytes = 0;

  StoredObject object() const { return {kBackupPrefix + id + ".adopted-" + std::to_string(generation), bytes}; }
};

// One file of the archive. It has at least one frame of every shard.
struct Segment {
  // The number names the generation, so a late segment of the previous owner cannot enter the new one's archive.
  static constexpr int64_t kNumbersPerGeneration = 10'000'000'000;

  int64_t number = 0;
  int64_t chain_ms = 0;     // when its *chain* began: a series of segments without a gap
  int64_t complete_ms = 0;  // all shards are archived up to this time
  int64_t newest_ms = 0;    // and none beyond this one
  uint64_t bytes = 0;

  StoredObject object() const;
  int64_t generation() const { return number / kNumbersPerGeneration; }
  // Whether the backup certainly has all of the segment's changes, or belongs to a later generation.
  bool predates(const Backup& backup) const;
};

// nullopt unless the name is that of a segment, followed by the suffix.
std::optional<Segment> parse_segment_name(const StoredObject& object, const std::string& suffix);

class Catalog {
 public:
  explicit Catalog(ObjectStore& store);

  ObjectStore& store() const { return store_; }
  // All oldest first.
  const std::vector<StoredObject>& objects() const { return objects_; }
  const std::vector<Backup>& backups() const { return backups_; }
  const std::vector<Segment>& segments() const { return segments_; }
  const std::vector<Adoption>& adoptions() const { return adoptions_; }

  // The one that new files belong to.
  int64_t generation() const { return adoptions_.empty() ? 0 : adoptions_.back().generation; }
  // For a backup or an adoption: a random time up to `spread` after the present, but after all IDs here even if a
  // clock has gone back.
  std::string next_id(std::chrono::microseconds spread = {}) const;
  // Throws KeyError unless the keys open every backup.
  void require_keys() const;

  // The backup with this ID, or if it is empty the newest that finished before the time. Throws if there is none.
  const Backup& choose(const std::string& id, int64_t before_ms) const;
  // nullptr if the generation has no archive.
  const Segment* last_segment(int64_t generation) const;
  // The segments that may continue the backup.
  std::vector<Segment> segments_after(const Backup& backup) const;
  // How far they reach, going by their names; 0 if not beyond the backup.
  int64_t recoverable_until(const Backup& backup) const;

 private:
  void add_backup(const std::string& id, const StoredObject& manifest);

  ObjectStore& store_;
  std::vector<StoredObject> objects_;
  std::vector<Backup> backups_;
  std::vector<Segment> segments_;
  std::vector<Adoption> adoptions_;
};

}  // namespace capstan::backup
