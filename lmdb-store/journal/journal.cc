#include "lmdb-store/journal/journal.h"

#include <unistd.h>

#include <algorithm>
#include <utility>

#include "base/clock.h"
#include "lmdb-store/journal/journal_entry_reader.h"

namespace capstan::lmdb_store {
namespace {

// Not only different from every other journal's but unguessable, so that no payload can hold what a reader would take
// for a frame.
uint64_t random_identity() {
  uint64_t identity = 0;
  CHECK(::getentropy(&identity, sizeof identity) == 0);
  return identity;
}

}  // namespace

Result<std::unique_ptr<Journal>> Journal::open(FileSystem& files, const std::string& data_directory, uint32_t worker,
                                               const JournalOptions& options, const JournalRecovery& recovery) {
  const std::string directory = journal_directory(data_directory, worker);
  SegmentHeader header;
  header.identity = random_identity();
  CHECK(recovery.base < UINT32_MAX);
  header.start = recovery.base + 1;
  std::unique_ptr<Journal> journal(new Journal(files, directory, header, options, recovery.old));
  if (Result<> started = journal->start(); !started) return started.error();
  return journal;
}

Journal::Journal(FileSystem& files, const std::string& directory, const SegmentHeader& header,
                 const JournalOptions& options, std::shared_ptr<OldJournals> old)
    : files_(files),
      directory_(directory),
      first_segment_(header.start),
      options_(options),
      old_(std::move(old)),
      failure_(options.space_is_low != nullptr),
      syncer_(options_, position_of(header.start - 1, options.segment_bytes), failure_),
      pool_(files, directory, header, options_, syncer_.synced_position(), failure_),
      batch_({header.identity, options.segment_bytes, options.frame_bytes}, header.start - 1),
      written_(batch_.end()) {}

Journal::~Journal() = default;

Result<> Journal::start() {
  if (Result<> started = pool_.start(); !started) return started;
  Result<> first = take_segment();
  if (!first && first.error().code != ErrorCode::kFull) return first;
  return {};
}

Result<Position> Journal::end_entry_slowly(std::string_view rest) {
  Result<> possible = failure_.failed() ? Result<>(failure_.error()) : make_room(batch_.payload_bytes() + rest.size());
  if (!possible) {
    batch_.drop_entry();
    return possible.error();
  }
  // If one of these writes fails, the next write() reports it.
  return batch_.place_entry(rest, [this] {
    if (batch_.size() >= options_.batch_bytes) write_batch(Frames::kSoFar);
  });
}

// Segments that were taken for an entry are not given back if it fails. So a large entry takes none, unless it leaves
// space for the flush that will release it.
static bool would_fill_disk(uint64_t bytes, uint64_t room, const DiskSpace& disk) {
  constexpr uint64_t kLargeBytes = 2 << 20;
  return bytes > room + kLargeBytes && !disk.allows(DiskUse::kLargeEntry, bytes - room);
}

Result<> Journal::make_room(uint64_t payload_bytes) {
  const uint64_t cost = batch_.entry_cost(payload_bytes);
  if (would_fill_disk(cost, batch_.room(), space_)) return Error{ErrorCode::kFull, "the disk is nearly full"};
  while (batch_.room() < cost) {
    if (Result<> taken = take_segment(); !taken) return taken;
  }
  return {};
}

void Journal::measure_space() {
  // Enough for elections, and less than any write asks for.
  constexpr uint64_t kRoomWhileLow = 48 << 10;
  const int64_t now_ms = monotonic_ms();
  if (std::exchange(space_measured_ms_, now_ms) == now_ms) return;
  const bool low = options_.space_is_low();
  if (low && room_limit_ == UINT64_MAX) drop_spares();
  room_limit_ = low ? kRoomWhileLow : UINT64_MAX;
}

Result<> Journal::reserve(uint64_t bytes) {
  if (bytes > room_limit_ || would_fill_disk(bytes, room(), space_))
    return Error{ErrorCode::kFull, "the disk is nearly full"};
  while (room() < bytes) {
    if (Result<> taken = take_segment(); !taken) return taken;
  }
  return {};
}

bool Journal::try_reserve(uint64_t bytes) {
  while (room() < bytes) {
    if (bytes > room_limit_ || !pool_.is_ready_soon() || !take_segment()) return false;
  }
  return true;
}

Result<> Journal::take_segment() {
  Result<Segment> segment = pool_.take();
  if (!segment) return segment.error();
  batch_.add_segment(segment->bytes);
  offsets_.push_back(offsets_.back() + segment->bytes);
  taken_.push_back(std::move(*segment));
  return {};
}

Result<Position> Journal::write() {
  if (failure_.failed()) return failure_.error();
  if (batch_.empty()) return written_;
  write_batch(Frames::kAll);
  if (failure_.failed()) return failure_.error();
  written_ = batch_.end();
  if (!closed_.empty()) retire_released();
  return written_;
}

void Journal::write_batch(Frames frames) {
  batch_.finish(synced());
  for (JournalBatch::Run& run : batch_.runs()) {
    if (failure_.failed()) break;
    if (Result<> done = write_run(run, frames); !done) failure_.fail(done.error());
  }
  batch_.reset();
}

Result<> Journal::write_run(JournalBatch::Run& run, Frames frames) {
  if (run.begin == run.end) return {};  // what comes before the journal's first segment
  if (run.segment != current_.number) {
    CHECK(!taken_.empty() && taken_.front().number == run.segment);
    current_ = std::exchange(taken_.front(), {});
    taken_.pop_front();
  }
  const std::string_view bytes = batch_.bytes(run);
  if (Result<> done = current_.file->overwrite(bytes, run.offset); !done) return done;
  // The frames so far may end within an entry, which no sync must claim.
  syncer_.wrote(current_.file, frames == Frames::kAll ? position_of(run.segment, run.offset + bytes.size()) : written_);
  if (&run != &batch_.runs().back())
    closed_.push_back({{current_.number, nullptr, current_.bytes}, std::move(run.last)});
  return {};
}

Result<> Journal::sync() {
  if (failure_.failed()) return failure_.error();
  return syncer_.sync();
}

void Journal::request_sync() {
  if (!failure_.failed()) syncer_.request();
}

void Journal::release(ShardId shard, Position position) {
  if (shard >= released_.size()) released_.resize(shard + 1, 0);
  released_[shard] = std::max(released_[shard], position);
  retire_released();
  if (old_->release(shard, position)) {
    pool_.run([old = old_] { old->remove_released(); });
  }
}

Result<> Journal::read(ShardId shard, std::span<const Position> positions, const EntryCallback& callback) {
  if (!positions.empty() && positions.back() >= written_) {
    if (const Result<Position> done = write(); !done) return done.error();
  }
  JournalEntryReader reader(files_, [this, shard](uint32_t segment) {
    return segment >= first_segment_ ? segment_path(directory_, segment) : old_->path_of(shard, segment);
  });
  return reader.read(positions, callback);
}

bool Journal::kept_for(ShardId shard) const {
  if (closed_.empty()) return false;
  const LastEntries& last = closed_.front().last;
  return std::any_of(last.begin(), last.end(), [shard](const auto& entry) { return entry.first == shard; });
}

// From the oldest on, without leaving gaps, so that recovery knows a missing segment for what it is.
void Journal::retire_released() {
  while (!closed_.empty()) {
    LastEntries& last = closed_.front().last;
    erase_released(last);
    if (!last.empty()) return;
    pool_.retire(std::move(closed_.front().segment));
    closed_.pop_front();
    offsets_.pop_front();
    ++oldest_segment_;
  }
}

void Journal::erase_released(LastEntries& entries) const {
  std::erase_if(entries, [this](const auto& entry) {
    return entry.first < released_.size() && entry.second < released_[entry.first];
  });
}

uint64_t Journal::linear_offset(Position position) const {
  if (segment_of(position) < oldest_segment_) return offsets_.front();
  return offsets_[segment_of(position) - oldest_segment_] + offset_of(position);
}

Result<> Journal::close() {
  if (const Result<Position> done = write(); !done) return done.error();
  if (Result<> done = sync(); !done) return done;
  if (!current_.file && !taken_.empty()) current_ = std::move(taken_.front());  // unused, but perhaps a large spare
  taken_.clear();
  if (Result<> done = pool_.close(std::max(current_.number, first_segment_)); !done) return done;
  old_->remove_released();
  LastEntries needed = batch_.last_entries();
  erase_released(needed);
  const bool is_large = current_.bytes > options_.smallest_segment();
  return is_large && closed_.empty() && needed.empty() ? pool_.replace_by_stub(current_.number) : Result<>();
}

}  // namespace capstan::lmdb_store
