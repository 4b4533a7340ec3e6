#include "server/tools/backup/catalog.h"

#include <absl/strings/numbers.h>
#include <absl/time/time.h>

#include <algorithm>
#include <cinttypes>
#include <cmath>
#include <cstdio>

#include "base/clock.h"

namespace capstan::backup {
namespace {

constexpr char kIdFormat[] = "%Y%m%dT%H%M%E6SZ";
constexpr int64_t kDayMs = 86'400'000;

// Times only narrow the search, with a margin for the nodes' clocks. Vector clocks decide what is replayed.
bool predates(const Segment& segment, const Backup& backup) {
  constexpr int64_t kClockMarginMs = 10'000;
  return segment.newest_ms < backup.manifest.started_ms - kClockMarginMs;
}

std::optional<Segment> parse_segment_name(const StoredObject& object) {
  Segment segment{.bytes = object.size};
  const int fields = std::sscanf(object.name.c_str(), "archive-%15" SCNd64 "-%15" SCNd64 "-%15" SCNd64 "-%15" SCNd64,
                                 &segment.number, &segment.chain_ms, &segment.complete_ms, &segment.newest_ms);
  if (fields != 4 || segment.object().name != object.name) return std::nullopt;
  return segment;
}

// Empty unless the name is "backup-<id><suffix>".
std::string backup_id_in(const std::string& name, std::string_view suffix) {
  constexpr std::string_view kPrefix = "backup-";
  if (!name.starts_with(kPrefix) || !name.ends_with(suffix)) return "";
  const std::string id = name.substr(kPrefix.size(), name.size() - kPrefix.size() - suffix.size());
  absl::Time time;
  return absl::ParseTime("%E4Y%m%dT%H%M%E*SZ", id, &time, nullptr) ? id : "";
}

}  // namespace

std::string time_text(int64_t time_ms) {
  return absl::FormatTime("%Y-%m-%dT%H:%M:%E3SZ", absl::FromUnixMillis(time_ms), absl::UTCTimeZone());
}

int64_t parse_time(const std::string& text) {
  if (double seconds = 0; absl::SimpleAtod(text, &seconds) && seconds > 0 && seconds < 1e11)
    return std::llround(seconds * 1e6) / 1000;
  if (absl::Time time; absl::ParseTime(absl::RFC3339_full, text, &time, nullptr)) return absl::ToUnixMillis(time);
  throw std::runtime_error("invalid time '" + text + "': use a form like 2030-01-31T09:30:00Z, or Unix seconds");
}

void Manifest::encode(Encoder& out) const {
  out.u32(shards);
  out.signed_varint(started_ms);
  out.signed_varint(finished_ms);
  out.varint(keys);
  out.u64(data_checksum);
}

Manifest Manifest::decode(Decoder& in) {
  return {in.u32(), in.signed_varint(), in.signed_varint(), in.varint(), in.u64()};
}

std::string Backup::new_id() {
  return absl::FormatTime(kIdFormat, absl::FromUnixMicros(wall_us()), absl::UTCTimeZone());
}

StoredObject Segment::object() const {
  char name[128];
  std::snprintf(name, sizeof name, "archive-%010" PRId64 "-%" PRId64 "-%" PRId64 "-%" PRId64 ".data", number, chain_ms,
                complete_ms, newest_ms);
  return {name, bytes};
}

Catalog::Catalog(ObjectStore& store) : store_(store), objects_(store.list()) {
  std::sort(objects_.begin(), objects_.end(), [](const auto& a, const auto& b) { return a.name < b.name; });
  for (const StoredObject& object : objects_) {
    if (const auto segment = parse_segment_name(object)) segments_.push_back(*segment);
    if (const std::string id = backup_id_in(object.name, ".manifest"); !id.empty()) add_backup(id, object);
  }
}

void Catalog::add_backup(const std::string& id, const StoredObject& manifest) {
  Backup& backup = backups_.emplace_back(Backup{id});
  const std::string name = backup.data().name;
  const auto data = std::find_if(objects_.begin(), objects_.end(), [&](const auto& each) { return each.name == name; });
  try {
    read_messages(store_, manifest, [&](Decoder& in) { backup.manifest = Manifest::decode(in); });
    if (backup.manifest.shards == 0 || backup.manifest.shards > kSlots)
      throw DamagedFile(manifest.name, "invalid number of shards");
    if (data == objects_.end()) throw DamagedFile(name, "it is missing");
    backup.bytes = data->size;
  } catch (const DamagedFile& error) {
    backup.damage = error.what();
  }
}

const Backup& Catalog::choose(const std::string& id, int64_t before_ms) const {
  for (auto backup = backups_.rbegin(); backup != backups_.rend(); ++backup) {
    if ((id.empty() || backup->id == id) && backup->manifest.finished_ms < before_ms) return *backup;
  }
  throw std::runtime_error("there is no backup" + (id.empty() ? "" : " " + id) +
                           (before_ms == INT64_MAX ? "" : " that finished before " + time_text(before_ms)));
}

std::vector<Segment> Catalog::segments_after(const Backup& backup) const {
  std::vector<Segment> chain;
  for (const Segment& segment : segments_) {
    if (segment.chain_ms > backup.manifest.started_ms) break;
    if (!chain.empty() && chain.back().chain_ms != segment.chain_ms) chain.clear();
    if (!chain.empty() || !predates(segment, backup)) chain.push_back(segment);
  }
  return chain;
}

int64_t Catalog::recoverable_until(const Backup& backup) const {
  int64_t until_ms = 0;
  int64_t expected = 0;
  for (const Segment& segment : segments_after(backup)) {
    if (expected != 0 && segment.number != expected && segment.newest_ms >= backup.manifest.started_ms) break;
    expected = segment.number + 1;
    until_ms = segment.complete_ms;
  }
  return until_ms > backup.manifest.finished_ms ? until_ms : 0;
}

std::vector<std::string> Catalog::prune(const Retention& retention) && {
  const Backup* oldest = nullptr;  // that is kept
  int kept = 0;
  for (auto backup = backups_.rbegin(); backup != backups_.rend(); ++backup) {
    if (!backup->damage.empty()) continue;
    oldest = &*backup;
    // Recovering to the start of the period needs the last backup before it.
    const bool spans_period = retention.days == 0 || backup->manifest.finished_ms < wall_ms() - retention.days * kDayMs;
    if (++kept >= retention.count && spans_period) break;
  }
  std::vector<std::string> deleted;
  if (oldest == nullptr || (retention.count == 0 && retention.days == 0)) return deleted;
  // Manifests go first, so that an interruption leaves no backup without its data.
  for (const std::string_view suffix : {".manifest", ".data", ".data.partial"}) {
    for (const StoredObject& object : objects_) {
      const std::string id = backup_id_in(object.name, suffix);
      if (id.empty() || id >= oldest->id) continue;
      store_.remove(object.name);
      if (suffix == ".manifest") deleted.push_back(id);
    }
  }
  // The archiver resumes from the last segment.
  for (size_t i = 0; i + 1 < segments_.size() && predates(segments_[i], *oldest); ++i)
    store_.remove(segments_[i].object().name);
  return deleted;
}

}  // namespace capstan::backup
