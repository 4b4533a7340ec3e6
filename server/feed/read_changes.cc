#include "server/feed/read_changes.h"

#include <algorithm>

#include "formats/feed/transfer_marks.h"

namespace capstan::backup {
namespace {

constexpr size_t kMaxRepeatedBytes = 256 << 20;

Error older_state() { return {ErrorCode::kInvalid, "GAP the source has gone back to an older state"}; }

class FrameBuilder {
 public:
  FrameBuilder(const Clock& reader, size_t bytes) : reader_(reader), bytes_(bytes) { frame_.from = reader; }

  // Returns whether the frame needs more.
  bool add(const LogPoint& start, std::string_view transactions) {
    Clock& at = frame_.next.clock;
    if (std::exchange(first_block_, false)) {
      at = start.clock;
      newest_skipped_ms_ = start.newest_ms;
    }
    Decoder in(transactions);
    bool skipping = frame_.transactions.empty();
    for (Transaction each; each.decode(in); at.set(each.dot.log, each.dot.number)) {
      frame_.time_ms = std::max(frame_.time_ms, each.time_ms);
      if (!reader_.covers(each.dot)) {
        if (std::exchange(skipping, false)) frame_.from = at;
      } else if (skipping) {
        transactions = transactions.substr(transactions.size() - in.remaining());
        newest_skipped_ms_ = std::max(newest_skipped_ms_, each.time_ms);
      } else {
        note_repeated(each.changes);
      }
    }
    frame_.transactions += transactions;
    return repeated_bytes_ <= kMaxRepeatedBytes && (frame_.transactions.size() < bytes_ || !complete());
  }

  bool complete() const { return frame_.next.clock.covers(reader_); }
  // The reader has crossed a merge, so it would apply the repeated flush to the acquired slots too.
  bool repeats_flush_before_merge() const { return repeats_flush_before_merge_; }
  int64_t newest_skipped_ms() const { return newest_skipped_ms_; }
  Frame take() { return std::move(frame_); }

 private:
  void note_repeated(std::string_view changes) {
    repeated_bytes_ += changes.size();
    Decoder in(changes);
    for (Change change; change.decode(in);) {
      repeats_flush_ |= change.type == Change::Type::kClear && change.database < kUserDatabases;
      const std::optional<TransferMark> mark = TransferMark::decode(change);
      repeats_flush_before_merge_ |= repeats_flush_ && mark && mark->step == TransferMark::Step::kAcquisition;
    }
  }

  const Clock& reader_;
  const size_t bytes_;
  Frame frame_;
  bool first_block_ = true;
  int64_t newest_skipped_ms_ = 0;
  size_t repeated_bytes_ = 0;
  bool repeats_flush_ = false;
  bool repeats_flush_before_merge_ = false;
};

}  // namespace

Result<Frame> read_changes(ChangeLog& log, const FeedCursor& cursor, size_t bytes) {
  const Clock& reader = cursor.clock.empty() ? log.end() : cursor.clock;
  if (!log.end().covers(reader)) return older_state();
  FrameBuilder builder(reader, bytes);
  const ChangeLog::Visited visited = log.visit(
      reader, [&](const LogPoint& start, std::string_view transactions) { return builder.add(start, transactions); });
  if (visited == ChangeLog::Visited::kMissing || !builder.complete())
    return Error{ErrorCode::kNotFound, "GAP the source no longer has the changes that come next"};
  if (builder.repeats_flush_before_merge())
    return Error{ErrorCode::kNotFound, "GAP a failover has reordered a flush just before a merge"};
  if (!cursor.clock.empty() && builder.newest_skipped_ms() > cursor.newest_ms) return older_state();
  Frame frame = builder.take();
  frame.caught_up = visited == ChangeLog::Visited::kAll;
  frame.next.newest_ms = std::max({cursor.newest_ms, frame.time_ms, builder.newest_skipped_ms()});
  frame.next.snapshot = cursor.snapshot;
  return frame;
}

}  // namespace capstan::backup
