#include "server/replication/history/log_history.h"

#include <algorithm>
#include <thread>
#include <utility>

#include "base/clock.h"

namespace capstan {

LogHistory::LogHistory(HistoryServices services, std::string directory, uint64_t shards_on_disk, Time now)
    : services_(std::move(services)),
      shards_on_disk_(shards_on_disk),
      files_(current_platform(),
             {.directory = std::move(directory),
              .owner = services_.replica.group().self(),
              .committed = {services_.log, services_.replica.group().commit()},
              .file_overhead = std::min<uint64_t>(services_.log_bytes / 64, 16 << 10)},
             now) {}

void LogHistory::note_position(std::string_view node, Clock clock) {
  positions_[std::string(node)] = std::move(clock);
  review_at_ = 0;
}

Clock LogHistory::position_of(const std::string& node) const {
  Clock position = has_heard(node) ? positions_.at(node) : Clock();
  services_.retired.complete(position);
  return position;
}

void LogHistory::drive(Time now) { files_.drive(now); }

void LogHistory::plan(std::optional<Clock> transfers, Time now) {
  constexpr Time kReviewInterval = 100 * consensus::kMillisecond;
  if (now < review_at_ && transfers == transfers_) return;
  review_at_ = now + kReviewInterval;
  transfers_ = std::move(transfers);
  for (review(); files_.bytes() > 0 && files_.bytes() > max_bytes(); review()) files_.lose_oldest();
  archive_flushed();
}

// A start does not replay flushed records, so those that are only in memory would leave a gap in the history.
void LogHistory::archive_flushed() {
  if (files_.bytes() == 0 || services_.replica.group().rebuilding()) return;
  const Clock& flushed = services_.keyspace.meta().flushed();
  const consensus::Log& entries = services_.replica.group().log();
  archive({services_.log, entries.base()}, std::min(flushed[services_.log], services_.replica.applied()), 0,
          [&entries](uint64_t index) { return entries.entry(index); });
  for (const auto& [id, log] : services_.writers.logs().logs())
    archive(log, std::min(flushed[id], services_.writers.settled()[id]), 0);
}

void LogHistory::close(int64_t deadline_ms) {
  for (archive_flushed(); files_.bytes() > 0 && files_.is_writing() && monotonic_ms() < deadline_ms;
       archive_flushed()) {
    std::this_thread::sleep_for(std::chrono::milliseconds(1));
    drive(boot_ns());
  }
}

// A replica that has not reported since this start may need everything.
void LogHistory::review() {
  needed_ = transfers_;
  has_absentee_ = false;
  for (const std::string& node : services_.others()) {
    Clock position = position_of(node);
    if (!position.covers(files_.lost())) continue;
    has_absentee_ |= services_.to_node(node) == nullptr;
    if (needed_) position.intersect(*needed_);
    needed_ = std::move(position);
  }
  files_.release(needed_);
}

// A state transfer costs about the size of the data. It also interrupts a replica's service, so a connected one gets
// some more even if the data are small. All shards together take at most a third of the disk's room.
uint64_t LogHistory::max_bytes() const {
  constexpr uint64_t kLogsIfConnected = 16;
  if (services_.journal.full() || !services_.journal.space().allows(lmdb_store::DiskUse::kSpareSegments)) return 0;
  const uint64_t room = files_.room_bytes() / 2 / shards_on_disk_;
  const bool knows_data_size = services_.replica.lag().entries_to_replay() == 0 && services_.writers.may_write();
  if (!knows_data_size) return room;
  const uint64_t data_bytes = services_.keyspace.rows().store().size_bytes() + services_.keyspace.unflushed_bytes();
  const uint64_t least = has_absentee_ && !transfers_ ? 0 : kLogsIfConnected * services_.log_bytes;
  return std::min(std::max(data_bytes, least), room);
}

void LogHistory::trim_raft_log(uint64_t exempt_bytes) {
  Replica& replica = services_.replica;
  const consensus::Log& entries = replica.group().log();
  const uint64_t most = std::min(replica.applied(), replica.group().durable_index());
  if (most <= entries.base()) return;
  for (uint64_t index = replica.applied() + 1; index <= entries.last(); ++index)
    exempt_bytes += entries.bytes_at(index);
  const uint64_t share = services_.log_bytes + exempt_bytes;
  const uint64_t unneeded = needed_ ? std::min(most, (*needed_)[services_.log]) : most;
  replica.cut(entries.cut_point(share - services_.log_bytes / 2, unneeded));
  if (entries.bytes() <= share) return;
  const auto cut_to = [&](uint64_t to) {
    replica.cut(archive({services_.log, entries.base()}, to, entries.bytes() - share,
                        [&entries](uint64_t index) { return entries.entry(index); }));
    return entries.base() == to;
  };
  if (!cut_to(entries.cut_point(share - WriterLogs::archive_step(services_.log_bytes), most))) return;
  // The kept entries must not pin a block that is many times the share.
  if (entries.bytes() > 8 * services_.log_bytes + exempt_bytes) cut_to(most);
}

uint64_t LogHistory::archive(const Dot& base, uint64_t to, uint64_t excess_bytes,
                             absl::FunctionRef<consensus::Entry(uint64_t)> entry_at) {
  constexpr uint64_t kFileBytes = 512 << 10;
  constexpr uint64_t kQueueBytes = 4 << 20;
  if (!needed_) return to;
  uint64_t done = std::max({base.number, (*needed_)[base.log], files_.last(base.log)});
  const uint64_t before = done;
  while (done < to && files_.is_listed() && !files_.is_stalled() && files_.queued_bytes() < kQueueBytes) {
    SharedRun run(done + 1);
    while (done < to && run.size() < kFileBytes) run.add(entry_at(++done));
    files_.add({base.log, done}, std::move(run));
    review_at_ = 0;
  }
  if (done >= to) return to;
  // A burst may wait in memory while the files take it.
  const uint64_t tolerated =
      files_.is_stalled() ? services_.log_bytes / 4 : services_.log_bytes + kQueueBytes + 2 * files_.writing_bytes();
  if (done > before || excess_bytes <= tolerated || (!files_.is_listed() && !files_.is_stalled())) return done;
  files_.note_lost({base.log, to});
  review_at_ = 0;
  return to;
}

uint64_t LogHistory::archive(const RecordLog& records, uint64_t to, uint64_t excess_bytes) {
  return archive({records.id(), records.base()}, to, excess_bytes, [&records](uint64_t number) {
    return consensus::Entry{0, records.at(number), {}, records.shared_at(number)};
  });
}

bool LogHistory::is_in_memory(const Clock& from) const {
  return from[services_.log] >= services_.replica.group().log().base() && services_.writers.logs().has_all_above(from);
}

uint64_t LogHistory::bytes_above(const Clock& clock) const {
  const consensus::Log& entries = services_.replica.group().log();
  const auto counted = [&](LogId id) { return std::max(clock[id], files_.last(id)); };
  const uint64_t lacking = entries.last() - std::clamp(counted(services_.log), entries.base(), entries.last());
  uint64_t bytes = entries.bytes() * lacking / std::max<uint64_t>(entries.last() - entries.base(), 1);
  for (const auto& [id, log] : services_.writers.logs().logs()) bytes += log.bytes_above(counted(id));
  return bytes + files_.bytes_above(clock);
}

}  // namespace capstan
