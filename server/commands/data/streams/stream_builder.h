// Turns a stream that is read from RDB into the elements of a new key, without holding it whole. Each id is output
// once.
#pragma once

#include <functional>
#include <string>
#include <vector>

#include "formats/rdb/reader.h"
#include "server/commands/data/streams/idempotency_records.h"

namespace capstan {

inline StreamId from_rdb(rdb::EntryId id) { return {id.ms, id.sequence}; }

class StreamBuilder {
 public:
  // The element's views are valid during the call.
  using Output = std::function<void(const Element&)>;

  explicit StreamBuilder(Output output) : output_(std::move(output)) {}

  void add_entry(StreamId id, std::span<const std::string_view> fields);
  // After the last entry.
  void add_counters(const rdb::StreamCounters& counters);
  // The group must live until the steps have ended.
  rdb::Steps add_group(const rdb::Group& group);
  // These two follow the groups, in this order.
  void add_producer(const rdb::Producer& producer);
  void add_idempotency_state(const rdb::IdempotencyState& state);

 private:
  void add_pending(ConsumerGroupState& group, const PendingEntry& entry);
  size_t share_names(const std::string& names);

  const Output output_;
  std::vector<std::string> name_lists_;
  uint64_t length_ = 0;
  uint64_t groups_ = 0;
  bool has_producers_ = false;
};

}  // namespace capstan
