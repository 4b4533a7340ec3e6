#include "tools/backup/verify.h"

#include <algorithm>
#include <map>
#include <span>

#include "tools/backup/interrupt.h"
#include "tools/backup/users.h"

namespace capstan::backup {
namespace {

class Verifier {
 public:
  Verifier(const Catalog& catalog, const Progress& progress) : catalog_(catalog), progress_(progress) {}

  void check_backup(const Backup& backup, bool with_archive) {
    ++result_.backups;
    // One millisecond of the archive shows whether it continues the backup.
    const bool continued = with_archive && catalog_.recoverable_until(backup) != 0;
    const RecoveryPlan plan{backup, catalog_.segments_after(backup), continued ? backup.manifest.finished_ms + 1 : 0};
    collect_problem([&] {
      const FlushTracker flushes = rehearse(catalog_.store(), plan, progress_).after_backup;
      if (continued) flushes_by_chain_.try_emplace(chain_of(plan.segments.front()), flushes);
      if (flushes.unfinished())
        throw std::runtime_error("backup " + backup.id + " ends inside a flush, and has only a part of the keys");
    });
    if (backup.has_users && backup.error.empty()) collect_problem([&] { read_users(catalog_.store(), backup); });
  }

  void check_archive() {
    const std::vector<Segment>& segments = catalog_.segments();
    for (auto first = segments.begin(); first != segments.end();) {
      const auto end =
          std::find_if(first, segments.end(), [&](const Segment& each) { return chain_of(each) != chain_of(*first); });
      check_chain({first, end});
      // The time between two clusters is no fault of the archive.
      if (end != segments.end() && end->generation() == first->generation()) report_gap(*std::prev(end));
      first = end;
    }
  }

  Verification result() && { return std::move(result_); }

 private:
  using Chain = std::pair<int64_t, int64_t>;
  static Chain chain_of(const Segment& segment) { return {segment.generation(), segment.chain_ms}; }

  void collect_problem(const std::function<void()>& check) {
    try {
      check();
    } catch (const Interrupted&) {
      throw;
    } catch (const TemporaryError&) {
      throw;
    } catch (const std::runtime_error& error) {
      result_.problems.emplace_back(error.what());
    }
  }

  void report_gap(const Segment& after) {
    result_.problems.push_back("the archive has a gap after " + time_text(after.complete_ms));
  }

  void check_chain(std::span<const Segment> segments) {
    constexpr size_t kMaxFlushes = 100;
    FlushTracker flushes = std::move(flushes_by_chain_[chain_of(segments.front())]);
    std::map<ShardId, Clock> clocks;
    for (size_t i = 0; i < segments.size(); ++i) {
      bool gap = false;
      collect_problem([&] {
        read_frames(catalog_.store(), segments[i].object(), [&](const Frame& frame) {
          const Clock before = std::exchange(clocks[frame.shard], frame.next.clock);
          gap |= !before.empty() && !before.covers(frame.from);
          flushes.add_archive_frame(frame);
        });
      });
      if (gap) report_gap(segments[i == 0 ? 0 : i - 1]);
      progress_(static_cast<double>(++result_.segments) / static_cast<double>(catalog_.segments().size()),
                "reading the archive");
    }
    for (const FlushSpan& span : flushes.spans()) result_.flushes.push_back(span);
    if (result_.flushes.size() > kMaxFlushes)
      result_.flushes.erase(result_.flushes.begin(), result_.flushes.end() - kMaxFlushes);
  }

  const Catalog& catalog_;
  const Progress& progress_;
  std::map<Chain, FlushTracker> flushes_by_chain_;  // each has seen the chain's first intact backup
  Verification result_;
};

}  // namespace

Verification verify(ObjectStore& store, const std::string& id, const Progress& progress) {
  const Catalog catalog(store);
  const Backup& chosen = catalog.choose(id, INT64_MAX);
  Verifier verifier(catalog, progress);
  for (const Backup& backup : id.empty() ? catalog.backups() : std::vector{chosen})
    verifier.check_backup(backup, id.empty());
  if (id.empty()) verifier.check_archive();
  return std::move(verifier).result();
}

}  // namespace capstan::backup
