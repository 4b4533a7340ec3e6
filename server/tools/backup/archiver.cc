#include "server/tools/backup/archiver.h"

#include "base/clock.h"
#include "server/tools/backup/interrupt.h"

namespace capstan::backup {
namespace {

constexpr size_t kSegmentBytes = 4 << 20;

void advance_position(Frame& position, const Frame& frame) {
  position = {frame.shard, frame.next.clock, frame.next, std::max(position.time_ms, frame.time_ms)};
}

}  // namespace

// The lease never ends, so that the lag keeps growing while the archiver is down.
Archiver::Archiver(FeedClient& source, ObjectStore& store, const ReadOptions& options, std::function<Backup()> back_up,
                   Log log)
    : source_(source),
      store_(store),
      subscription_(source, std::string(kArchiveSubscriber), INT64_MAX, options),
      back_up_(std::move(back_up)),
      log_(std::move(log)) {}

Archiver::~Archiver() { stop_requested = true; }  // ends the backup that backup_ waits for

void Archiver::resume() {
  const Catalog catalog(store_);
  for (const Backup& backup : catalog.backups()) {
    if (backup.damage.empty()) backup_started_ms_ = backup.manifest.started_ms;
  }
  if (catalog.segments().empty()) return start_chain();
  segment_ = catalog.segments().back();
  read_frames(store_, segment_.object(), [this](const Frame& frame) {
    positions_.resize(std::max<size_t>(positions_.size(), frame.shard + 1));
    advance_position(positions_[frame.shard], frame);
  });
  if (positions_.size() != source_.shards()) throw std::runtime_error("the archive belongs to a different cluster");
  log_("resuming at " + time_text(segment_.complete_ms));
}

void Archiver::start_chain() {
  subscription_.renew(segment_.complete_ms);
  std::vector<Frame> starts;
  for (ShardId shard = 0; shard < source_.shards(); ++shard) starts.push_back(source_.read(shard, {}));
  positions_ = std::move(starts);
  for (const Frame& position : positions_) segment_.chain_ms = std::max(segment_.chain_ms, position.time_ms);
  write_segment();
  log_("archiving from " + time_text(segment_.chain_ms));
}

bool Archiver::poll() try {
  bool caught_up = true;
  for (Frame& position : positions_) {
    const Frame frame = source_.read(position.shard, position.next);
    if (!frame.transactions.empty()) encoder_.add(frame);
    advance_position(position, frame);
    unstored_ = true;
    caught_up &= frame.caught_up;
    if (encoder_.size() >= kSegmentBytes) write_segment();
  }
  return caught_up;
} catch (const FeedGap&) {
  store_received();
  log_("GAP: changes after " + time_text(segment_.complete_ms) + " are missing; recovery past it needs a new backup");
  start_chain();
  return false;
}

void Archiver::store_received() {
  if (unstored_) write_segment();
}

void Archiver::write_segment() {
  unstored_ = false;
  ++segment_.number;
  segment_.complete_ms = INT64_MAX;
  for (const Frame& position : positions_) {
    encoder_.add(position);
    segment_.complete_ms = std::min(segment_.complete_ms, position.time_ms);
    segment_.newest_ms = std::max(segment_.newest_ms, position.time_ms);
  }
  encoder_.finish();
  const std::unique_ptr<ObjectWriter> file = store_.create(segment_.object().name);
  file->append(std::exchange(encoder_, {}).take());
  file->commit();
}

void Archiver::tend_backup() {
  if (backup_.valid()) {
    if (backup_.wait_for(std::chrono::seconds(0)) != std::future_status::ready) return;
    const Backup backup = backup_.get();
    backup_started_ms_ = backup.manifest.started_ms;
    log_("backup " + backup.id + " is complete");
  }
  // A backup counts only if it starts within the chain by the clock of every leader.
  if (backup_started_ms_ < segment_.chain_ms && segment_.complete_ms >= segment_.chain_ms)
    backup_ = std::async(std::launch::async, back_up_);
}

void Archiver::run(int64_t interval_ms) {
  constexpr std::chrono::milliseconds kPollInterval(50);
  resume();
  try {
    for (int64_t due_ms = 0;;) {
      const bool caught_up = poll();
      if (monotonic_ms() >= due_ms) {
        write_segment();
        subscription_.renew(segment_.complete_ms);
        poll();  // the renewal is a record too, and a restart of the source before it is read would leave a gap
        due_ms = monotonic_ms() + interval_ms;
      }
      tend_backup();
      if (caught_up) interruptible_sleep(kPollInterval);
    }
  } catch (const Interrupted&) {
    store_received();
  }
}

}  // namespace capstan::backup
