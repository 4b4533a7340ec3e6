// What a stream remembers for XADD with IDMP: the entry that each recent message of each producer became. Only the Raft
// log changes this. Reads see a change after Stream::commit().
//
// A record expires by the time in its entry's ID. It is then invisible, and later appends remove it. Each record is
// three elements, and each producer one, so that every look-up and count is a descent of the tree:
//
//   kRecordsByName       producer, message → ID    finds a duplicate
//   kRecordsByProducer   producer, ID, message     finds a producer's oldest record, for the size limit
//   kRecordsByEntry      ID, producer, message     finds and counts the expired records
//   kProducersByEntry    newest ID, producer       counts and lists the producers that have records left
#pragma once

#include "formats/rdb/stream_state.h"
#include "server/commands/data/streams/consumer_group.h"

namespace capstan {

// The message ID of IDMPAUTO, which does not depend on the order of the fields. It equals Redis', so that a retry is
// also recognised after an import or export.
std::string message_id_of(std::span<const std::string_view> fields);

// For a key that is being built.
using ElementOutput = absl::FunctionRef<void(std::string_view id, std::string_view value)>;
void put_idempotency_record(std::string_view producer, std::string_view message, StreamId entry, ElementOutput put);
void put_producer(std::string_view producer, StreamId newest_entry, ElementOutput put);
Varints encode_idempotency_state(const rdb::IdempotencyState& state);

class IdempotencyRecords {
 public:
  // The current time decides, once, which records have expired.
  explicit IdempotencyRecords(Stream& stream);

  // False: the stream has never had records or limits of its own.
  bool is_stored() const { return is_stored_; }
  const rdb::IdempotencyState& state() const { return state_; }

  // These four leave out the expired records.
  std::optional<StreamId> find(std::string_view producer, std::string_view message);
  uint64_t count() { return unexpired(StreamSection::kRecordsByEntry).count; }
  uint64_t producer_count() { return unexpired(StreamSection::kProducersByEntry).count; }
  // Precondition: index < producer_count().
  rdb::Producer producer_at(uint64_t index);

  // Replaces the message's record, or the oldest one of a producer at its limit. Precondition: no add() is uncommitted.
  void add(std::string_view producer, std::string_view message, StreamId entry);
  // Call it before add().
  void remove_some_expired();
  void count_duplicate();
  // Forgets all records. It needs StreamElements::commit_in_slices().
  void set_limits(uint64_t duration_s, uint64_t max_size);
  void set_counters(uint64_t added, uint64_t duplicates);

 private:
  struct Record {
    std::string message;
    StreamId entry;
  };

  RankRange unexpired(StreamSection section);
  RankRange ranks_of(std::string_view producer, StreamId from);
  Record record_at(std::string_view producer, uint64_t rank);
  std::optional<StreamId> find_stored(std::string_view producer, std::string_view message);
  void remove(std::string_view producer, const Record& record);
  void save();

  StreamElements& elements_;
  rdb::IdempotencyState state_;
  bool is_stored_ = false;
  StreamId first_unexpired_;
};

}  // namespace capstan
