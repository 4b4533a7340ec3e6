// Relates requests to the slot table, for the time of a split or merge. Pure.
#pragma once

#include <string_view>

#include "server/execution/task.h"
#include "server/table/router.h"

namespace capstan {

// Whether a request may touch a range of slots.
class SlotUse {
 public:
  explicit SlotUse(SlotRange slots) : slots_(slots) {}
  static SlotUse of(const Task& task, SlotRange slots);

  void add(const CommandSpec& spec, Router::Words words);
  void add_watched(std::span<const WatchedKey> keys);
  // It runs as a transaction across shards.
  void set_spans() { uses_whole_shard_ = true; }

  // One of its keys is in the slots, or it is about all keys.
  bool names_slots() const { return names_key_ || uses_every_shard_; }
  // It may touch them if it runs on a shard that has or gets them.
  bool may_touch_slots() const { return names_slots() || uses_whole_shard_; }
  // Such a read may be stale, so it can go on using the source's keys.
  bool is_plain_local_read(const Consistency& consistency) const;

 private:
  const SlotRange slots_;
  bool names_key_ = false;
  bool uses_whole_shard_ = false;
  bool uses_every_shard_ = false;
  bool only_reads_ = true;
};

// The shard of the task's keys, or its home. A task for one particular shard keeps that. Errors are for the client.
Result<Router::Route> route_of(const Task& task, const Router& router);

}  // namespace capstan
