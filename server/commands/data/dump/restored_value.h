// Checks a RESTORE payload and decodes it to elements, a part at a time.
#pragma once

#include "formats/json/element_reader.h"
#include "formats/rdb/element_check.h"
#include "formats/rdb/reader.h"
#include "server/commands/data/streams/stream_builder.h"
#include "server/table/command.h"

namespace capstan {

// The payload's version or checksum is wrong.
struct BadTrailer : std::exception {};

class RestoredValue final : private rdb::ValueVisitor {
 public:
  // The views are valid during the call. A string and the items of a list have empty ids.
  using Output = absl::FunctionRef<void(const Element&)>;

  // The type that the payload claims to have.
  static ElementKind kind_of(std::string_view payload);

  // The payload must outlive it.
  RestoredValue(Call& call, std::string_view payload);
  RestoredValue(const RestoredValue&) = delete;

  // Decodes about `budget` short elements, or fewer long ones. Returns whether more remain; until then the payload may
  // turn out invalid. Throws BadTrailer and rdb::FormatError.
  bool decode(uint64_t budget, Output output);
  // Whether a hash field so far had one. Fields that have expired are not output.
  bool has_deadlines() const { return has_deadlines_; }
  uint64_t memory_bytes() const { return check_.memory_bytes(); }

 private:
  void on_string(std::string_view value) override { add({{}, value}); }
  void on_list_item(std::string_view item) override { add({{}, item}); }
  void on_set_member(std::string_view member) override { add_unique({member, {}}); }
  void on_hash_field(std::string_view field, std::string_view value, std::optional<int64_t> expire_at_ms) override {
    has_deadlines_ |= expire_at_ms.has_value();
    add_unique({field, value, expire_at_ms.value_or(kNeverExpires)});
  }
  void on_scored_member(std::string_view member, double score) override;
  void on_stream_entry(rdb::EntryId id, std::span<const std::string_view> fields) override;
  void on_stream_counters(const rdb::StreamCounters& counters) override { stream_.add_counters(counters); }
  void on_stream_group(const rdb::Group& group) override;
  void on_stream_producer(const rdb::Producer& producer) override;
  void on_idempotency_state(const rdb::IdempotencyState& state) override { stream_.add_idempotency_state(state); }
  void on_json(std::string_view text) override { document_.emplace(text); }
  void on_filter_element(std::string_view id, std::string_view value) override;
  void on_unsupported(std::string_view what) override;

  rdb::Steps read(std::string_view payload);
  void add_next_member(json::ElementReader& document);
  void emit(const Element& element);
  void add(const Element& element);
  void add_unique(const Element& element);

  const uint64_t max_string_bytes_;
  const int64_t now_ms_;
  bool has_deadlines_ = false;
  uint64_t work_ = 0;  // in this call of decode()
  bool empty_ = true;
  const Output* output_ = nullptr;
  rdb::ElementCheck check_{max_string_bytes_};
  StreamBuilder stream_;
  const rdb::Group* group_ = nullptr;            // read, and not yet output
  std::optional<json::ElementReader> document_;  // the same
  rdb::Steps steps_;
};

}  // namespace capstan
