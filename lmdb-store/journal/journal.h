// The journal: one write-ahead log per worker, for all its shards. A worker appends entries to a batch in memory while
// it evaluates commands, hands the batch to the operating system with one write() at the end of its loop turn, and
// makes it durable with sync() or request_sync(). What a crash takes is always a suffix: an entry is recovered only
// together with every entry of the same journal before it. A batch that grows large is written frame by frame, so the
// journal holds no copy of a large entry. written() and synced() advance only after write() all the same.
//
// A journal lives for one start of the node. A start first recovers what earlier ones left (journal_recovery.h), then
// opens new journals, with segment numbers above all old ones; nothing is ever appended to an old one.
//
// A failed write or sync is terminal: every later call returns that error, nothing is tried again, and the node must
// stop. A full disk is not: append says kFull and leaves the batch as it was.
//
// Thread: the worker's, for everything not marked otherwise.
#pragma once

#include <algorithm>
#include <cstdint>
#include <deque>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "base/result.h"
#include "base/shared_bytes.h"
#include "lmdb-store/io/disk_space.h"
#include "lmdb-store/io/file.h"
#include "lmdb-store/journal/journal_batch.h"
#include "lmdb-store/journal/journal_old.h"
#include "lmdb-store/journal/journal_recovery.h"
#include "lmdb-store/journal/journal_sync.h"
#include "lmdb-store/journal/segment.h"

namespace capstan::lmdb_store {

class Journal {
 public:
  // Creates the journal of `worker` for this start under <data_directory>/journal/<worker>/ and waits until its first
  // segment is ready; on a full disk it begins without room. `recovery` is what recover_journals returned for this
  // start, with more than `worker` workers.
  static Result<std::unique_ptr<Journal>> open(FileSystem& files, const std::string& data_directory, uint32_t worker,
                                               const JournalOptions& options, const JournalRecovery& recovery);
  // Stops the threads. A batch that was not written is lost; what was not synced is up to the operating system.
  ~Journal();
  Journal(const Journal&) = delete;
  Journal& operator=(const Journal&) = delete;

  // At a clean stop: syncs the journal, and returns the disk space that no unreleased entry needs. Nothing can be
  // appended afterwards. An error that leaves failed() false has only kept some of that space.
  Result<> close();

  // Begins an entry: encode the payload at the end of the returned buffer (and touch nothing else of it), then call
  // end_entry or drop_entry before anything else. The type is the caller's, except 0.
  std::string& begin_entry(uint8_t type, ShardId shard) { return batch_.begin_entry(type, shard); }
  // The position of the entry. On kFull (no place is left and the disk gives none) and on failure the batch is as it
  // was before begin_entry.
  Result<Position> end_entry() {
    if (failure_.failed() || !batch_.fits_in_frame()) [[unlikely]]
      return end_entry_slowly({});
    return batch_.end_entry();
  }
  // The same for a payload that continues with `rest`, which must not lie in the batch.
  Result<Position> end_entry(std::string_view rest) {
    if (rest.size() >= kLargeBytes) [[unlikely]]
      return end_entry_slowly(rest);
    batch_.extend_entry(rest);
    return end_entry();
  }
  void drop_entry() { batch_.drop_entry(); }
  Result<Position> append(uint8_t type, ShardId shard, std::string_view payload) {
    begin_entry(type, shard);
    return end_entry(payload);
  }
  // All entries so far lie below it, all later ones at or above it.
  Position end() const { return batch_.end(); }
  // Of the batch.
  size_t memory_bytes() const { return batch_.memory_bytes(); }

  // Hands the batch to the operating system; returns written(). From then on the entries survive a crash of the
  // process. Nothing is done for an empty batch.
  Result<Position> write();
  // All entries that write() has handed over lie below it.
  Position written() const { return written_; }

  // Makes all that is written durable before it returns.
  Result<> sync();
  // The same on the journal's own thread; synced() tells, after options.on_event. Requests that come while a sync runs
  // become one.
  void request_sync();
  // Everything below it is durable. Any thread.
  Position synced() const { return syncer_.synced(); }
  // How long the last fdatasync took, in nanoseconds; 0 before the first. Any thread.
  int64_t last_sync_ns() const { return syncer_.last_sync_ns(); }
  // Whether waiting in sync() is cheaper than request_sync().
  bool syncs_quickly() const { return last_sync_ns() < options_.quick_sync_ns; }

  // Entries of this shard below `position`, of this and earlier starts, are not needed any more (they are in a durable
  // flush and may be cut). They may still be seen by a recovery.
  void release(ShardId shard, Position position);

  // Reads entries of the shard back, of this and earlier starts (journal_entry_reader.h). Writes the batch first if one
  // of them is still in it. Preconditions: positions ascend, none is released, no entry is begun.
  Result<> read(ShardId shard, std::span<const Position> positions, const EntryCallback& callback);
  // Bytes of entries that the shards need for an unknown time, which writing them again would not free. Each shard
  // reports the changes of its part.
  uint64_t retained() const { return retained_; }
  void update_retained(uint64_t before, uint64_t after) { retained_ += after - before; }

  // Its oldest segment is kept for entries of this shard, and perhaps of others.
  bool kept_for(ShardId shard) const;

  // Bytes that can certainly be appended and written without asking the disk for space; compare with entry_cost.
  uint64_t room() const { return std::min(batch_.room() + pool_.ready_room(), room_limit_); }
  uint64_t entry_cost(uint64_t payload_bytes) const { return batch_.entry_cost(payload_bytes); }
  // Of the smallest segment.
  uint64_t segment_room() const { return JournalBatch::segment_room(options_.smallest_segment()); }
  // Makes room() so large, waiting for the disk if that is more than is prepared. kFull: it cannot be had.
  Result<> reserve(uint64_t bytes);
  // The same, but it does not wait for a slow disk. A later call continues with the segments prepared by then.
  bool try_reserve(uint64_t bytes);
  // Of room(), what was let in and comes later: the shards of a worker share one journal, and each appends at its own
  // time. Kept by whoever promises.
  uint64_t promised() const { return promised_; }
  void promise(uint64_t bytes) { promised_ += bytes; }
  void redeem(uint64_t bytes) { promised_ -= bytes; }
  // The next segment is not prepared yet and the current one nearly full: an append may soon wait for the disk.
  bool starved() const {
    return pool_.ready_room() == 0 && !full() &&
           batch_.room() < promised_ + std::max<uint64_t>(current_.bytes / 4, segment_room() / 4 * 3);
  }
  // Deletes the segments that are kept for use again: others lack the space.
  void drop_spares() { pool_.drop_spares(); }
  // The disk has no space for the next segments; it is tried again until it has.
  bool full() const { return pool_.full() || room_limit_ != UINT64_MAX; }
  // Call it before each loop iteration's commands. While JournalOptions::space_is_low, the journal counts as full.
  void watch_space() {
    if (options_.space_is_low) [[unlikely]]
      measure_space();
  }
  // The free space at which that happens.
  uint64_t unusable_bytes() const { return options_.space_is_low ? kNearlyFullBytes : 0; }
  // The worker's part of the disk, as of its last measurement.
  const DiskShare& space() const { return space_; }
  void set_space(const DiskShare& space) {
    space_ = space;
    is_space_outdated_ = false;
    pool_.limit_size(space.journal_bytes / 4);
    if (!space.allows(DiskUse::kSpareSegments) && !pool_.full()) drop_spares();
  }
  // One of the worker's data files has changed its size or its free pages, so the worker should measure again.
  void outdate_space() { is_space_outdated_ = true; }
  bool is_space_outdated() const { return is_space_outdated_; }
  void set_disk_is_slow(bool slow) { disk_is_slow_ = slow; }
  // The worker's replicas should leave leading to others.
  bool disk_is_poor() const { return disk_is_slow_ || space_.in_reserve; }
  // Whether a write or sync has failed for good. Any thread.
  bool failed() const { return failure_.failed(); }
  Error failure() const { return failure_.error(); }

  // Disk space of segments that hold entries which are not released, of this journal alone: what a recovery would
  // read. Those of earlier starts: JournalRecovery::old.
  uint64_t bytes_in_use() const { return offsets_[closed_.size() + (current_.file ? 1 : 0)] - offsets_.front(); }
  // Of these, from that position on.
  uint64_t bytes_since(Position position) const {
    return position < end() ? linear_offset(end()) - linear_offset(position) : 0;
  }

 private:
  struct ClosedSegment {
    Segment segment;  // without its file: a descriptor less for each
    LastEntries last;
  };

  Journal(FileSystem& files, const std::string& directory, const SegmentHeader& header, const JournalOptions& options,
          std::shared_ptr<OldJournals> old);
  Result<> start();
  Result<Position> end_entry_slowly(std::string_view rest);
  Result<> make_room(uint64_t payload_bytes);
  Result<> take_segment();
  enum class Frames : bool { kSoFar, kAll };
  void write_batch(Frames frames);
  Result<> write_run(JournalBatch::Run& run, Frames frames);
  void retire_released();
  void erase_released(LastEntries& entries) const;
  uint64_t linear_offset(Position position) const;
  void measure_space();

  FileSystem& files_;
  const std::string directory_;
  const uint32_t first_segment_;
  const JournalOptions options_;
  const std::shared_ptr<OldJournals> old_;
  JournalFailure failure_;
  JournalSync syncer_;
  SegmentPool pool_;
  JournalBatch batch_;
  Segment current_;            // none before the first entry was written
  std::deque<Segment> taken_;  // the next ones, already part of the batch's room
  uint64_t promised_ = 0;
  uint64_t retained_ = 0;
  DiskShare space_;
  bool is_space_outdated_ = false;
  bool disk_is_slow_ = false;
  uint64_t room_limit_ = UINT64_MAX;
  int64_t space_measured_ms_ = 0;
  Position written_;
  std::deque<ClosedSegment> closed_;  // oldest first
  // If the segments were laid end to end: where each begins, from the oldest one in use, and where the last taken ends.
  std::deque<uint64_t> offsets_{0};
  uint32_t oldest_segment_ = first_segment_;
  std::vector<Position> released_;  // by shard
};

}  // namespace capstan::lmdb_store
