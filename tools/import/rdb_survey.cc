#include "tools/import/rdb_survey.h"

#include <algorithm>

#include "base/hash.h"
#include "base/ids.h"
#include "formats/json/element_reader.h"
#include "quorum/model/element_kind.h"
#include "resp/limits.h"
#include "tools/connection/export_keys.h"

namespace capstan::tools {
namespace {

constexpr size_t kShownBytes = 100;
constexpr const char* kValueTooLarge =
    "the value exceeds the target's proto-max-bulk-len or client-query-buffer-limit, or its memory for one request";

// `more_words` and `more_bytes` stand for the rest of the command.
bool fits(const TargetLimits& limits, std::span<const std::string_view> words, size_t more_words, uint64_t more_bytes) {
  constexpr uint64_t kFramingBytes = 16;
  uint64_t bytes = more_bytes;
  for (const std::string_view word : words) {
    if (word.size() > limits.string_bytes) return false;
    bytes += word.size() + kFramingBytes;
  }
  return bytes <= limits.command_bytes && words.size() + more_words <= resp::Limits().max_arguments;
}

}  // namespace

void Findings::add(std::string_view kind, std::optional<std::string_view> key) {
  constexpr size_t kMaxKinds = 100;
  constexpr size_t kNamedKeys = 10;
  const std::string name(kind.substr(0, 3 * kShownBytes));
  Entry& entry = kinds[kinds.size() < kMaxKinds || kinds.contains(name) ? name : "other content"];
  ++entry.count;
  if (!key || entry.first_keys.size() >= kNamedKeys) return;
  const std::string_view shown = key->substr(0, kShownBytes);
  if (std::count(entry.first_keys.begin(), entry.first_keys.end(), shown) == 0) entry.first_keys.emplace_back(shown);
}

void Findings::add_all(const Findings& others) {
  for (const auto& [kind, entry] : others.kinds) {
    const uint64_t count = kinds[kind].count + entry.count;
    for (const std::string& key : entry.first_keys) add(kind, key);
    kinds[kind].count = count;
  }
}

bool TargetLimits::admit(std::span<const std::string_view> command) const { return fits(*this, command, 0, 0); }

bool TargetLimits::admit_payload(std::string_view key, uint64_t bytes) const {
  constexpr size_t kHeaderAndTrailerBytes = 40;
  constexpr size_t kOtherArgumentsBytes = 80;
  const uint64_t size = bytes + kHeaderAndTrailerBytes;
  return size < string_bytes && size + key.size() + kOtherArgumentsBytes < command_bytes;
}

bool TargetLimits::divides_document(std::string_view key, std::string_view text) const {
  return text.size() > kMaxWholeValueBytes && !admit_payload(key, text.size());
}

bool is_unsupported_key(const rdb::Key& key) {
  const bool is_known_module = rdb::shape_of(key.type, key.module) != rdb::Shape::kOther;
  return key.database >= kUserDatabases || key.in_transit || (key.type == rdb::Type::kModule && !is_known_module) ||
         key.type == rdb::Type::kArray || rdb::is_path_hash(key.type, key.version);
}

void RdbSurvey::on_key(const rdb::Key& key) {
  key_ = &key;
  ++keys;
  is_export_target |= key.database == 0 && key.name == kExportStateKey;
  if (key.database >= kUserDatabases) on_unsupported(rdb::kHighDatabases);
  if (key.in_transit) on_unsupported("keys of an unfinished slot migration");
  has_restored_elements_ = false;
  if (is_unsupported_key(key)) return;
  shapes.insert(rdb::shape_of(key.type, key.module));
  if (repeated_keys_) add_key_name(key);
  if (key.type == rdb::Type::kModule) restored_ = rdb::ElementCheck(limits_.string_bytes);
}

// A small compressed file can repeat a few keys billions of times. A cache of recent names finds that at once, before
// the names fill the disk or the memory.
void RdbSurvey::add_key_name(const rdb::Key& key) {
  constexpr size_t kRecentNames = 1 << 14;
  repeated_keys_->add(key.database, key.name);
  recent_names_.resize(kRecentNames);
  const uint64_t hash = hash64(key.name) + key.database;
  if (std::exchange(recent_names_[hash % kRecentNames], hash) == hash) require_unique_keys();
}

void RdbSurvey::require_unique_keys() const {
  const std::optional<std::string> name = repeated_keys_->find();
  if (!name) return;
  rdb::require(!name->empty(), "the RDB data repeats the empty key; it may be truncated and padded with zeros");
  throw rdb::FormatError("the RDB data repeats the key " + name->substr(0, kShownBytes));
}

void RdbSurvey::on_file_end() {
  if (repeated_keys_) require_unique_keys();
  repeated_keys_.reset();
}

void RdbSurvey::on_key_end() {
  check_size({});
  const bool is_restored = key_->type == rdb::Type::kModule && !is_unsupported_key(*key_);
  rdb::require(!is_restored || has_restored_elements_, "the value is empty");
  if (filter_) filter_->finish();
  filter_.reset();
  is_unsupported_key(*key_) ? memory.discard_key() : memory.end_key(*key_);
  key_ = nullptr;
}

void RdbSurvey::on_string(std::string_view value) {
  value.size() > kMaxWholeValueBytes ? send_string_in_parts(key_->name, value, command_check())
                                     : check_size({&value, 1});
  memory.add_string(value.size());
}

void RdbSurvey::on_hash_field(std::string_view field, std::string_view value, std::optional<int64_t> expire_at_ms) {
  add_element({{field, value}}, 0);
  if (!expire_at_ms) return;
  has_field_ttls = true;
  memory.add_deadline(field.size());
}

void RdbSurvey::on_stream_entry(rdb::EntryId id, std::span<const std::string_view> fields) {
  constexpr size_t kLengthBytes = 4;
  check_size(fields);
  size_t bytes = kLengthBytes;
  for (const std::string_view word : fields) bytes += kLengthBytes + word.size();
  memory.add_element(sizeof(id) + bytes, bytes);
}

// A pending entry is stored for its group, for its consumer and by its time.
void RdbSurvey::on_stream_group(const rdb::Group& group) {
  constexpr size_t kRecordBytes = 48;
  const size_t group_bytes = kRecordBytes + group.name.size();
  check_size(std::array<std::string_view, 1>{group.name});
  memory.add_element(group_bytes, group_bytes);
  for (const rdb::Consumer& consumer : group.consumers) {
    check_size({{group.name, consumer.name}});
    const size_t bytes = group_bytes + consumer.name.size();
    for (size_t i = 0; i < 1 + 3 * consumer.pending.size(); ++i) memory.add_element(bytes, bytes);
  }
  for (size_t i = 0; i < 3 * group.released.size(); ++i) memory.add_element(kRecordBytes, kRecordBytes);
  if (!group.released.empty()) has_new_stream_state = true;
}

// A record is three elements, and a producer one more.
void RdbSurvey::on_stream_producer(const rdb::Producer& producer) {
  const size_t producer_bytes = 2 * sizeof(rdb::EntryId) + producer.name.size();
  memory.add_element(producer_bytes, producer_bytes);
  for (const rdb::IdempotencyRecord& record : producer.records) {
    check_size({{producer.name, record.message}});
    const size_t bytes = producer_bytes + record.message.size();
    for (int i = 0; i < 3; ++i) memory.add_element(bytes, bytes);
  }
  has_new_stream_state = true;
}

void RdbSurvey::on_json(std::string_view text) {
  if (is_unsupported_key(*key_)) return;
  const bool is_divided = limits_.divides_document(key_->name, text);
  require_fit(is_divided || limits_.admit_payload(key_->name, text.size()), key_->name, kValueTooLarge);
  if (is_divided) send_document_in_parts(key_->name, text, limits_.document_part_bytes(), command_check());
  for (json::ElementReader document(text); !document.done();) {
    const Result<json::Elements> elements = document.next();
    if (!elements) throw rdb::FormatError("the JSON text is refused (" + elements.error().message + ")");
    for (const auto& [id, value] : *elements) add_restored_element(id, value, !is_divided);
  }
}

void RdbSurvey::on_filter_element(std::string_view id, std::string_view value) {
  if (is_unsupported_key(*key_)) return;
  rdb::require(is_valid_id(ElementKind::kBloom, id), "invalid part of a Bloom filter");
  if (!filter_) filter_.emplace(key_->name, command_check());
  filter_->add(id, value);
  add_restored_element(id, value, !filter_->is_in_parts());
}

void RdbSurvey::add_restored_element(std::string_view id, std::string_view value, bool is_in_payload) {
  has_restored_elements_ = true;
  restored_.require_unique(id);
  // The commands for the parts were checked.
  if (!is_in_payload) return memory.add_element(id.size() + value.size(), std::max(id.size(), value.size()));
  restored_.charge(id.size() + value.size());
  add_element({{id, value}}, 0);
}

SendCommand RdbSurvey::command_check() {
  return [this](const std::vector<std::string_view>& words) {
    if (is_unsupported_key(*key_)) return;
    require_fit(limits_.admit(words), key_->name, kValueTooLarge);
    sent_commands.emplace(*words.begin());
  };
}

void RdbSurvey::add_element(std::span<const std::string_view> element, size_t more_bytes) {
  check_size(element);
  size_t longest = 0;
  for (const std::string_view word : element) {
    more_bytes += word.size();
    longest = std::max(longest, word.size());
  }
  memory.add_element(more_bytes, longest);
}

void RdbSurvey::check_size(std::span<const std::string_view> element) const {
  constexpr uint64_t kOtherElementsBytes = 32 << 10;  // that WritePipeline::extend() may put before it
  require_fit(fits(limits_, element, 3, key_->name.size() + kOtherElementsBytes) || is_unsupported_key(*key_),
              key_->name, "an element exceeds the target's client-query-buffer-limit, or its memory for one request");
}

void RdbSurvey::on_function_library(std::string_view source) {
  ++libraries;
  check_code(Code::kLibrary, source);
}

void RdbSurvey::on_aux_field(std::string_view name, std::string_view value) {
  if (name == "repl-stream-db") stream_database = value;
  if (name == "repl-id") replication_id = value;
  if (name == "valkey-ver") is_from_valkey = true;
  if (name == "lua") check_code(Code::kScript, value);
}

void RdbSurvey::check_code(Code code, std::string_view source) {
  const std::string problem = check_ ? check_(code, source) : "";
  if (problem.empty()) return;
  refused_code.insert(hash64(source));
  unsupported.add("Lua code (" + problem + ")", source.substr(0, source.find('\n')));
}

void RdbSurvey::on_unsupported(std::string_view what) {
  key_ != nullptr ? unsupported.add(what, key_->name) : unsupported.add(what);
}

}  // namespace capstan::tools
