#include "tools/backup/feed_cut.h"

#include <algorithm>

namespace capstan::backup {

using Step = PartMark::Step;

FeedCut::FeedCut(const std::vector<Start>& starts, From from, int64_t until_ms) : from_(from), until_ms_(until_ms) {
  for (const Start& start : starts) {
    add_feed(start);
    feeds_.back().needs_catch_up = from == From::kAnywhere && starts.size() > 1;
  }
}

void FeedCut::add_feed(const Start& start) {
  const size_t index = feeds_.size();
  Feed& feed = feeds_.emplace_back();
  feed.shard = start.shard;
  feed.siblings = feeds_of({start.shard});
  for (const size_t sibling : feed.siblings) feeds_[sibling].siblings.push_back(index);
  by_shard_.emplace(start.shard, index);
  feed.received = start.cursor;
  feed.clock = feed.taken = start.cursor.clock;
  feed.received_ms = feed.time_ms = start.time_ms;
  feed.early = start.early;
}

std::optional<size_t> FeedCut::feed_of(ShardId shard) const {
  const auto found = by_shard_.find(shard);
  return found == by_shard_.end() ? std::nullopt : std::optional(found->second);
}

std::vector<size_t> FeedCut::feeds_of(const std::vector<ShardId>& shards) const {
  std::vector<size_t> found;
  for (const ShardId shard : shards) {
    for (auto [at, end] = by_shard_.equal_range(shard); at != end; ++at) found.push_back(at->second);
  }
  return found;
}

// --- input

bool FeedCut::wants_frame(size_t feed) const {
  constexpr size_t kHeldBytes = 8 << 20;
  const auto is_far_ahead = [](const Feed& each) { return each.held_bytes > kHeldBytes; };
  const auto can_wait = [&](const Feed& each) { return each.caught_up || !each.has_begun || is_far_ahead(each); };
  return !is_far_ahead(feeds_[feed]) || std::ranges::all_of(feeds_, can_wait);
}

// A new record may have overwritten known ones, which are then applied again.
bool FeedCut::add(size_t index, const Frame& frame) {
  Feed& feed = feeds_[index];
  Clock& known = feed.received.clock;
  if (!known.covers(frame.from)) return false;
  ++frames_;
  Clock at = frame.from;
  bool has_all_known = at.covers(known);
  Decoder in(frame.transactions);
  for (Transaction each; each.decode(in);) {
    at.set(each.dot.log, each.dot.number);
    has_all_known = has_all_known || at.covers(known);
    const bool repeated = known.covers(each.dot);
    if (repeated && !feed.repeating) continue;
    feed.repeating = !has_all_known;
    if (!repeated) feed.received_ms = std::max(feed.received_ms, each.time_ms);
    Entry entry{each.dot, each.time_ms, std::string(each.changes), std::nullopt, frames_, repeated, has_all_known};
    if (!repeated && from_ != From::kCopy) entry.mark = PartMark::of(each.changes);
    if (const auto handover = repeated ? std::nullopt : Handover::of(each))
      entry.handover = std::make_shared<Handover>(*handover);
    hold(feed, std::move(entry));
  }
  known.merge(at);
  feed.received.newest_ms = std::max(feed.received.newest_ms, frame.next.newest_ms);
  feed.caught_up = has_all_known && frame.caught_up;
  if (has_all_known) feed.received_ms = std::max(feed.received_ms, frame.time_ms);
  if (feed.caught_up) note_caught_up(feed, frame);
  return true;
}

void FeedCut::hold(Feed& feed, Entry entry) {
  if (feed.past_until && !entry.mark && !entry.handover) return;
  feed.past_until |= !entry.repeated && entry.time_ms >= until_ms_;
  feed.held_bytes += sizeof entry + entry.changes.size();
  const Entry& held = feed.held.emplace_back(std::move(entry));
  if (const Handover* const handover = held.handover.get()) {
    ++feed.handovers;
    feed.has_ended |= handover->ends_feed();
    if (handover->starts_feed() && !by_shard_.contains(handover->target)) {
      add_feed({handover->target, handover->target_cursor(), handover->time_ms});
      feeds_.back().has_begun = false;
    }
  }
  if (!held.mark) return;
  const std::string& id = held.mark->id;
  if (held.mark->step == Step::kPrepare) {
    feed.prepares.insert(id);
  } else if (held.mark->step == Step::kDecision) {
    feed.decisions.insert(id);
  } else {
    feed.outcomes[id] = &held;
    if (const auto early = feed.early.find(id); early != feed.early.end()) early->second = held.changes;
  }
}

void FeedCut::note_caught_up(Feed& feed, const Frame& frame) const {
  feed.caught_up_frame = frames_;
  feed.open.clear();
  Decoder in(frame.snapshot);
  for (Change change; change.decode(in);) {
    if (std::optional<PartMark> mark = PartMark::decode(change)) feed.open.insert(std::move(mark->id));
  }
  if (std::exchange(feed.needs_catch_up, false)) {
    feed.first_caught_up_frame = frames_;
    feed.open_at_start = feed.open;
  }
  // A shard that has lost records, as after --force-new-cluster, may never log these outcomes.
  const auto is_lost = [&](const std::string& id) { return !feed.open.contains(id) && !feed.outcomes.contains(id); };
  std::erase_if(feed.open_at_start, is_lost);
  std::erase_if(feed.early, [&](const auto& early) { return early.second.empty() && is_lost(early.first); });
}

// A shard without a feed comes from a split that has not been received yet, unless all feeds have caught up since.
bool FeedCut::are_all_known(const std::vector<ShardId>& shards, const Entry& entry) const {
  const auto has_passed = [&](const Feed& feed) { return feed.has_ended || feed.caught_up_frame > entry.frame; };
  return std::ranges::all_of(shards, [this](ShardId shard) { return by_shard_.contains(shard); }) ||
         std::ranges::all_of(feeds_, has_passed);
}

bool FeedCut::has_outcomes(const Entry& decision) const {
  const std::string& id = decision.mark->id;
  if (!are_all_known(decision.mark->participants, decision)) return false;
  return std::ranges::all_of(feeds_of(decision.mark->participants), [&](size_t index) {
    const Feed& other = feeds_[index];
    return other.outcomes.contains(id) || (other.caught_up_frame > decision.frame && !other.open.contains(id));
  });
}

int64_t FeedCut::oldest_incomplete_ms() const {
  int64_t oldest_ms = INT64_MAX;
  for (const Feed& feed : feeds_) {
    for (const Entry& entry : feed.held) {
      if (entry.mark && entry.mark->step == Step::kDecision && entry.time_ms < oldest_ms && !has_outcomes(entry))
        oldest_ms = entry.time_ms;
    }
  }
  return oldest_ms;
}

// --- moving the cut

void FeedCut::advance(int64_t limit_ms) {
  limit_ms = std::min(limit_ms, until_ms_);
  for (bool moved = true; std::exchange(moved, false);) {
    for (Feed& feed : feeds_) {
      while (feed.has_begun && !feed.held.empty()) {
        const Entry& first = feed.held.front();
        if (!first.repeated && (first.time_ms >= limit_ms || first.handover || !may_enter(feed, first))) break;
        enter_first(feed);
        moved = true;
      }
    }
  }
}

bool FeedCut::may_enter(const Feed& feed, const Entry& entry) const {
  const auto has_entered = [&](size_t index) { return feeds_[index].clock.covers(entry.dot); };
  const auto has_received = [&](size_t index) { return feeds_[index].received.clock.covers(entry.dot); };
  if (std::ranges::any_of(feed.siblings, has_entered)) return true;
  if (!std::ranges::all_of(feed.siblings, has_received)) return false;
  if (!entry.mark || !entry.mark->has_writes()) return true;
  const PartMark& mark = *entry.mark;
  if (mark.step == Step::kDecision) {
    const auto lacks_prepare = [&](size_t index) { return feeds_[index].prepares.contains(mark.id); };
    return has_outcomes(entry) && std::ranges::none_of(feeds_of(mark.participants), lacks_prepare);
  }
  const auto has_passed_decision = [&](size_t index) {
    return feeds_[index].caught_up_frame > entry.frame && !feeds_[index].decisions.contains(mark.id);
  };
  return feed.early.contains(mark.id) ||
         (are_all_known({mark.home}, entry) && std::ranges::all_of(feeds_of({mark.home}), has_passed_decision));
}

void FeedCut::enter_first(Feed& feed) {
  const Entry& entry = feed.held.front();
  Transaction{entry.dot, entry.time_ms, entry.changes}.encode(feed.untaken);
  if (!entry.repeated) feed.clock.set(entry.dot.log, entry.dot.number);
  feed.time_ms = std::max(feed.time_ms, entry.time_ms);
  feed.inside_reordering = !entry.may_end_prefix;
  if (entry.mark) enter_mark(feed, *entry.mark);
  if (entry.handover) --feed.handovers;
  feed.held_bytes -= sizeof entry + entry.changes.size();
  feed.held.pop_front();
}

void FeedCut::enter_mark(Feed& feed, const PartMark& mark) {
  if (mark.step == Step::kPrepare) {
    feed.prepares.erase(mark.id);
  } else if (mark.step == Step::kDecision) {
    feed.decisions.erase(mark.id);
    for (const size_t index : feeds_of(mark.participants)) {
      Feed& other = feeds_[index];
      if (const auto outcome = other.outcomes.find(mark.id); outcome != other.outcomes.end())
        other.early[mark.id] = outcome->second->changes;
    }
  } else {
    feed.outcomes.erase(mark.id);
    feed.early.erase(mark.id);
    feed.open_at_start.erase(mark.id);
  }
}

// --- handovers

bool FeedCut::stands_before(ShardId shard, const Handover& handover, int64_t limit_ms) const {
  return by_shard_.contains(shard) && std::ranges::all_of(feeds_of({shard}), [&](size_t index) {
           const Feed& feed = feeds_[index];
           const Handover* const next = feed.held.empty() ? nullptr : feed.held.front().handover.get();
           return feed.has_begun && next != nullptr && next->transfer == handover.transfer && next->time_ms < limit_ms;
         });
}

std::optional<Handover> FeedCut::next_handover(int64_t limit_ms) const {
  limit_ms = std::min(limit_ms, until_ms_);
  for (const Feed& feed : feeds_) {
    const Handover* const next = feed.held.empty() ? nullptr : feed.held.front().handover.get();
    if (next != nullptr && stands_before(next->source, *next, limit_ms) &&
        (!next->merges || stands_before(next->target, *next, limit_ms)))
      return *next;
  }
  return std::nullopt;
}

void FeedCut::cross(const Handover& handover) {
  for (const size_t index : feeds_of({handover.source})) enter_first(feeds_[index]);
  for (const size_t index : feeds_of({handover.target})) {
    feeds_[index].has_begun = true;
    if (handover.merges) enter_first(feeds_[index]);
  }
}

bool FeedCut::holds_handover() const {
  return std::ranges::any_of(feeds_, [](const Feed& feed) { return feed.handovers != 0; });
}

// --- output

Frame FeedCut::take(size_t index) {
  Feed& feed = feeds_[index];
  Frame frame{.shard = feed.shard, .from = feed.taken};
  if (!feed.inside_reordering || (!feed.held.empty() && feed.held.front().handover)) {
    feed.taken = feed.clock;
    frame.transactions = std::exchange(feed.untaken, {});
    frame.time_ms = feed.held.empty() ? std::max(feed.time_ms, feed.received_ms) : feed.time_ms;
    frame.caught_up = feed.caught_up && feed.held.empty();
  }
  frame.next = {feed.taken, std::nullopt, feed.received.newest_ms};
  return frame;
}

bool FeedCut::is_whole(const Feed& feed) const {
  if (feed.needs_catch_up || !feed.open_at_start.empty() || feed.inside_reordering) return false;
  if (!feed.held.empty() && feed.held.front().frame <= feed.first_caught_up_frame) return false;
  return std::ranges::none_of(feed.early, [](const auto& early) { return early.second.empty(); }) &&
         std::ranges::all_of(feed.siblings, [&](size_t index) { return feeds_[index].clock == feed.clock; });
}

bool FeedCut::is_whole() const {
  return std::ranges::all_of(feeds_, [this](const Feed& feed) { return is_whole(feed); });
}

bool FeedCut::is_inside_reordering() const { return std::ranges::any_of(feeds_, &Feed::inside_reordering); }

int64_t FeedCut::stopped_at_ms() const {
  int64_t time_ms = INT64_MAX;
  for (const Feed& feed : feeds_) {
    if (!feed.has_begun || feed.held.empty()) continue;
    const Entry& next = feed.held.front();
    if (!next.handover || !next.handover->ends_feed()) time_ms = std::min(time_ms, next.time_ms);
  }
  return time_ms;
}

}  // namespace capstan::backup
