// A consumer group of a Stream: its position, consumers and pending entries. Only the Raft log changes these. Reads see
// a change after Stream::commit().
//
// A record that puts a pending entry also puts its consumer, its group and the stream's last ID. So whatever survives a
// concurrent DEL of the key is still a valid group, and new entries get IDs that it has not passed.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "server/commands/data/streams/stream.h"

namespace capstan {

struct StreamConsumer {
  std::string name;
  uint64_t number = 0;  // unique in its group
  int64_t seen_ms = 0;
  int64_t active_ms = -1;  // when it last became the owner of a pending entry; -1: never
};

// The owner of the pending entries that XNACK has released. Their delivery time is 0.
inline constexpr uint64_t kNoConsumer = UINT64_MAX;

// An entry that was delivered and is not yet acknowledged.
struct PendingEntry {
  StreamId id;
  uint64_t consumer = 0;
  int64_t delivered_ms = 0;
  uint64_t deliveries = 1;
  uint64_t order = 0;  // among those of equal time in kPendingByTime; 0: it is not in that section

  bool is_released() const { return consumer == kNoConsumer; }
  uint64_t next_deliveries() const { return std::min<uint64_t>(deliveries + 1, INT64_MAX); }
};

struct GroupPosition {
  StreamId last_delivered;
  std::optional<uint64_t> entries_read;  // nullopt: unknown
};

struct ConsumerGroupState {
  uint64_t number = 0;  // unique in its stream
  GroupPosition position;
  uint64_t next_consumer = 0;
  StreamId highest_pending;  // no greater ID was ever pending, which spares new entries a look-up
  uint64_t last_order = 0;
  StreamId indexed_up_to;  // CLAIM finds the pending entries up to this ID through kPendingByTime alone
};

// The value of an element.
class Varints {
 public:
  Varints(std::initializer_list<uint64_t> numbers) { add(numbers); }
  void add(std::initializer_list<uint64_t> numbers);
  std::string_view view() const { return {bytes_, size_}; }

 private:
  static constexpr size_t kMaxNumbers = 10;
  char bytes_[kMaxNumbers * kMaxVarintBytes];
  size_t size_ = 0;
};

Varints encode_group(const ConsumerGroupState& group);
Varints encode_consumer(uint64_t number, int64_t seen_ms, int64_t active_ms);
Varints encode_pending(const PendingEntry& entry);
PendingEntry decode_pending(StreamId id, std::string_view value);
// The entry's id in kPendingByTime. The value there is the group's highest pending ID when it was written.
StreamKey time_index_key(uint64_t group, const PendingEntry& entry);

class ConsumerGroup {
 public:
  using Position = GroupPosition;
  // What a sliced command carries from run to run, because it cannot read its staged changes.
  struct Progress {
    ConsumerGroupState state;
    StreamInterval marks;
    StreamKey time_cursor;
    bool has_set_pending = false;
  };
  using ConsumerNames = std::map<uint64_t, std::string>;  // by number
  struct PendingFilter {
    StreamInterval interval;
    uint64_t limit = UINT64_MAX;
    const StreamConsumer* consumer = nullptr;  // nullptr: all
    int64_t delivered_by_ms = INT64_MAX;
  };

  static std::optional<ConsumerGroup> find(Stream& stream, std::string_view name);
  // In the order of their names.
  static std::vector<ConsumerGroup> all(Stream& stream, Slice slice = {});
  static uint64_t count(Stream& stream) { return stream.elements().count(StreamKey(StreamSection::kGroups)); }
  // Preconditions: the stream has no such group, and no uncommitted new one.
  static ConsumerGroup create(Stream& stream, std::string_view name, const Position& position);
  void destroy();

  std::string_view name() const { return std::string_view(element_id_).substr(StreamKey::kNameOffset); }
  const Position& position() const { return stored_.position; }
  void set_position(const Position& position);
  // The number of entries still to deliver; nullopt if deletions have made it unknown.
  std::optional<int64_t> lag();

  Progress progress() const { return {stored_, marks_, time_cursor_, has_set_pending_}; }
  void resume(const Progress& progress);

  // --- consumers
  std::optional<StreamConsumer> find_consumer(std::string_view name);
  // In the order of their names.
  std::vector<StreamConsumer> consumers(Slice slice = {});
  // Those that have pending entries, with how many.
  std::map<std::string, uint64_t> owners();
  ConsumerNames owner_names(std::span<const PendingEntry> entries);
  uint64_t consumer_count() { return elements().count(prefix(StreamSection::kConsumers)); }
  // It exists once it is saved.
  StreamConsumer new_consumer(std::string_view name) { return {std::string(name), stored_.next_consumer++, 0}; }
  // Remembers in memory that the consumer has asked for entries now.
  void note_poll(std::string_view name);
  // The later of the stored time and that of note_poll().
  int64_t last_seen_ms(const StreamConsumer& consumer);
  // Writes the consumer and the group. Call it after deliver() and set_pending().
  void save(const StreamConsumer& consumer);
  // Writes the group alone, which is enough for released entries.
  void save();
  // Returns the number of pending entries that went with it.
  uint64_t remove_consumer(const StreamConsumer& consumer);

  // --- pending entries
  uint64_t pending_count() { return elements().count(prefix(StreamSection::kPending)); }
  uint64_t pending_count(const StreamConsumer& consumer) { return elements().count(consumer_prefix(consumer.number)); }
  uint64_t pending_count(const StreamInterval& interval);
  uint64_t released_count() { return elements().count(consumer_prefix(kNoConsumer)); }
  // The lowest and highest pending IDs. Precondition: there is one.
  StreamInterval pending_bounds();
  std::optional<PendingEntry> find_pending(StreamId id);
  std::vector<PendingEntry> pending(const PendingFilter& filter);
  // `before` is what find_pending() returned for the ID.
  void set_pending(PendingEntry entry, const std::optional<PendingEntry>& before);
  void remove_pending(const PendingEntry& entry);

  // --- pending entries by delivery time (pending_order.cc)
  // Returns up to `limit` pending entries that the stream still has, oldest delivery first. The caller passes each to
  // set_pending(). A further call continues after them.
  std::vector<PendingEntry> take_idle(int64_t delivered_by_ms, uint64_t limit);
  // Of the entry that take_idle() would return next.
  std::optional<int64_t> oldest_delivery_ms();
  // Call it after XSETID has lowered the last ID, because pending IDs above it may get an entry again.
  void reconsider_ids_after(StreamId last);
  // In the order of their release, starting after the entry with this PendingEntry::order.
  std::vector<PendingEntry> released(uint64_t after_order, uint64_t limit);

  // --- delivery
  using Ids = absl::InlinedVector<StreamId, 16>;
  // At least as many as deliver() would find.
  uint64_t deliverable();
  // Whether deliver() may find an entry that is pending already.
  bool may_deliver_pending();
  // Visits up to `limit` entries that the group has not delivered, moves its position, and returns their IDs.
  Ids deliver(uint64_t limit, absl::FunctionRef<void(const StreamEntry&)> visit);
  // A weak XADD may reach the leader after the group has passed its ID. It marks its entry, so that deliver() still
  // finds it. Any log may change marks.
  void mark_undelivered(StreamId id) { elements().put(prefix(StreamSection::kUndelivered).with(id).view(), {}); }
  void unmark_undelivered(StreamId id) { elements().remove(prefix(StreamSection::kUndelivered).with(id).view()); }
  uint64_t marked_count(const StreamInterval& interval);
  Ids marked(const StreamInterval& interval);
  // Removes the marks of all groups.
  static void unmark_undelivered(Stream& stream, const StreamInterval& interval);

 private:
  struct IndexedEntry {
    PendingEntry entry;
    StreamId highest_pending;  // when it was delivered
  };

  ConsumerGroup(Stream& stream, std::string element_id) : stream_(&stream), element_id_(std::move(element_id)) {}

  StreamElements& elements() { return stream_->elements(); }
  StreamKey prefix(StreamSection section) const { return StreamKey(section).with(stored_.number); }
  StreamKey consumer_prefix(uint64_t consumer) const {
    return prefix(StreamSection::kPendingByConsumer).with(consumer);
  }
  StreamKey name_key(uint64_t consumer) const { return prefix(StreamSection::kConsumerNames).with(consumer); }
  uint64_t poll_id(std::string_view consumer);
  static uint64_t take_group_number(Stream& stream);
  void find_names(ConsumerNames& names);
  void unmark_up_to(StreamId last);
  void load(std::string_view value);
  void scan_ids(const StreamKey& section, const StreamInterval& interval,
                absl::FunctionRef<bool(StreamId, std::string_view value)> visit);
  std::optional<StreamId> first_id(const StreamKey& section, const StreamInterval& interval);
  Ids deliver_late_entries(uint64_t limit, absl::FunctionRef<void(const StreamEntry&)> visit);
  void pass_if_first_unindexed(StreamId id);
  std::optional<PendingEntry> first_unindexed();
  std::optional<IndexedEntry> first_indexed();

  Stream* stream_;
  std::string element_id_;
  ConsumerGroupState stored_;
  StreamInterval marks_;   // this command has removed the undelivered marks before it
  StreamKey time_cursor_;  // take_idle() has passed the elements of kPendingByTime before it
  bool has_set_pending_ = false;
};

}  // namespace capstan
