#include "server/replication/writers/record_log.h"

#include <algorithm>
#include <utility>

#include "base/bytes.h"
#include "base/check.h"
#include "base/hash.h"
#include "server/replication/writers/writer_journal.h"

namespace capstan {

using lmdb_store::Position;

void RecordLog::Records::add(std::string_view record, const SharedBytes* shared) {
  if (record.size() >= kLargeBytes && ends.empty()) [[unlikely]] {
    large = shared != nullptr ? *shared : SharedBytes(std::string(record));
  } else {
    if (!large.empty()) [[unlikely]]
      bytes = std::exchange(large, {}).view();
    bytes.append(record);
  }
  CHECK(view().size() <= UINT32_MAX);
  ends.push_back(static_cast<uint32_t>(view().size()));
}

void RecordLog::Records::release() {
  std::string().swap(bytes);
  large = {};
  std::vector<uint32_t>().swap(ends);
}

uint64_t RecordLog::Records::checksum() const { return hash64(view(), ends.size()); }

const RecordLog::Chunk& RecordLog::chunk_of(uint64_t number) const {
  CHECK(number > base_ && number <= last_, "the record is in the log");
  if (number >= chunks_.back().first) return chunks_.back();
  const Chunk& recent = chunks_[std::min(recent_chunk_, chunks_.size() - 1)];
  if (number >= recent.first && number <= recent.last) return recent;
  const auto found = std::partition_point(chunks_.begin(), chunks_.end(),
                                          [number](const Chunk& chunk) { return chunk.last < number; });
  recent_chunk_ = static_cast<size_t>(found - chunks_.begin());
  return *found;
}

inline const RecordLog::Records& RecordLog::records_of(const Chunk& chunk) const {
  if (chunk.evicted() && cached_first_ != chunk.first) load(chunk);
  return chunk.evicted() ? cache_ : chunk.records;
}

const SharedBytes* RecordLog::shared_at(uint64_t number) const {
  const Records& records = records_of(chunk_of(number));
  return records.large.empty() ? nullptr : &records.large;
}

std::string_view RecordLog::at(uint64_t number) const {
  const Chunk& chunk = chunk_of(number);
  const Records& records = records_of(chunk);
  const size_t index = number - chunk.first;
  const uint32_t begin = index == 0 ? 0 : records.ends[index - 1];
  return records.view().substr(begin, records.ends[index] - begin);
}

void RecordLog::load(const Chunk& chunk) const {
  CHECK(source_.journal != nullptr);
  std::vector<Position> positions{chunk.position};
  for (Decoder deltas(chunk.deltas); deltas.remaining() > 0;) positions.push_back(positions.back() + deltas.varint());
  cache_.bytes.clear();
  cache_.large = {};
  cache_.ends.clear();
  const Result<> read = source_.journal->read(source_.shard, positions, [this](const lmdb_store::JournalEntry& entry) {
    Decoder in(entry.payload);
    in.u64();  // the log
    if (entry.type == kWriterRecordEntry) {
      cache_.add(in.rest());
    } else {
      in.varint();  // the first number
      while (in.ok() && in.remaining() > 0) cache_.add(in.bytes());
    }
    return Result<>();
  });
  CHECK(read.ok(), "cannot read records back from the journal: " + read.error().message);
  CHECK(cache_.checksum() == chunk.checksum, "the journal is damaged after position " + std::to_string(chunk.position));
  cached_first_ = chunk.first;
}

void RecordLog::add(std::string_view record, Position position, const SharedBytes* shared) {
  // The records of one entry stay in one chunk.
  const bool same_entry = position != 0 && position == last_position_;
  const bool full = !sealed_ && !same_entry && chunks_.back().bytes + record.size() > kChunkBytes;
  if (full) seal();
  if (std::exchange(sealed_, false)) {
    chunks_.push_back({.first = last_ + 1, .bytes_before = added_bytes_, .position = position});
    if (full && record.size() < kLargeBytes) chunks_.back().records.bytes.reserve(kChunkBytes);
  } else if (position != last_position_) {
    Encoder(chunks_.back().deltas).varint(position - last_position_);
  }
  Chunk& chunk = chunks_.back();
  chunk.records.add(record, shared);
  chunk.last = ++last_;
  chunk.bytes += kEntryOverhead + record.size();
  added_bytes_ = chunk.bytes_before + chunk.bytes;
  last_position_ = position;
}

void RecordLog::seal() {
  if (std::exchange(sealed_, true)) return;
  Chunk& chunk = chunks_.back();
  chunk.deltas.shrink_to_fit();
  chunk.records.bytes.shrink_to_fit();
  chunk.records.ends.shrink_to_fit();
}

void RecordLog::cut(uint64_t to) {
  base_ = std::clamp(to, base_, last_);
  while (!chunks_.empty() && chunks_.front().last <= base_) chunks_.pop_front();
  if (chunks_.empty()) sealed_ = true;
}

void RecordLog::replace_tail(RecordLog copy) {
  copy.cut(base_);
  CHECK(copy.last_ == last_);
  for (; !chunks_.empty() && chunks_.back().last > copy.base_; chunks_.pop_back()) {
    CHECK(std::max(chunks_.back().first - 1, base_) >= copy.base_, "the copy begins with a chunk");
    added_bytes_ = chunks_.back().bytes_before;
  }
  for (Chunk& chunk : copy.chunks_) {
    chunk.bytes_before = added_bytes_;
    added_bytes_ += chunk.bytes;
    if (chunk.evicted()) note_evicted(chunk);
    chunks_.push_back(std::move(chunk));
  }
  sealed_ = true;
  drop_read_cache();
}

uint64_t RecordLog::bytes_above(uint64_t number) const {
  const uint64_t first = std::max(number, base_) + 1;
  if (first > last_) return 0;
  const Chunk& chunk = chunk_of(first);
  return added_bytes_ - chunk.bytes_before - chunk.bytes * (first - chunk.first) / (chunk.last - chunk.first + 1);
}

uint64_t RecordLog::evictable_bytes(uint64_t settled) const { return bytes_above(std::max(settled, last_evicted_)); }

void RecordLog::evict_above(uint64_t settled) {
  seal();
  for (auto chunk = chunks_.rbegin(); chunk != chunks_.rend() && chunk->last > settled && !chunk->evicted(); ++chunk) {
    chunk->checksum = chunk->records.checksum();
    chunk->records.release();
    note_evicted(*chunk);
  }
}

void RecordLog::note_evicted(const Chunk& chunk) {
  first_evicted_ = last_evicted_ > base_ ? std::min(first_evicted_, chunk.first) : chunk.first;
  last_evicted_ = std::max(last_evicted_, chunk.last);
}

void RecordLog::drop_read_cache() {
  cache_.release();
  cached_first_ = 0;
}

uint64_t RecordLog::memory_bytes() const {
  uint64_t bytes = cache_.memory_bytes();
  for (const Chunk& chunk : chunks_) bytes += sizeof(Chunk) + chunk.deltas.capacity() + chunk.records.memory_bytes();
  return bytes;
}

uint64_t RecordLog::shared_bytes() const {
  uint64_t bytes = cache_.large.size();
  for (const Chunk& chunk : chunks_) bytes += chunk.records.large.size();
  return bytes;
}

uint64_t RecordLog::first_pinned(uint64_t settled) const {
  const uint64_t needed = last_evicted_ > base_ ? std::min(first_evicted_, settled + 1) : settled + 1;
  const uint64_t first = std::max(needed, base_ + 1);
  return first > last_ ? first : std::max(chunk_of(first).first, base_ + 1);
}

Position RecordLog::pinned_position(uint64_t settled) const {
  const uint64_t first = first_pinned(settled);
  return first > last_ ? UINT64_MAX : chunk_of(first).position;
}

}  // namespace capstan
