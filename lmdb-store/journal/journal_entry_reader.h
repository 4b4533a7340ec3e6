// Reads single entries back from the journal's segments by position, while the node runs. Frames are not read whole, so
// their checksums are not verified: the caller keeps a checksum of what it expects.
#pragma once

#include <functional>
#include <memory>
#include <span>
#include <string>
#include <string_view>
#include <utility>

#include "lmdb-store/journal/journal_recovery.h"

namespace capstan::lmdb_store {

class JournalEntryReader {
 public:
  using SegmentPath = std::function<std::string(uint32_t segment)>;

  JournalEntryReader(FileSystem& files, SegmentPath path) : files_(files), path_(std::move(path)) {}

  // Positions ascend; neighbours are read with one system call. An error of the callback ends it and is returned.
  Result<> read(std::span<const Position> positions, const EntryCallback& callback);

 private:
  Result<JournalEntry> entry_at(Position position);
  uint64_t bytes_behind(Position end_of_part);
  Result<Position> next_part(Position end_of_part);
  // The view is valid until the next call.
  Result<std::string_view> bytes_at(Position position, size_t size);

  FileSystem& files_;
  const SegmentPath path_;
  std::span<const Position> remaining_;
  std::unique_ptr<File> file_;  // the segment of window_begin_
  Position window_begin_ = 0;
  std::string window_;
  std::string parts_;  // the payload of an entry that spans frames
};

}  // namespace capstan::lmdb_store
