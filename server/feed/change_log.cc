#include "server/feed/change_log.h"

#include <fmt/format.h>
#include <spdlog/spdlog.h>

#include <algorithm>
#include <charconv>

namespace capstan::backup {
namespace {

constexpr size_t kBlockBytes = 32 << 10;
// A reader's first visit after a start reads a whole segment, so segments are small.
constexpr uint64_t kMaxFeedSegmentBytes = 4 << 20;
constexpr uint64_t kSegmentsPerLog = 16;
// While writes fail.
constexpr uint64_t kMaxUnwrittenBytes = 16 << 20;
constexpr int64_t kRetryWriteMs = 1000;

// 0 if it is not a segment's name.
uint64_t feed_segment_number(std::string_view name) {
  uint64_t number = 0;
  const char* const end = name.data() + name.size();
  return std::string_view(std::from_chars(name.data(), end, number).ptr, end) == ".feed" ? number : 0;
}

// After a failure, the checksums tell what was lost.
void sync_feed_files(lmdb_store::FileSystem& files, const std::vector<std::string>& paths,
                     const std::vector<std::string>& directories) {
  const auto report = [](const Result<>& synced) {
    if (!synced) spdlog::warn("cannot sync the change feed: {}", synced.error().message);
  };
  for (const std::string& path : paths) {
    // The worker may have deleted it meanwhile.
    if (const auto file = files.open(path, lmdb_store::FileSystem::Open::kExisting)) report((*file)->datasync());
  }
  for (const std::string& directory : directories) report(files.sync_directory(directory));
}

}  // namespace

ChangeLog::ChangeLog(lmdb_store::FileSystem& files, const std::string& shard_directory, const Clock& clock,
                     int64_t now_ms)
    : files_(files),
      shard_directory_(shard_directory),
      directory_(shard_directory + "/feed"),
      block_start_{clock},
      end_(clock) {
  recover(clock, now_ms);
  while (!obsolete_.empty()) delete_obsolete_file();
}

void ChangeLog::recover(const Clock& clock, int64_t now_ms) {
  const Result<std::vector<std::string>> names = files_.list(directory_);
  if (!names) return;
  for (const std::string& name : *names) {
    const uint64_t number = feed_segment_number(name);
    if (number == 0) continue;
    next_number_ = std::max(next_number_, number + 1);
    std::optional<FeedSegment> segment = FeedSegment::open(files_, directory_ + "/" + name);
    if (!segment || !clock.covers(segment->start().clock)) {
      obsolete_.push_back(directory_ + "/" + name);
      continue;
    }
    if (recording()) full_bytes_ += segments_.back().bytes();
    largest_bytes_ = std::max(largest_bytes_, segment->bytes());
    segments_.push_back(std::move(*segment));
  }
  if (!recording()) return;
  std::optional<LogPoint> reached = segments_.back().index(clock);
  if (!reached) {
    spdlog::warn("{}: the change feed ends before the stored data, and starts anew", directory_);
    return clear(clock);
  }
  block_start_ = std::move(*reached);
  add_segment(now_ms);
}

// --- writing

void ChangeLog::clear(const Clock& clock) {
  for (const FeedSegment& segment : segments_) obsolete_.push_back(segment.path());
  segments_.clear();
  block_ = std::string();
  full_bytes_ = largest_bytes_ = 0;
  block_newest_ms_ = failed_at_ms_ = 0;
  block_start_ = {clock};
  end_ = clock;
}

void ChangeLog::record(uint64_t max_bytes, int64_t now_ms) {
  max_bytes_ = max_bytes;
  if (!recording()) add_segment(now_ms);
}

void ChangeLog::add_segment(int64_t now_ms) {
  if (recording()) {
    segments_.back().close();
    full_bytes_ += segments_.back().bytes();
    largest_bytes_ = std::max(largest_bytes_, segments_.back().bytes());
  }
  segments_.emplace_back(files_, fmt::format("{}/{:016}.feed", directory_, next_number_++), block_start_, now_ms);
  new_files_ = true;
}

void ChangeLog::append(const Transaction& transaction, int64_t now_ms) {
  transaction.encode(block_);
  block_newest_ms_ = std::max(block_newest_ms_, transaction.time_ms);
  end_.set(transaction.dot.log, transaction.dot.number);
  if (block_.size() >= kBlockBytes) end_block(now_ms);
}

void ChangeLog::end_block(int64_t now_ms) {
  if (!block_.empty()) {
    segments_.back().add_block(std::exchange(block_start_, {end_, block_newest_ms_}), block_);
    block_newest_ms_ = 0;
    block_.clear();
    if (block_.capacity() > 4 * kBlockBytes) block_.shrink_to_fit();
  }
  write(now_ms);
  if (segments_.back().bytes() < std::clamp<uint64_t>(max_bytes_ / kSegmentsPerLog, kBlockBytes, kMaxFeedSegmentBytes))
    return;
  add_segment(now_ms);
  // A replay has no turns.
  trim(0);
  delete_obsolete_file();
}

Result<> ChangeLog::write_segments() {
  if (segments_.back().unwritten_bytes() == segments_.back().bytes()) {
    if (Result<> made = files_.make_directory(directory_); !made) return made;
  }
  if (failed_at_ms_ == 0) return segments_.back().write();
  for (FeedSegment& segment : segments_) {
    Result<> written = segment.write();
    segment.close();
    if (!written) return written;
  }
  new_files_ = true;
  return {};
}

// Readers that keep up see no gap on a full disk. When too much is in memory, the oldest segments make room.
void ChangeLog::write(int64_t now_ms) {
  const auto unwritten_bytes = [this] {
    uint64_t sum = 0;
    for (const FeedSegment& segment : segments_) sum += segment.unwritten_bytes();
    return sum;
  };
  Result<> written = write_segments();
  if (!written && failed_at_ms_ == 0) spdlog::warn("cannot write the change feed: {}", written.error().message);
  while (!written) {
    failed_at_ms_ = now_ms;
    if (obsolete_.empty() && (segments_.size() == 1 || unwritten_bytes() <= kMaxUnwrittenBytes)) return;
    if (obsolete_.empty()) drop_oldest();
    delete_obsolete_file();
    written = write_segments();
  }
  failed_at_ms_ = 0;
}

std::function<void()> ChangeLog::checkpoint(int64_t now_ms) {
  if (!recording()) return {};
  end_block(now_ms);
  std::vector<std::string> paths;
  for (FeedSegment& segment : segments_) {
    if (segment.take_unsynced()) paths.push_back(segment.path());
  }
  std::vector<std::string> directories;
  if (new_files_) directories = {directory_, shard_directory_};
  new_files_ = segments_.back().unwritten_bytes() != 0;
  return [&files = files_, paths = std::move(paths), directories = std::move(directories)] {
    sync_feed_files(files, paths, directories);
  };
}

// --- retention

// The largest segment does not count, so that one transaction above the limit causes no gap.
void ChangeLog::trim(int64_t before_ms) {
  while (segments_.size() > 1 && (bytes() - largest_bytes_ > max_bytes_ || segments_[1].created_ms() < before_ms))
    drop_oldest();
}

void ChangeLog::drop_oldest() {
  const uint64_t dropped_bytes = segments_.front().bytes();
  obsolete_.push_back(segments_.front().path());
  segments_.pop_front();
  full_bytes_ -= dropped_bytes;
  if (dropped_bytes < largest_bytes_) return;
  largest_bytes_ = 0;
  for (size_t i = 0; i + 1 < segments_.size(); ++i) largest_bytes_ = std::max(largest_bytes_, segments_[i].bytes());
}

void ChangeLog::delete_obsolete_file() {
  if (obsolete_.empty()) return;
  // It may never have been written. A file that stays is dropped again after the next start.
  static_cast<void>(files_.unlink(obsolete_.front()));
  obsolete_.pop_front();
}

void ChangeLog::turn(int64_t now_ms) {
  delete_obsolete_file();
  if (failed_at_ms_ != 0 && std::abs(now_ms - failed_at_ms_) >= kRetryWriteMs) write(now_ms);
}

// --- reading

ChangeLog::Visited ChangeLog::visit(const Clock& reader, Visitor visitor) {
  if (!reader.covers(block_start_.clock)) {
    size_t first = segments_.size();
    while (first > 0 && !reader.covers(segments_[first - 1].start().clock)) --first;
    if (first-- == 0) return Visited::kMissing;
    for (size_t index = first; index < segments_.size(); ++index) {
      const Visited visited = visit_segment(index, index == first ? &reader : nullptr, visitor);
      if (index + 1 < segments_.size()) segments_[index].close();
      if (visited == Visited::kPart) return visited;
      if (visited == Visited::kAll) continue;
      spdlog::warn("cannot read all changes of {}", segments_[index].path());
      return visited;
    }
  }
  visitor(block_start_, block_);
  return Visited::kAll;
}

// Without a reader it visits all blocks.
ChangeLog::Visited ChangeLog::visit_segment(size_t index, const Clock* reader, Visitor visitor) {
  FeedSegment& segment = segments_[index];
  if (!segment.indexed() && !segment.index(segments_[index + 1].start().clock)) return Visited::kMissing;
  const std::vector<FeedSegment::Block>& blocks = segment.blocks();
  auto block = blocks.begin();
  if (reader != nullptr && !blocks.empty()) {
    const auto is_covered = [reader](const FeedSegment::Block& each) { return reader->covers(each.start.clock); };
    block = std::prev(std::partition_point(blocks.begin(), blocks.end(), is_covered));
  }
  for (std::string transactions; block != blocks.end(); ++block) {
    if (!segment.read(block->offset, transactions)) return Visited::kMissing;
    if (!visitor(block->start, transactions)) return Visited::kPart;
  }
  return Visited::kAll;
}

}  // namespace capstan::backup
