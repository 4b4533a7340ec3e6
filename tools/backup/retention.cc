#include "tools/backup/retention.h"

#include <algorithm>
#include <span>

#include "base/clock.h"
#include "tools/backup/ownership.h"
#include "tools/backup/replay.h"
#include "tools/backup/users.h"

namespace capstan::backup {
namespace {

// The indexes of the backups that justify deleting older ones, newest first: the newest, the last that the rules keep,
// and the newest with keys. Empty if all are damaged.
std::vector<size_t> essential_backups(const std::vector<Backup>& backups, const Retention& retention) {
  constexpr int64_t kDayMs = 86'400'000;
  const int64_t period_start_ms = retention.days == 0 ? INT64_MAX : wall_ms() - retention.days * kDayMs;
  std::vector<size_t> essential;
  int kept = 0;
  bool has_keys = false;
  bool satisfied = false;
  for (size_t i = backups.size(); i-- > 0;) {
    const Manifest& manifest = backups[i].manifest;
    if (!backups[i].error.empty()) continue;
    const bool first_with_keys = manifest.keys > 0 && !std::exchange(has_keys, true);
    // Recovering to the start of the period needs the last backup before it.
    const bool satisfies = ++kept >= retention.count && manifest.finished_ms < period_start_ms;
    const bool last_by_rules = satisfies && !std::exchange(satisfied, true);
    if (kept == 1 || first_with_keys || last_by_rules) essential.push_back(i);
  }
  if (!satisfied && !essential.empty()) essential.push_back(0);  // the rules keep all
  return essential;
}

void read_back(ObjectStore& store, Backup& backup, const Progress& progress) try {
  if (rehearse(store, {backup}, progress).inside)
    backup.error = "it ends inside a flush, and has only a part of the keys";
  if (backup.has_users) read_users(store, backup);
} catch (const DamagedFile& error) {
  backup.error = error.what();
}

// Returns how many of the oldest backups may go, and marks the damage that it finds.
size_t count_expired(ObjectStore& store, std::vector<Backup>& backups, const Retention& retention,
                     const Progress& progress) {
  std::vector<bool> was_read(backups.size());
  while (true) {
    const std::vector<size_t> essential = essential_backups(backups, retention);
    if (essential.empty() || essential.back() == 0) return 0;
    const auto unread = std::find_if(essential.begin(), essential.end(), [&](size_t i) { return !was_read[i]; });
    if (unread == essential.end()) return essential.back();
    was_read[*unread] = true;
    read_back(store, backups[*unread], progress);
  }
}

// Earlier releases let any cluster write to a location.
void require_one_cluster(ObjectStore& store, std::span<const Backup> expired, std::span<const Backup> kept) {
  const auto newest = std::find_if(kept.rbegin(), kept.rend(), [](const Backup& each) { return each.error.empty(); });
  if (expired.empty() || expired.back().generation != newest->generation) return;
  const Clock owner = merged(read_clocks(store, newest->data(), true));
  for (const Backup& backup : expired) {
    if (backup.generation != newest->generation) continue;
    if (const auto clocks = starting_clocks(store, backup); !clocks || of_same_cluster(merged(*clocks), owner))
      continue;
    throw std::runtime_error("nothing is pruned, because backups " + backup.id + " and " + newest->id +
                             " are of different clusters. Run `capstan-admin adopt --from HOST:PORT --to LOCATION` "
                             "for the cluster that is to keep the location, and take a backup");
  }
}

// Manifests go first, so that an interruption leaves no backup without its data.
std::vector<std::string> remove_backups_before(const Catalog& catalog, const std::string& oldest_id) {
  std::vector<std::string> deleted;
  for (const std::string_view suffix :
       {".manifest", ".manifest.partial", ".data", ".data.partial", ".users", ".users.partial"}) {
    for (const StoredObject& object : catalog.objects()) {
      const std::string id = backup_id_in(object.name, suffix);
      if (id.empty() || id >= oldest_id) continue;
      catalog.store().remove(object.name);
      if (suffix == ".manifest") deleted.push_back(id);
    }
  }
  return deleted;
}

void remove_unneeded_segments(const Catalog& catalog, std::span<const Backup> kept, const Progress& progress) {
  const auto is_needed = [&](const Segment& segment) {
    return std::any_of(kept.begin(), kept.end(),
                       [&](const Backup& backup) { return backup.manifest.shards != 0 && !segment.predates(backup); });
  };
  const Segment* const resumed_from = catalog.last_segment(catalog.generation());
  for (const Segment& segment : catalog.segments()) {
    if (&segment == resumed_from || is_needed(segment)) break;
    catalog.store().remove(segment.object().name);
    progress(1, "deleting archive files");
  }
  for (const StoredObject& object : catalog.objects()) {
    const auto unfinished = parse_segment_name(object, ".partial");
    if (unfinished && !is_needed(*unfinished)) catalog.store().remove(object.name);
  }
}

}  // namespace

Pruning prune(ObjectStore& store, const Retention& retention, const Progress& progress) {
  Pruning result;
  if (retention.count == 0 && retention.days == 0) return result;
  const Catalog catalog(store);
  catalog.require_keys();
  std::vector<Backup> backups = catalog.backups();
  const size_t expired = count_expired(store, backups, retention, progress);
  const std::span<const Backup> kept = std::span(backups).subspan(expired);
  std::copy_if(kept.begin(), kept.end(), std::back_inserter(result.damaged),
               [](const Backup& each) { return !each.error.empty(); });
  if (result.damaged.size() == kept.size()) return result;
  require_one_cluster(store, std::span(backups).first(expired), kept);
  result.deleted = remove_backups_before(catalog, kept.front().id);
  remove_unneeded_segments(catalog, kept, progress);
  for (const Adoption& adoption : catalog.adoptions()) {
    if (adoption.generation < kept.front().generation) store.remove(adoption.object().name);
  }
  return result;
}

}  // namespace capstan::backup
