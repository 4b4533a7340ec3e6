#include "tools/backup/ownership.h"

#include <absl/cleanup/cleanup.h>

#include <algorithm>
#include <cstdlib>
#include <random>

#include "tools/backup/interrupt.h"

namespace capstan::backup {
namespace {

constexpr char kClaimPrefix[] = "backup-claim-";
constexpr char kAdoptCommand[] = "`capstan-admin adopt --from HOST:PORT --to LOCATION`";

struct ForeignLocation : std::runtime_error {
  using runtime_error::runtime_error;
};

[[noreturn]] void refuse_other_cluster() {
  throw ForeignLocation(
      std::string("the location belongs to a different cluster, or the source has lost its data. If the source is to "
                  "replace that cluster, restore the data into it if necessary, and then run ") +
      kAdoptCommand + " once. Otherwise give the source a location of its own");
}

// Of the shards that own slots.
ShardClocks present_clocks(FeedClient& source) {
  ShardClocks clocks;
  source.with_current_table([&] {
    clocks.clear();
    for (const ShardId shard : source.slot_table().ids()) clocks[shard] = source.read(shard, {}).next.clock;
  });
  return clocks;
}

Clock present_clock(FeedClient& source) { return merged(present_clocks(source)); }

// A shard that is missing has been merged. If the source has gone back to before its split, another lacks the release.
bool covers_shards(const ShardClocks& present, const ShardClocks& earlier) {
  return std::ranges::all_of(present, [&](const auto& shard) {
    return !earlier.contains(shard.first) || shard.second.covers(earlier.at(shard.first));
  });
}

std::optional<ShardClocks> readable_clocks(ObjectStore& store, const StoredObject& object, bool first_frames_only) try {
  return read_clocks(store, object, first_frames_only);
} catch (const DamagedFile&) {
  return std::nullopt;
}

// What a file shows of its cluster.
struct Evidence {
  std::string file;
  ShardClocks clocks;
  int64_t time_ms = 0;
};

std::optional<Evidence> newest_backup(const Catalog& catalog, int64_t generation) {
  for (auto backup = catalog.backups().rbegin(); backup != catalog.backups().rend(); ++backup) {
    if (backup->generation != generation) continue;
    if (const auto clocks = starting_clocks(catalog.store(), *backup))
      return Evidence{backup->data().name, *clocks, backup->manifest.started_ms};
  }
  return std::nullopt;
}

std::optional<Evidence> newest_segment(const Catalog& catalog, int64_t generation, int64_t since_ms) {
  for (auto segment = catalog.segments().rbegin(); segment != catalog.segments().rend(); ++segment) {
    if (segment->generation() != generation || segment->newest_ms < since_ms) continue;
    if (const auto clocks = readable_clocks(catalog.store(), segment->object(), false))
      return Evidence{segment->object().name, *clocks, segment->newest_ms};
  }
  return std::nullopt;
}

// Every writer has checked the file before its own, so the newest that is readable speaks for all.
std::optional<Evidence> newest_file(const Catalog& catalog) {
  for (int64_t generation = catalog.generation(); generation >= 0; --generation) {
    std::optional<Evidence> backup = newest_backup(catalog, generation);
    if (auto segment = newest_segment(catalog, generation, backup ? backup->time_ms : 0)) return segment;
    if (backup) return backup;
    for (auto adoption = catalog.adoptions().rbegin(); adoption != catalog.adoptions().rend(); ++adoption) {
      if (adoption->generation != generation) continue;
      if (const auto clocks = readable_clocks(catalog.store(), adoption->object(), false))
        return Evidence{adoption->object().name, *clocks};
    }
  }
  return std::nullopt;
}

// A single node may lose its last writes in a power failure, as `appendfsync` allows, after they were archived. It then
// starts new logs. That is a gap in the archive, and no reason to stop archiving.
bool lost_only_unsynced_writes(const Catalog& catalog, const Evidence& newest, FeedClient& source,
                               const ShardClocks& present) {
  constexpr int64_t kLongestLossMs = 60'000;
  const Clock stored = merged(newest.clocks);
  for (const auto& [shard, clock] : present) {
    const LogId log = source.status(shard).log;
    if (clock[log] < stored[log]) return false;
  }
  const Segment* earlier = nullptr;
  for (const Segment& segment : catalog.segments()) {
    if (segment.generation() != catalog.generation()) continue;
    if (earlier == nullptr || segment.newest_ms <= newest.time_ms - kLongestLossMs) earlier = &segment;
  }
  const auto clocks = earlier == nullptr ? std::nullopt : readable_clocks(catalog.store(), earlier->object(), false);
  return clocks && covers_shards(present, *clocks);
}

std::string new_claim_name(const ShardClocks& clocks) {
  uint64_t log = 0;
  for (const Dot& dot : clocks.at(0)) log = dot.log.value;  // the last is a Raft log
  return kClaimPrefix + std::to_string(log) + "-" + std::to_string(std::random_device()());
}

bool is_claimed_by_other(ObjectStore& store, const Clock& clock) {
  const std::vector<StoredObject> claims = store.list(kClaimPrefix);
  return std::any_of(claims.begin(), claims.end(), [&](const StoredObject& claim) {
    const uint64_t log = std::strtoull(claim.name.substr(std::string_view(kClaimPrefix).size()).c_str(), nullptr, 10);
    return !claim.name.ends_with(".partial") && clock[LogId{log}] == 0;
  });
}

// Not every S3 service has conditional writes. So each candidate writes a claim and then lists the claims: of two
// candidates, at least one sees the other's claim or first file.
bool write_under_claim(ObjectStore& store, FeedClient& source, const std::function<void(const Catalog&)>& write) {
  const ShardClocks clocks = present_clocks(source);
  const std::string claim = new_claim_name(clocks);
  store.put(claim, "");
  const absl::Cleanup withdraw = [&] { try_remove(store, claim); };
  if (is_claimed_by_other(store, merged(clocks))) return false;
  const Catalog catalog(store);
  require_owner(catalog, source);
  write(catalog);
  return true;
}

bool is_wholly_owned(const Catalog& catalog, FeedClient& source) {
  if (!is_owner(catalog, source)) return false;
  const Clock present = present_clock(source);
  const std::optional<Evidence> segment = newest_segment(catalog, catalog.generation(), 0);
  if (segment && !of_same_cluster(merged(segment->clocks), present)) return false;
  return std::all_of(catalog.backups().begin(), catalog.backups().end(), [&](const Backup& backup) {
    if (backup.generation != catalog.generation()) return true;
    const std::optional<ShardClocks> clocks = starting_clocks(catalog.store(), backup);
    return !clocks || of_same_cluster(merged(*clocks), present);
  });
}

void require_restored(const Catalog& catalog, FeedClient& source) {
  const auto has_keys = [](const Backup& backup) { return backup.manifest.keys > 0; };
  const auto newest = std::find_if(catalog.backups().rbegin(), catalog.backups().rend(), has_keys);
  if (newest == catalog.backups().rend()) return;
  for (const ShardId shard : source.slot_table().ids()) {
    if (source.status(shard).keys > 0) return;
  }
  throw std::runtime_error("the source has no keys, and backup " + newest->id + " has " +
                           std::to_string(newest->manifest.keys) +
                           ". Restore it first, or give the source a location of its own");
}

}  // namespace

bool of_same_cluster(const Clock& a, const Clock& b) {
  return std::any_of(a.begin(), a.end(), [&](const Dot& dot) { return b[dot.log] != 0; });
}

bool has_writes_of(FeedClient& source, const ShardClocks& clocks) {
  return covers_shards(present_clocks(source), clocks);
}

std::optional<ShardClocks> starting_clocks(ObjectStore& store, const Backup& backup) {
  return readable_clocks(store, backup.data(), true);
}

void require_same_cluster(const Clock& clock, FeedClient& source) {
  if (!of_same_cluster(clock, present_clock(source))) refuse_other_cluster();
}

bool require_owner(const Catalog& catalog, FeedClient& source) {
  catalog.require_keys();
  const std::optional<Evidence> newest = newest_file(catalog);
  if (!newest) return false;
  const ShardClocks present = present_clocks(source);
  if (!of_same_cluster(merged(newest->clocks), merged(present))) refuse_other_cluster();
  if (covers_shards(present, newest->clocks) || lost_only_unsynced_writes(catalog, *newest, source, present))
    return true;
  throw ForeignLocation("the source lacks writes that " + newest->file +
                        " holds, so it has lost data or runs on an older copy. Restore the data with --replace if you "
                        "want those writes back. In either case, run " +
                        kAdoptCommand + " once to go on from the source's state");
}

bool is_owner(const Catalog& catalog, FeedClient& source) try {
  return require_owner(catalog, source);
} catch (const ForeignLocation&) {
  return false;
}

void write_as_owner(ObjectStore& store, FeedClient& source, const std::function<void(const Catalog&)>& write) {
  constexpr int kAttempts = 8;
  constexpr unsigned kLongestPauseMs = 400;
  for (int attempt = 0; attempt < kAttempts; ++attempt) {
    if (const Catalog catalog(store); require_owner(catalog, source)) {
      write(catalog);
      // A claim means nothing once the location has a file.
      for (const StoredObject& object : catalog.objects()) {
        if (object.name.starts_with(kClaimPrefix) && !object.name.ends_with(".partial")) try_remove(store, object.name);
      }
      return;
    }
    if (write_under_claim(store, source, write)) return;
    interruptible_sleep(std::chrono::milliseconds(std::random_device()() % kLongestPauseMs));
  }
  refuse_other_cluster();
}

bool adopt(ObjectStore& store, FeedClient& source) {
  const Catalog catalog(store);
  if (is_wholly_owned(catalog, source)) return false;
  require_restored(catalog, source);
  // A shard that nobody has written to has no log in its clock, and a subscription writes a record.
  constexpr int64_t kLeaseMs = 10'000;
  Subscription subscription(source, "adopt", kLeaseMs, {});
  subscription.renew(0);
  subscription.cancel();
  std::vector<Frame> frames;
  source.with_current_table([&] { frames = source.read_present(); });
  BlockEncoder encoder;
  if (is_resharded(source.slot_table())) encoder.mark_resharded();
  for (const Frame& frame : frames) encoder.add(frame);
  encoder.finish();
  store.put(Adoption{catalog.next_id(), catalog.generation() + 1}.object().name, encoder.take());
  require_owner(Catalog(store), source);  // another cluster may have been adopted at the same time
  return true;
}

}  // namespace capstan::backup
