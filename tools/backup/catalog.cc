#include "tools/backup/catalog.h"

#include <absl/strings/numbers.h>
#include <absl/time/time.h>

#include <algorithm>
#include <cinttypes>
#include <cmath>
#include <cstdio>
#include <random>

#include "base/clock.h"

namespace capstan::backup {
namespace {

constexpr char kIdFormat[] = "%Y%m%dT%H%M%E6SZ";

std::optional<absl::Time> time_of_id(const std::string& id) {
  absl::Time time;
  if (!absl::ParseTime("%E4Y%m%dT%H%M%E*SZ", id, &time, nullptr)) return std::nullopt;
  return time;
}

std::optional<Adoption> parse_adoption_name(const StoredObject& object) {
  Adoption adoption{.bytes = object.size};
  const size_t dot = object.name.rfind(".adopted-");
  if (dot == std::string::npos || std::sscanf(&object.name[dot], ".adopted-%5" SCNd64, &adoption.generation) != 1)
    return std::nullopt;
  adoption.id = backup_id_in(object.name, object.name.substr(dot));
  if (adoption.generation < 1 || adoption.object().name != object.name) return std::nullopt;
  return adoption;
}

// Without a readable manifest, the ID tells when the backup began.
int64_t earliest_finish_ms(const Backup& backup) {
  return backup.manifest.shards != 0 ? backup.manifest.finished_ms : absl::ToUnixMillis(*time_of_id(backup.id));
}

}  // namespace

std::string backup_id_in(const std::string& name, std::string_view suffix) {
  constexpr std::string_view kPrefix = kBackupPrefix;
  if (!name.starts_with(kPrefix) || !name.ends_with(suffix)) return "";
  const std::string id = name.substr(kPrefix.size(), name.size() - kPrefix.size() - suffix.size());
  return time_of_id(id) ? id : "";
}

std::optional<Segment> parse_segment_name(const StoredObject& object, const std::string& suffix) {
  Segment segment{.bytes = object.size};
  const int fields = std::sscanf(object.name.c_str(), "archive-%15" SCNd64 "-%15" SCNd64 "-%15" SCNd64 "-%15" SCNd64,
                                 &segment.number, &segment.chain_ms, &segment.complete_ms, &segment.newest_ms);
  if (fields != 4 || segment.object().name + suffix != object.name) return std::nullopt;
  return segment;
}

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
  if (changed_table) encode_table(*changed_table, out);
}

Manifest Manifest::decode(Decoder& in) {
  Manifest manifest{in.u32(), in.signed_varint(), in.signed_varint(), in.varint(), in.u64()};
  if (in.remaining() > 0) manifest.changed_table = decode_table(in);
  return manifest;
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

// Times only narrow the search, with a margin for the nodes' clocks. Vector clocks decide what is replayed.
bool Segment::predates(const Backup& backup) const {
  constexpr int64_t kClockMarginMs = 10'000;
  if (generation() != backup.generation) return generation() < backup.generation;
  return newest_ms < backup.manifest.started_ms - kClockMarginMs;
}

Catalog::Catalog(ObjectStore& store) : store_(store), objects_(store.list("")) {
  std::sort(objects_.begin(), objects_.end(), [](const auto& a, const auto& b) { return a.name < b.name; });
  for (const StoredObject& object : objects_) {
    if (const auto segment = parse_segment_name(object, "")) segments_.push_back(*segment);
    if (const auto adoption = parse_adoption_name(object)) adoptions_.push_back(*adoption);
    if (const std::string id = backup_id_in(object.name, ".manifest"); !id.empty()) add_backup(id, object);
  }
  std::stable_sort(segments_.begin(), segments_.end(),
                   [](const auto& a, const auto& b) { return a.number < b.number; });
}

void Catalog::add_backup(const std::string& id, const StoredObject& manifest) {
  Backup backup{.id = id, .generation = generation()};
  const std::string name = backup.data().name;
  const auto data = std::find_if(objects_.begin(), objects_.end(), [&](const auto& each) { return each.name == name; });
  if (data != objects_.end()) backup.bytes = data->size;
  if (const auto users = std::ranges::find(objects_, backup.users().name, &StoredObject::name);
      users != objects_.end()) {
    backup.has_users = true;
    backup.users_bytes = users->size;
  }
  try {
    Manifest content;
    read_messages(store_, manifest, [&](Decoder& in) { content = Manifest::decode(in); });
    if (content.shards == 0 || content.shards > kSlots) throw DamagedFile(manifest.name, "invalid number of shards");
    backup.manifest = content;
    if (data == objects_.end()) backup.error = MissingFile(name).what();
  } catch (const MissingFile&) {
    return;  // it has just been pruned
  } catch (const DamagedFile& error) {
    backup.error = error.what();
  } catch (const KeyError& error) {
    backup.error = error.what();
    backup.locked = true;
  }
  backups_.push_back(std::move(backup));
}

std::string Catalog::next_id(std::chrono::microseconds spread) const {
  std::string last = backups_.empty() ? "" : backups_.back().id;
  if (!adoptions_.empty()) last = std::max(last, adoptions_.back().id);
  const int64_t last_us = last.empty() ? 0 : absl::ToUnixMicros(*time_of_id(last));
  const int64_t now_us = wall_us();
  const int64_t latest_us = now_us > last_us ? now_us + spread.count() : last_us + 1'000'000;
  std::random_device random;
  std::uniform_int_distribution<int64_t> time_us(std::max(last_us + 1, now_us), latest_us);
  return absl::FormatTime(kIdFormat, absl::FromUnixMicros(time_us(random)), absl::UTCTimeZone());
}

void Catalog::require_keys() const {
  for (auto backup = backups_.rbegin(); backup != backups_.rend(); ++backup) {
    if (backup->locked) throw KeyError(backup->error);
  }
}

const Backup& Catalog::choose(const std::string& id, int64_t before_ms) const {
  for (auto backup = backups_.rbegin(); backup != backups_.rend(); ++backup) {
    if ((!id.empty() && backup->id != id) || earliest_finish_ms(*backup) >= before_ms) continue;
    if (backup->locked) throw KeyError(backup->error);
    return *backup;
  }
  throw std::runtime_error("there is no backup" + (id.empty() ? "" : " " + id) +
                           (before_ms == INT64_MAX ? "" : " that finished before " + time_text(before_ms)));
}

const Segment* Catalog::last_segment(int64_t generation) const {
  const auto found = std::find_if(segments_.rbegin(), segments_.rend(),
                                  [generation](const Segment& each) { return each.generation() == generation; });
  return found == segments_.rend() ? nullptr : &*found;
}

std::vector<Segment> Catalog::segments_after(const Backup& backup) const {
  std::vector<Segment> chain;
  for (const Segment& segment : segments_) {
    if (segment.generation() != backup.generation) continue;
    if (segment.chain_ms > backup.manifest.started_ms) break;
    if (!chain.empty() && chain.back().chain_ms != segment.chain_ms) chain.clear();
    if (!chain.empty() || !segment.predates(backup)) chain.push_back(segment);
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

}  // namespace capstan::backup
