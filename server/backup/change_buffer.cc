#include "server/backup/change_buffer.h"

#include <algorithm>

namespace capstan::backup {

void ChangeBuffer::reset(const Clock& clock) {
  chunks_.clear();
  end_ = clock;
  bytes_ = 0;
}

void ChangeBuffer::append(const Transaction& transaction, int64_t now_ms) {
  constexpr size_t kChunkSize = 32 << 10;
  if (chunks_.empty() || chunks_.back().transactions.size() >= kChunkSize) {
    if (!chunks_.empty()) chunks_.back().transactions.shrink_to_fit();
    chunks_.push_back({end_, now_ms, {}});
  }
  Chunk& chunk = chunks_.back();
  const size_t before = chunk.transactions.size();
  transaction.encode(chunk.transactions);
  chunk.appended_ms = now_ms;
  bytes_ += chunk.transactions.size() - before;
  end_.set(transaction.dot.log, transaction.dot.number);
}

// The oldest chunk does not count, so that a transaction larger than the limit can still be read.
void ChangeBuffer::trim(uint64_t max_bytes, int64_t before_ms) {
  while (chunks_.size() > 2) {
    const uint64_t rest = bytes_ - chunks_.front().transactions.size();
    if (rest <= max_bytes && chunks_.front().appended_ms >= before_ms) return;
    bytes_ = rest;
    chunks_.pop_front();
  }
}

bool ChangeBuffer::read(const Clock& reader, size_t bytes, Frame& frame) const {
  if (!end_.covers(reader)) return false;
  Clock& at = frame.next.clock;
  frame.from = at = reader;
  frame.caught_up = reader.covers(end_);
  if (frame.caught_up) return true;
  auto chunk = std::partition_point(chunks_.begin(), chunks_.end(),
                                    [&](const Chunk& each) { return reader.covers(each.start); });
  if (chunk == chunks_.begin()) return false;
  at = (--chunk)->start;
  for (; chunk != chunks_.end() && (frame.transactions.size() < bytes || !at.covers(reader)); ++chunk) {
    Decoder in(chunk->transactions);
    std::string_view unread = chunk->transactions;
    bool skipping = frame.transactions.empty();
    for (Transaction transaction; transaction.decode(in); at.set(transaction.dot.log, transaction.dot.number)) {
      frame.time_ms = std::max(frame.time_ms, transaction.time_ms);
      if (skipping && reader.covers(transaction.dot)) {
        unread.remove_prefix(unread.size() - in.remaining());
      } else if (std::exchange(skipping, false)) {
        frame.from = at;
      }
    }
    frame.transactions += unread;
  }
  frame.caught_up = chunk == chunks_.end();
  return true;
}

int64_t ChangeBuffer::newest_covered_ms(const Clock& reader) const {
  const auto after = std::partition_point(chunks_.begin(), chunks_.end(), [&](const Chunk& each) {
    return reader.covers(each.start) && reader != each.start;
  });
  if (after == chunks_.begin()) return 0;
  int64_t newest_ms = 0;
  Decoder in(std::prev(after)->transactions);
  for (Transaction transaction; transaction.decode(in);) {
    if (reader.covers(transaction.dot)) newest_ms = std::max(newest_ms, transaction.time_ms);
  }
  return newest_ms;
}

}  // namespace capstan::backup
