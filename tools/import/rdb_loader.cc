#include "tools/import/rdb_loader.h"

#include "base/clock.h"
#include "base/hash.h"
#include "formats/rdb/checksum.h"
#include "formats/rdb/output.h"
#include "formats/rdb/reader.h"
#include "resp/number.h"
#include "tools/import/large_values.h"

namespace capstan::tools {
namespace {

std::string id_text(rdb::EntryId id) { return std::to_string(id.ms) + "-" + std::to_string(id.sequence); }

class RdbLoader final : public rdb::FileVisitor {
 public:
  RdbLoader(WritePipeline& target, const LoadOptions& options) : target_(target), options_(options) {}

  const LoadCounts& counts() const { return counts_; }

 private:
  bool has_expired(std::optional<int64_t> expire_at_ms) const {
    return options_.hold == nullptr && expire_at_ms && *expire_at_ms <= start_ms_;
  }

  void on_key(const rdb::Key& key) override {
    const bool expired = has_expired(key.expire_at_ms);
    counts_.expired += expired;
    skips_ = expired || is_unsupported_key(key);
    if (skips_) return;
    ++counts_.keys;
    if (options_.loaded_keys != nullptr) options_.loaded_keys->add_loaded(key.database, key.name);
    key_ = key.name;
    has_entries_ = false;
    if (key.expire_at_ms)
      expiry_ = std::to_string(options_.hold ? options_.hold->hold_key(*key.expire_at_ms) : *key.expire_at_ms);
    target_.select(key.database);
    if (options_.overwrite && key.type != rdb::Type::kString) target_.add({"DEL", key_});
  }

  // The TTL comes last, so that a key cannot expire between its pieces.
  void on_key_end() override {
    if (std::exchange(has_expired_fields_, false) && !has_entries_) {
      --counts_.keys;
      ++counts_.expired;
    }
    if (filter_) filter_->finish();
    filter_.reset();
    if (!expiry_.empty()) target_.add({"PEXPIREAT", key_, expiry_});
    expiry_.clear();
  }

  void on_string(std::string_view value) override {
    if (skips_) return;
    if (value.size() > kMaxWholeValueBytes) return send_string_in_parts(key_, value, send_);
    expiry_.empty() ? target_.extend({"MSET"}, {key_, value}) : target_.add({"SET", key_, value, "PXAT", expiry_});
    expiry_.clear();
  }
  void on_list_item(std::string_view item) override { add_element("RPUSH", {item}); }
  void on_set_member(std::string_view member) override { add_element("SADD", {member}); }
  void on_hash_field(std::string_view field, std::string_view value, std::optional<int64_t> expire_at_ms) override {
    if (skips_) return;
    const bool expired = has_expired(expire_at_ms);
    (expired ? has_expired_fields_ : has_entries_) = true;
    if (expired) return;
    if (!expire_at_ms) return add_element("HSET", {field, value});
    const int64_t deadline = options_.hold ? options_.hold->hold_field(*expire_at_ms) : *expire_at_ms;
    target_.add({"HSETEX", key_, "PXAT", std::to_string(deadline), "FIELDS", "1", field, value});
  }
  void on_scored_member(std::string_view member, double score) override {
    add_element("ZADD", {resp::format_double(score), member});
  }
  void add_element(std::string_view command, std::initializer_list<std::string_view> items) {
    if (!skips_) target_.extend({command, key_}, items);
  }

  void on_json(std::string_view text) override {
    if (skips_) return;
    if (options_.limits.divides_document(key_, text))
      return send_document_in_parts(key_, text, options_.limits.document_part_bytes(), send_);
    std::string payload;
    rdb::Output out(payload);
    out.module_header(rdb::kJsonModule);
    out.module_text(text);
    out.module_end();
    rdb::append_trailer(payload);
    target_.add({"RESTORE", key_, "0", payload, "REPLACE"});
  }
  void on_filter_element(std::string_view id, std::string_view value) override {
    if (skips_) return;
    if (!filter_) filter_.emplace(key_, send_);
    filter_->add(id, value);
  }

  void on_stream_entry(rdb::EntryId id, Words fields) override {
    if (skips_) return;
    const std::string text = id_text(id);
    std::vector<std::string_view> command = {"XADD", key_, text};
    std::copy(fields.begin(), fields.end(), std::back_inserter(command));
    target_.add(command);
    has_entries_ = true;
  }

  void on_stream_counters(const rdb::StreamCounters& counters) override {
    if (skips_) return;
    if (!has_entries_) target_.add({"XADD", key_, "MAXLEN", "0", "0-1", "", ""});
    target_.add({"XSETID", key_, id_text(counters.last_id), "ENTRIESADDED", std::to_string(counters.entries_added),
                 "MAXDELETEDID", id_text(counters.max_deleted_id)});
  }

  void on_stream_group(const rdb::Group& group) override {
    if (skips_) return;
    target_.add({"XGROUP", "CREATE", key_, group.name, id_text(group.last_delivered), "ENTRIESREAD",
                 std::to_string(group.entries_read)});
    for (const rdb::Consumer& consumer : group.consumers) {
      const std::string seen = std::to_string(consumer.seen_ms);
      const std::initializer_list<std::string_view> head = {"RDB.CONSUMER", key_, group.name, consumer.name, seen};
      if (consumer.pending.empty()) target_.add(head);
      for (const rdb::Delivery& delivery : consumer.pending)
        target_.extend(head, {id_text(delivery.id), std::to_string(delivery.time_ms), std::to_string(delivery.count)});
      if (consumer.active_ms != consumer.seen_ms)
        target_.add(
            {"RDB.CONSUMER", key_, group.name, consumer.name, seen, "ACTIVE", std::to_string(consumer.active_ms)});
    }
    for (const rdb::Delivery& delivery : group.released)
      target_.extend({"RDB.STREAM", key_, "RELEASED", group.name},
                     {std::to_string(delivery.count), id_text(delivery.id)});
  }

  void on_idempotency_limits(const rdb::IdempotencyState& limits) override {
    if (skips_ || limits.has_default_limits()) return;
    target_.add({"XCFGSET", key_, "IDMP-DURATION", std::to_string(limits.duration_s), "IDMP-MAXSIZE",
                 std::to_string(limits.max_size)});
  }

  void on_stream_producer(const rdb::Producer& producer) override {
    if (skips_) return;
    for (const rdb::IdempotencyRecord& record : producer.records)
      target_.extend({"RDB.STREAM", key_, "PRODUCER", producer.name}, {record.message, id_text(record.entry)});
  }

  void on_idempotency_state(const rdb::IdempotencyState& state) override {
    if (!skips_ && state.added != 0)
      target_.add({"RDB.STREAM", key_, "COUNTERS", std::to_string(state.added), std::to_string(state.duplicates)});
  }

  void on_function_library(std::string_view source) override {
    if (!options_.refused_code.contains(hash64(source))) target_.add({"FUNCTION", "LOAD", "REPLACE", source});
  }
  // Redis 5 and 6 store their script cache.
  void on_aux_field(std::string_view name, std::string_view value) override {
    if (name == "lua" && !options_.refused_code.contains(hash64(value))) target_.add({"SCRIPT", "LOAD", value});
  }
  void on_unsupported(std::string_view) override {}

  WritePipeline& target_;
  const LoadOptions& options_;
  const SendCommand send_ = [this](const std::vector<std::string_view>& words) { target_.add(words); };
  const int64_t start_ms_ = wall_ms();
  LoadCounts counts_;
  // Of the current key.
  std::string_view key_;
  std::string expiry_;  // empty: none is left to set
  std::optional<FilterSender> filter_;
  bool skips_ = false;
  bool has_entries_ = false;  // of a stream, or fields that have not expired
  bool has_expired_fields_ = false;
};

}  // namespace

LoadCounts load_rdb(rdb::Input& in, WritePipeline& target, const LoadOptions& options) {
  RdbLoader loader(target, options);
  in.allow_long_documents();
  rdb::read_file(in, loader);
  target.drain();
  return loader.counts();
}

void load_payload(std::string_view payload, const rdb::Key& key, WritePipeline& target, const LoadOptions& options) {
  RdbLoader loader(target, options);
  rdb::read_payload(payload, UINT64_MAX, key, loader);
}

std::vector<std::vector<std::string>> loader_commands(const RdbSurvey& survey) {
  std::vector<std::vector<std::string>> commands = {{"SELECT", "0"}, {"PEXPIREAT", "k", "1"}};
  const auto add = [&](rdb::Shape shape, std::initializer_list<std::vector<std::string>> examples) {
    if (survey.shapes.contains(shape)) commands.insert(commands.end(), examples);
  };
  add(rdb::Shape::kOther, {{"SET", "k", "v"}, {"MSET", "k", "v"}});
  add(rdb::Shape::kJson, {{"RESTORE", "k", "0", "v"}});
  add(rdb::Shape::kFilter, {{"RESTORE", "k", "0", "v"}});
  add(rdb::Shape::kList, {{"RPUSH", "k", "v"}});
  add(rdb::Shape::kSet, {{"SADD", "k", "v"}});
  add(rdb::Shape::kHash, {{"HSET", "k", "f", "v"}});
  if (survey.has_field_ttls) commands.push_back({"HSETEX", "k", "FIELDS", "1", "f", "v"});
  add(rdb::Shape::kSortedSet, {{"ZADD", "k", "1", "v"}});
  add(rdb::Shape::kStream, {{"XADD", "k", "*", "f", "v"},
                            {"XSETID", "k", "1"},
                            {"XGROUP", "CREATE", "k", "g", "0"},
                            {"RDB.CONSUMER", "k", "g", "c", "0"}});
  if (survey.has_new_stream_state)
    commands.insert(commands.end(), {{"XCFGSET", "k"}, {"RDB.STREAM", "k", "COUNTERS", "0", "0"}});
  if (survey.sent_commands.contains("APPEND")) commands.push_back({"APPEND", "k", "v"});
  if (survey.sent_commands.contains("JSON.SET"))
    commands.insert(commands.end(), {{"DEL", "k"}, {"JSON.SET", "k", "$", "1"}});
  if (survey.sent_commands.contains("JSON.ARRAPPEND")) commands.push_back({"JSON.ARRAPPEND", "k", "$", "1"});
  if (survey.sent_commands.contains("BF.LOADCHUNK")) commands.push_back({"BF.LOADCHUNK", "k", "1", "v"});
  if (survey.libraries > 0) commands.push_back({"FUNCTION", "LOAD", ""});
  return commands;
}

}  // namespace capstan::tools
