// Cuts the feeds of several shards so that every transaction across shards is whole or absent (docs/internals/tools.md,
// "Consistent points"). It goes by the feeds' marks and needs no clocks. It does no I/O.
//
// The cut is a prefix of each feed, plus the *early commits*: those behind a prefix whose decision is inside the home
// shard's. Their keys were locked from the prepare on, so they can be applied ahead of the records before them.
// Prefixes alone would not do, because transactions may overlap without end.
//
// A decision enters the cut once the cut has its prepares and the commits have been received, and a commit enters after
// its decision. Both rules follow the order of real time, so they cannot deadlock. A part that is still missing after a
// later frame of its shard was caught up lies before the start. Frames must therefore be added in the order of reading.
//
// A prefix stops before a handover (handover.h) until the caller crosses it. No transaction is open in its two shards
// there. A split adds a feed as soon as its release is received, and that feed's prefix stays empty until the crossing.
#pragma once

#include <deque>
#include <map>
#include <memory>
#include <set>
#include <vector>

#include "formats/feed/feed_messages.h"
#include "formats/feed/part_marks.h"
#include "tools/backup/handover.h"

namespace capstan::backup {

// The changes by transaction ID. They are empty until the commit has been received.
using EarlyCommits = std::map<std::string, std::string>;

class FeedCut {
 public:
  // Several feeds may read one shard. A whole cut has them at the same place.
  struct Start {
    ShardId shard = 0;
    FeedCursor cursor;
    int64_t time_ms = 0;
    EarlyCommits early = {};
  };
  enum class From : uint8_t {
    kCut,       // the starts are a cut that was whole
    kAnywhere,  // the cut becomes whole only after every feed has caught up
    kCopy,      // during a copy: only handovers stop a prefix, and transactions across shards may be split
  };

  // No feed's prefix will pass a record of `until_ms` or later.
  FeedCut(const std::vector<Start>& starts, From from, int64_t until_ms = INT64_MAX);

  // --- input; a feed is named by its index among the starts, which those of new shards follow
  size_t feeds() const { return feeds_.size(); }
  std::optional<size_t> feed_of(ShardId shard) const;
  const FeedCursor& next_read(size_t feed) const { return feeds_[feed].received; }
  // False while the feed is far ahead of the cut, and another feed has more to read.
  bool wants_frame(size_t feed) const;
  // Skips the records that it has. Returns false, and ignores the frame, if it follows a gap.
  bool add(size_t feed, const Frame& frame);
  // The time up to which the feed has been received; INT64_MAX if it has ended.
  int64_t received_ms(size_t feed) const { return feeds_[feed].has_ended ? INT64_MAX : feeds_[feed].received_ms; }
  // The time of the oldest decision that lacks a commit; INT64_MAX if none does.
  int64_t oldest_incomplete_ms() const;

  // --- output
  // Moves the cut as far as possible, but past no record of `limit_ms` or later.
  void advance(int64_t limit_ms = INT64_MAX);
  // A handover that is next in all feeds of its shards, and earlier than the limit.
  std::optional<Handover> next_handover(int64_t limit_ms = INT64_MAX) const;
  // Lets it enter. Precondition: it is next_handover(). Call take() before, because the shards' slots change here.
  void cross(const Handover& handover);
  bool holds_handover() const;
  // The records that have entered the feed's prefix since the last call.
  Frame take(size_t feed);
  // Apply these after the last frame that was taken. Later frames repeat them.
  const EarlyCommits& early_commits(size_t feed) const { return feeds_[feed].early; }
  bool is_whole() const;
  // Whether a prefix ends among concurrent writes that a failover has reordered. The cut is then not whole.
  bool is_inside_reordering() const;
  // The earliest time at which a prefix stops before a received record; INT64_MAX if none does.
  int64_t stopped_at_ms() const;

 private:
  struct Entry {
    Dot dot;
    int64_t time_ms = 0;
    std::string changes;
    std::optional<PartMark> mark;  // never of a repeated record
    uint64_t frame = 0;            // the number of the frame that brought it
    bool repeated = false;
    bool may_end_prefix = true;                     // false if repeated records must follow (read_changes.h)
    std::shared_ptr<const Handover> handover = {};  // never of a repeated record
  };

  struct Feed {
    ShardId shard = 0;
    std::vector<size_t> siblings;  // the other feeds of the shard

    bool has_begun = true;  // false until its split is crossed

    // What has been received.
    bool has_ended = false;  // with the release of a merge
    size_t handovers = 0;    // among the held records
    FeedCursor received;
    int64_t received_ms = 0;
    bool repeating = false;
    bool past_until = false;
    bool caught_up = false;
    uint64_t caught_up_frame = 0;  // the latest
    std::set<std::string> open;    // the transactions that were prepared at that frame's end

    // The records between the prefix and `received`, and their marks by ID.
    std::deque<Entry> held;
    size_t held_bytes = 0;
    std::set<std::string> prepares;
    std::set<std::string> decisions;
    std::map<std::string, const Entry*> outcomes;  // commits and aborts

    // The prefix.
    Clock clock;
    int64_t time_ms = 0;
    bool inside_reordering = false;
    EarlyCommits early;
    Clock taken;
    std::string untaken;

    // A transaction that was under way at the start ends by the first caught-up frame, or is open there. So the cut is
    // whole once the prefix has that frame, and the outcomes of those that were open.
    bool needs_catch_up = false;
    uint64_t first_caught_up_frame = 0;
    std::set<std::string> open_at_start;
  };

  void add_feed(const Start& start);
  void hold(Feed& feed, Entry entry);
  bool are_all_known(const std::vector<ShardId>& shards, const Entry& entry) const;
  bool stands_before(ShardId shard, const Handover& handover, int64_t limit_ms) const;
  void note_caught_up(Feed& feed, const Frame& frame) const;
  bool may_enter(const Feed& feed, const Entry& entry) const;
  bool has_outcomes(const Entry& decision) const;
  void enter_first(Feed& feed);
  void enter_mark(Feed& feed, const PartMark& mark);
  bool is_whole(const Feed& feed) const;
  std::vector<size_t> feeds_of(const std::vector<ShardId>& shards) const;

  const From from_;
  const int64_t until_ms_;
  std::deque<Feed> feeds_;  // adding one keeps references valid
  std::multimap<ShardId, size_t> by_shard_;
  uint64_t frames_ = 0;
};

}  // namespace capstan::backup
