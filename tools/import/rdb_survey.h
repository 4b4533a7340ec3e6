// Counts what an RDB file holds, and what of it the target cannot take.
#pragma once

#include <functional>
#include <map>
#include <set>

#include "formats/rdb/element_check.h"
#include "formats/rdb/reader.h"
#include "tools/import/large_values.h"
#include "tools/import/memory_estimate.h"
#include "tools/import/repeated_keys.h"

namespace capstan::tools {

// Counts findings by kind, and keeps the first keys of each. Its size is bounded.
class Findings {
 public:
  struct Entry {
    uint64_t count = 0;
    std::vector<std::string> first_keys;
  };

  void add(std::string_view kind, std::optional<std::string_view> key = {});
  void add_all(const Findings& others);

  std::map<std::string, Entry> kinds;
};

struct TargetLimits {
  uint64_t string_bytes = UINT64_MAX;
  uint64_t command_bytes = UINT64_MAX;

  bool admit(std::span<const std::string_view> command) const;
  // Whether one RESTORE can take a payload with so many bytes of content.
  bool admit_payload(std::string_view key, uint64_t bytes) const;
  // Whether the loader sends the document in parts. One RESTORE is better, because it replaces the key in one step.
  bool divides_document(std::string_view key, std::string_view text) const;
  // Larger values in such a document are divided too. It leaves room for the key, the path and the parsed value.
  uint64_t document_part_bytes() const { return std::min(string_bytes, command_bytes / 2); }
};

// Whether the loader leaves the key out.
bool is_unsupported_key(const rdb::Key& key);

class RdbSurvey final : public rdb::FileVisitor {
 public:
  enum class Code : uint8_t { kLibrary, kScript };
  // Returns why the target refuses the code, or nothing.
  using CodeCheck = std::function<std::string(Code, std::string_view source)>;

  RdbSurvey() = default;
  // An element that exceeds the limits throws as require_fit(). A repeated key is a FormatError.
  RdbSurvey(const TargetLimits& limits, CodeCheck check)
      : limits_(limits), check_(std::move(check)), repeated_keys_(std::in_place) {}

  uint64_t keys = 0;
  uint64_t libraries = 0;
  Findings unsupported;
  MemoryEstimate memory;
  std::set<rdb::Shape> shapes;
  std::set<std::string> sent_commands;  // the names of those from large_values.h
  std::set<uint64_t> refused_code;      // hashes of the sources
  // These two count only what the target can store.
  bool has_field_ttls = false;
  bool has_new_stream_state = false;  // of XNACK or IDMP
  // The database in which the commands after a replica's snapshot begin.
  std::string stream_database = "0";
  std::string replication_id;  // it changes when the source restarts
  bool is_from_valkey = false;
  bool is_export_target = false;  // of an unfinished export, so it has postponed TTLs and may lack keys

 private:
  static constexpr size_t kPositionBytes = 8;
  static constexpr size_t kStreamCountersBytes = 48;

  void on_key(const rdb::Key& key) override;
  void on_key_end() override;
  void on_file_end() override;
  void on_string(std::string_view value) override;
  void on_list_item(std::string_view item) override { add_element({&item, 1}, kPositionBytes); }
  void on_set_member(std::string_view member) override { add_element({&member, 1}, 0); }
  void on_scored_member(std::string_view member, double) override { add_element({&member, 1}, sizeof(double)); }
  void on_hash_field(std::string_view field, std::string_view value, std::optional<int64_t> expire_at_ms) override;
  void on_stream_entry(rdb::EntryId id, std::span<const std::string_view> fields) override;
  void on_stream_counters(const rdb::StreamCounters&) override { memory.add_element(kStreamCountersBytes, 0); }
  void on_stream_group(const rdb::Group& group) override;
  void on_stream_producer(const rdb::Producer& producer) override;
  void on_idempotency_state(const rdb::IdempotencyState& state) override {
    has_new_stream_state |= state != rdb::IdempotencyState();
  }
  void on_json(std::string_view text) override;
  void on_filter_element(std::string_view id, std::string_view value) override;
  void on_function_library(std::string_view source) override;
  void on_aux_field(std::string_view name, std::string_view value) override;
  void on_unsupported(std::string_view what) override;
  void add_key_name(const rdb::Key& key);
  void require_unique_keys() const;
  void add_element(std::span<const std::string_view> element, size_t more_bytes);
  SendCommand command_check();
  void add_restored_element(std::string_view id, std::string_view value, bool is_in_payload);
  void check_size(std::span<const std::string_view> element) const;
  void check_code(Code code, std::string_view source);

  TargetLimits limits_;
  CodeCheck check_;
  std::optional<RepeatedKeys> repeated_keys_;
  std::vector<uint64_t> recent_names_;  // a direct-mapped cache of their hashes
  rdb::ElementCheck restored_{0};       // of the current key
  const rdb::Key* key_ = nullptr;
  bool has_restored_elements_ = false;  // of the current key
  std::optional<FilterSender> filter_;
};

}  // namespace capstan::tools
