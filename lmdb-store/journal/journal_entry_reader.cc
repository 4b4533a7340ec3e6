#include "lmdb-store/journal/journal_entry_reader.h"

#include <algorithm>

namespace capstan::lmdb_store {
namespace {

Error unreadable_entry(Position position) {
  return {ErrorCode::kCorrupt, "no valid entry at journal position " + std::to_string(position)};
}

}  // namespace

Result<> JournalEntryReader::read(std::span<const Position> positions, const EntryCallback& callback) {
  for (remaining_ = positions; !remaining_.empty(); remaining_ = remaining_.subspan(1)) {
    const Result<JournalEntry> entry = entry_at(remaining_.front());
    if (!entry) return entry.error();
    if (Result<> done = callback(*entry); !done) return done;
  }
  return {};
}

Result<JournalEntry> JournalEntryReader::entry_at(Position position) {
  parts_.clear();
  bool has_reserved = false;
  for (Position at = position;;) {
    const Result<std::string_view> head = bytes_at(at, kEntryHeaderBytes);
    if (!head) return head.error();
    const EntryHeader header = load_entry_header(head->data());
    const bool begins = header.part == Part::kWhole || header.part == Part::kFirst;
    if (header.type == 0 || header.bytes > kMaxFrameBytes || begins != (at == position)) return unreadable_entry(at);
    const Result<std::string_view> payload = bytes_at(at + kEntryHeaderBytes, header.bytes);
    if (!payload) return payload.error();
    if (header.part == Part::kWhole) return JournalEntry{header.type, header.shard, position, *payload};
    parts_.append(*payload);
    if (header.part == Part::kMiddle && parts_.size() >= kMaxFrameBytes && !std::exchange(has_reserved, true))
      parts_.reserve(parts_.size() + bytes_behind(at + kEntryHeaderBytes + header.bytes));
    if (header.part == Part::kLast) return JournalEntry{header.type, header.shard, position, parts_};
    const Result<Position> next = next_part(at + kEntryHeaderBytes + header.bytes);
    if (!next) return next.error();
    at = *next;
  }
}

// Returns the size of the entry's remaining parts, so that their buffer need not grow by copying. The caller meets and
// reports any error itself.
uint64_t JournalEntryReader::bytes_behind(Position end_of_part) {
  for (uint64_t bytes = 0;;) {
    const Result<Position> at = next_part(end_of_part);
    if (!at) return bytes;
    const Result<std::string_view> head = bytes_at(*at, kEntryHeaderBytes);
    if (!head) return bytes;
    const EntryHeader header = load_entry_header(head->data());
    if (header.bytes > kMaxFrameBytes) return bytes;
    bytes += header.bytes;
    if (header.part != Part::kMiddle) return bytes;
    end_of_part = *at + kEntryHeaderBytes + header.bytes;
  }
}

// A part that is not the last one ends its frame; the next one begins the following frame that has entries.
Result<Position> JournalEntryReader::next_part(Position end_of_part) {
  Position frame = align_frame(end_of_part);
  const Result<std::string_view> header = bytes_at(frame, kFrameHeaderBytes);
  if (!header) return header.error();
  if (peek_frame(header->data()).ends_segment) frame = position_of(segment_of(frame) + 1, kSegmentHeaderBytes);
  return frame + kFrameHeaderBytes;
}

Result<std::string_view> JournalEntryReader::bytes_at(Position position, size_t size) {
  constexpr uint64_t kReadAhead = 512;
  constexpr uint64_t kLargestGap = 4096;
  if (position >= window_begin_ && position + size <= window_begin_ + window_.size()) {
    return std::string_view(window_).substr(position - window_begin_, size);
  }
  if (!file_ || segment_of(position) != segment_of(window_begin_)) {
    Result<std::unique_ptr<File>> opened = files_.open(path_(segment_of(position)), FileSystem::Open::kExisting);
    if (!opened) return opened.error();
    file_ = std::move(*opened);
  }
  Position end = position + size;
  for (const Position next : remaining_) {
    if (next > end + kLargestGap || next > position + kMaxFrameBytes) break;
    end = std::max(end, next);
  }
  window_begin_ = position;
  window_.resize(end - position + kReadAhead);
  const Result<size_t> got = file_->pread(window_.data(), window_.size(), offset_of(position));
  window_.resize(got ? *got : 0);
  if (!got) return got.error();
  if (*got < size) return unreadable_entry(position);
  return std::string_view(window_).substr(0, size);
}

}  // namespace capstan::lmdb_store
