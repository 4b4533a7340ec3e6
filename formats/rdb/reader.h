// Reads RDB values and files element by element, so that no collection is ever held whole.
#pragma once

#include <optional>
#include <span>
#include <vector>

#include "formats/rdb/input.h"
#include "formats/rdb/steps.h"
#include "formats/rdb/stream_state.h"

namespace capstan::rdb {

// Kinds of unsupported content that also appear in the commands of a live source.
inline constexpr std::string_view kFieldTtls = "TTLs of hash fields";
inline constexpr std::string_view kIdempotencyRecords = "idempotency records of XADD IDMP";
inline constexpr std::string_view kHighDatabases = "databases above 15";

struct StreamCounters {
  EntryId last_id;
  EntryId max_deleted_id;
  uint64_t entries_added = 0;
};

struct Delivery {
  EntryId id;
  int64_t time_ms = 0;
  uint64_t count = 0;
};

struct Consumer {
  std::string name;
  int64_t seen_ms = 0;
  std::vector<Delivery> pending;
  int64_t active_ms = seen_ms;  // -1: never
};

struct Group {
  std::string name;
  EntryId last_delivered;
  int64_t entries_read = -1;  // negative: unknown
  std::vector<Consumer> consumers;
  std::vector<Delivery> released;  // by XNACK, in that order
};

// Views are valid during the call. A group is valid until the next step, and a pause follows it.
class ValueVisitor {
 public:
  virtual ~ValueVisitor() = default;
  virtual void on_string(std::string_view /*value*/) {}
  virtual void on_list_item(std::string_view /*item*/) {}
  virtual void on_set_member(std::string_view /*member*/) {}
  // The deadline is in Unix milliseconds, and may have passed. Later ones than kMaxFieldDeadlineMs are cut to that.
  // A stored deadline needs all 64 bits nevertheless: an import holds it like a key's TTL (import_state.h).
  virtual void on_hash_field(std::string_view /*field*/, std::string_view /*value*/,
                             std::optional<int64_t> /*expire_at_ms*/) {}
  virtual void on_scored_member(std::string_view /*member*/, double /*score*/) {}
  // A stream has its entries in ascending order, then its counters, then its groups.
  virtual void on_stream_entry(EntryId /*id*/, std::span<const std::string_view> /*names_and_values*/) {}
  virtual void on_stream_counters(const StreamCounters& /*counters*/) {}
  virtual void on_stream_group(const Group& /*group*/) {}
  // Then, from Redis 8.6 on: the limits of IDMP without its counters, each producer, and both limits and counters.
  virtual void on_idempotency_limits(const IdempotencyState& /*limits*/) {}
  virtual void on_stream_producer(const Producer& /*producer*/) {}
  virtual void on_idempotency_state(const IdempotencyState& /*state*/) {}
  virtual void on_json(std::string_view /*text*/) {}
  virtual void on_filter_element(std::string_view /*id*/, std::string_view /*value*/) {}
  // Content that Capstan cannot hold. The reader skips it, and goes on with the rest.
  virtual void on_unsupported(std::string_view what) = 0;
};

struct Key {
  uint64_t database = 0;
  std::string name;
  Type type = Type::kString;
  std::optional<int64_t> expire_at_ms;
  // It belongs to a slot that another Valkey node was still moving to this one, so it may be incomplete.
  bool in_transit = false;
  uint64_t module = 0;   // with Type::kModule: its id
  unsigned version = 0;  // of the file or payload, which decides the meaning of some types
};

class FileVisitor : public ValueVisitor {
 public:
  // The key is valid until on_key_end().
  virtual void on_key(const Key& /*key*/) {}
  virtual void on_key_end() {}
  virtual void on_function_library(std::string_view /*source*/) {}
  virtual void on_aux_field(std::string_view /*name*/, std::string_view /*value*/) {}
  // Follows the verification of the checksum.
  virtual void on_file_end() {}
};

enum class Shape : uint8_t { kList, kSet, kSortedSet, kHash, kStream, kJson, kFilter, kOther };
Shape shape_of(Type type, uint64_t module = 0);
bool is_known_type(Type type, unsigned version);

// A step reads one element or one packed node. The input and the visitor must outlive the steps.
Steps read_value(Input& in, Type type, unsigned version, ValueVisitor& visitor);
// The checksum comes last, so the visitor may have seen damaged data when this throws.
void read_file(Input& in, FileVisitor& visitor);
// Reads a DUMP payload as the value of `key`.
void read_payload(std::string_view payload, uint64_t max_string_bytes, Key key, FileVisitor& visitor);

// Parts of those above.
Steps read_stream(Input& in, Type type, ValueVisitor& visitor);
Steps read_module_fields(Input& in, uint64_t module, ValueVisitor& visitor);
void skip_module_data(Input& in, uint64_t module, ValueVisitor& visitor);
void skip_module_fields(Input& in);

}  // namespace capstan::rdb
