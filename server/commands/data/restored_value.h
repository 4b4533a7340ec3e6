// The value of a RESTORE payload. It is decoded and checked in full before the key changes.
#pragma once

#include <absl/container/flat_hash_set.h>

#include "server/commands/data/consumer_group.h"
#include "server/rdb/checksum.h"
#include "server/rdb/reader.h"
#include "server/table/command.h"

namespace capstan {

class RestoredValue final : private rdb::ValueVisitor {
 public:
  // Throws rdb::FormatError.
  RestoredValue(Call& call, const rdb::Payload& payload);

  bool is_stream() const { return kind_ == ElementKind::kEntry; }
  // Replaces the key.
  void store(const KeyRef& key);

 private:
  struct Entry {
    StreamId id;
    size_t texts = 0;  // its share of texts_
  };

  void on_string(std::string_view value) override { texts_.push_back(keep(value)); }
  void on_list_item(std::string_view item) override;
  void on_set_member(std::string_view member) override { add(ElementKind::kMember, member, {}); }
  void on_hash_field(std::string_view field, std::string_view value) override;
  void on_scored_member(std::string_view member, double score) override;
  void on_stream_entry(rdb::EntryId id, std::span<const std::string_view> fields) override;
  void on_stream_counters(const rdb::StreamCounters& counters) override;
  void on_stream_group(const rdb::Group& group) override;
  void on_unsupported(std::string_view what) override;

  void charge(size_t bytes);
  std::string_view keep(std::string_view bytes);
  void add(ElementKind kind, std::string_view id, std::string_view kept_value);
  void store_stream(const KeyRef& key);

  Call& call_;
  uint64_t decoded_bytes_ = 0;
  ElementKind kind_ = ElementKind::kString;
  std::vector<std::string_view> texts_;  // a string, the items of a list, or the fields of a stream's entries
  std::vector<Element> elements_;
  absl::flat_hash_set<std::string_view> ids_;
  std::vector<Entry> entries_;
  rdb::StreamCounters counters_;
  std::vector<rdb::Group> groups_;
};

// Creates the consumer if it is missing, and gives it the pending entries.
void restore_consumer(ConsumerGroup& group, const rdb::Consumer& restored);

}  // namespace capstan
