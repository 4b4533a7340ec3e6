#include "server/tools/backup/verify.h"

#include <map>

#include "server/tools/backup/interrupt.h"

namespace capstan::backup {
namespace {

void note_flushes(const Frame& frame, std::set<int64_t>& times_ms) {
  constexpr size_t kMaxFlushes = 100;
  Decoder in(frame.transactions);
  for (Transaction transaction; transaction.decode(in);) {
    Decoder changes(transaction.changes);
    if (Change first; first.decode(changes) && first.type == Change::Type::kClear && first.database < kUserDatabases)
      times_ms.insert(transaction.time_ms);
    if (times_ms.size() > kMaxFlushes) times_ms.erase(times_ms.begin());
  }
}

void collect_problem(Verification& result, const std::function<void()>& check) {
  try {
    check();
  } catch (const Interrupted&) {
    throw;
  } catch (const std::runtime_error& error) {
    result.problems.emplace_back(error.what());
  }
}

void verify_archive(ObjectStore& store, const std::vector<Segment>& segments, const Progress& progress,
                    Verification& result) {
  std::map<ShardId, Clock> clocks;
  for (size_t i = 0; i < segments.size(); ++i) {
    const Segment& previous = segments[i == 0 ? 0 : i - 1];
    bool gap = segments[i].chain_ms != previous.chain_ms;
    collect_problem(result, [&] {
      read_frames(store, segments[i].object(), [&](const Frame& frame) {
        const Clock before = std::exchange(clocks[frame.shard], frame.next.clock);
        gap |= !before.empty() && !before.covers(frame.from);
        note_flushes(frame, result.flush_times_ms);
      });
    });
    if (gap) result.problems.push_back("the archive has a gap after " + time_text(previous.complete_ms));
    progress(static_cast<double>(++result.segments) / static_cast<double>(segments.size()), "the archive");
  }
}

}  // namespace

Verification verify(ObjectStore& store, const std::string& id, const Progress& progress) {
  const Catalog catalog(store);
  const Backup& chosen = catalog.choose(id, INT64_MAX);
  const auto ignore = [](ShardId, int64_t, std::string_view) {};
  Verification result;
  for (const Backup& backup : id.empty() ? catalog.backups() : std::vector{chosen}) {
    // One millisecond of the archive shows whether it continues the backup.
    const bool continued = id.empty() && catalog.recoverable_until(backup) != 0;
    const RecoveryPlan plan{backup, catalog.segments_after(backup), continued ? backup.manifest.finished_ms + 1 : 0};
    collect_problem(result, [&] { replay(store, plan, ignore, progress); });
    ++result.backups;
  }
  if (id.empty()) verify_archive(store, catalog.segments(), progress, result);
  return result;
}

}  // namespace capstan::backup
