#include "tools/rdb_export/conversion.h"

#include <algorithm>
#include <bit>

#include "base/clock.h"
#include "formats/rdb/packed.h"
#include "tools/rdb_export/file_writer.h"

namespace capstan::tools::rdb_export {
namespace {

using rdb::Type;

// Collects the entries of one stream node, which begins with their number.
class StreamNode {
 public:
  bool is_empty() const { return entries_.empty(); }
  bool is_full() const { return entries_.size() >= 100 || bytes_ >= 4096; }  // Redis' defaults

  void add(rdb::EntryId id, std::span<const std::string_view> fields) {
    entries_.push_back({id, {fields.begin(), fields.end()}});
    for (const std::string_view text : fields) bytes_ += text.size();
  }

  void write(rdb::Output out, bool pads) const {
    const auto& [base, first] = entries_.front();
    rdb::ListpackWriter node(pads);
    for (const size_t number : {entries_.size(), size_t{0}, first.size() / 2}) node.add_integer(number);
    for (size_t i = 0; i < first.size(); i += 2) node.add(first[i]);
    node.add_integer(0);
    for (const auto& [id, fields] : entries_) {
      bool shared = fields.size() == first.size();
      for (size_t i = 0; shared && i < fields.size(); i += 2) shared = fields[i] == first[i];
      node.add_integer(shared ? rdb::kEntrySameFields : 0);
      node.add_integer(id.ms - base.ms);
      node.add_integer(id.sequence - base.sequence);
      if (!shared) node.add_integer(fields.size() / 2);
      for (size_t i = shared ? 1 : 0; i < fields.size(); i += shared ? 2 : 1) node.add(fields[i]);
      node.add_integer(shared ? 3 + fields.size() / 2 : 4 + fields.size());  // the items just added
    }
    out.length(sizeof(rdb::EntryId));
    out.raw_id(base);
    out.string(std::move(node).finish());
  }

 private:
  struct Entry {
    rdb::EntryId id;
    std::vector<std::string> fields;
  };

  std::vector<Entry> entries_;
  size_t bytes_ = 0;
};

// A key is written with its first element, so a key whose content is all left out does not appear.
class Converter final : public rdb::FileVisitor {
 public:
  Converter(const FileTarget& target, FileWriter& file) : target_(target), file_(file) {}

 private:
  rdb::Output out() { return file_.out(); }

  Type type_for(Type type) const {
    if (type == Type::kHashWithTtls && !target_.holds(Content::kFieldTtls)) return Type::kHash;
    if (type == Type::kHashWithTtls && target_.is_valkey) return Type::kValkeyHashWithTtls;
    if (type == Type::kStream5 && !target_.holds(Content::kReleasedEntries)) type = Type::kStream4;
    return type == Type::kStream4 && !target_.holds(Content::kIdempotency) ? Type::kStream2 : type;
  }

  void write_key() {
    if (std::exchange(database_, key_->database) != key_->database) {
      out().opcode(rdb::Opcode::kSelectDatabase);
      out().length(database_);
    }
    out().key(key_->name, key_->expire_at_ms.value_or(-1), std::string(1, static_cast<char>(type_)));
    if (type_ == Type::kHashWithTtls) out().int64(0);  // the time from which the deadlines count
  }

  void begin_sequence() {
    file_.reserve_length();
    count_ = 0;
  }

  void end_sequence() {
    if (count_) file_.set_length(*count_);
    count_.reset();
  }

  rdb::Output next_element() {
    if (!count_) {
      write_key();
      begin_sequence();
    }
    ++*count_;
    return out();
  }

  void on_key(const rdb::Key& key) override {
    key_ = &key;
    type_ = type_for(key.type);
    if (rdb::shape_of(key.type) != rdb::Shape::kStream) return;
    write_key();
    begin_sequence();
    entries_ = 0;
    first_entry_ = {};
  }

  void on_key_end() override { end_sequence(); }

  void on_string(std::string_view value) override {
    write_key();
    out().string(value);
  }

  void on_list_item(std::string_view item) override { next_element().string(item); }
  void on_set_member(std::string_view member) override { next_element().string(member); }

  void on_scored_member(std::string_view member, double score) override {
    next_element().string(member);
    out().int64(std::bit_cast<int64_t>(score));
  }

  void on_hash_field(std::string_view field, std::string_view value, std::optional<int64_t> expire_at_ms) override {
    if (expire_at_ms && *expire_at_ms < now_ms_) return;  // it would return without its TTL
    rdb::Output element = next_element();
    if (type_ == Type::kHashWithTtls) element.length(static_cast<uint64_t>(expire_at_ms.value_or(-1) + 1));
    element.string(field);
    element.string(value);
    if (type_ == Type::kValkeyHashWithTtls) element.int64(expire_at_ms.value_or(-1));
  }

  void write_node() { std::exchange(node_, {}).write(next_element(), target_.pads_listpacks()); }

  void on_stream_entry(rdb::EntryId id, std::span<const std::string_view> fields) override {
    if (entries_++ == 0) first_entry_ = id;
    node_.add(id, fields);
    if (node_.is_full()) write_node();
  }

  void on_stream_counters(const rdb::StreamCounters& counters) override {
    if (!node_.is_empty()) write_node();
    end_sequence();
    out().length(entries_);
    for (const rdb::EntryId id : {counters.last_id, first_entry_, counters.max_deleted_id}) out().id(id);
    out().length(counters.entries_added);
    begin_sequence();  // of groups
  }

  void on_stream_group(const rdb::Group& group) override {
    next_element().string(group.name);
    out().id(group.last_delivered);
    out().length(static_cast<uint64_t>(group.entries_read));
    write_pending(group);
    out().length(group.consumers.size());
    for (const rdb::Consumer& consumer : group.consumers) {
      out().string(consumer.name);
      out().int64(consumer.seen_ms);
      if (type_ >= Type::kStream3) out().int64(consumer.active_ms);
      write_ids(consumer.pending);
    }
    if (type_ >= Type::kStream5) write_ids(group.released);
  }

  void write_pending(const rdb::Group& group) {
    std::vector<rdb::Delivery> pending;
    if (type_ >= Type::kStream5) pending = group.released;
    for (const rdb::Consumer& each : group.consumers)
      pending.insert(pending.end(), each.pending.begin(), each.pending.end());
    std::sort(pending.begin(), pending.end(), [](const auto& a, const auto& b) { return a.id < b.id; });
    out().length(pending.size());
    for (const rdb::Delivery& delivery : pending) {
      out().raw_id(delivery.id);
      out().int64(delivery.time_ms);
      out().length(delivery.count);
    }
  }

  void write_ids(const std::vector<rdb::Delivery>& deliveries) {
    out().length(deliveries.size());
    for (const rdb::Delivery& delivery : deliveries) out().raw_id(delivery.id);
  }

  void on_idempotency_limits(const rdb::IdempotencyState& limits) override {
    if (type_ < Type::kStream4) return;
    end_sequence();
    out().length(limits.duration_s);
    out().length(limits.max_size);
    begin_sequence();  // of producers
  }

  void on_stream_producer(const rdb::Producer& producer) override {
    if (type_ < Type::kStream4) return;
    next_element().string(producer.name);
    out().length(producer.records.size());
    for (const rdb::IdempotencyRecord& record : producer.records) {
      out().string(record.message);
      out().id(record.entry);
    }
  }

  void on_idempotency_state(const rdb::IdempotencyState& state) override {
    if (type_ < Type::kStream4) return;
    out().length(state.added);
    out().length(state.duplicates);
  }

  void on_json(std::string_view text) override {
    if (!target_.holds(Content::kJson)) return;
    write_key();
    out().length(rdb::kJsonModule);
    out().module_text(text);
    out().module_end();
  }

  void on_function_library(std::string_view source) override {
    if (needs_valkey(source) && !target_.holds(Content::kValkeyLibraries)) return;
    out().opcode(rdb::Opcode::kFunction);
    out().string(source);
  }

  void on_unsupported(std::string_view what) override { throw rdb::FormatError("cannot convert " + std::string(what)); }

  const FileTarget& target_;
  FileWriter& file_;
  const int64_t now_ms_ = wall_ms();
  uint64_t database_ = UINT64_MAX;
  const rdb::Key* key_ = nullptr;
  Type type_ = Type::kString;      // as written
  std::optional<uint64_t> count_;  // of the open sequence
  StreamNode node_;
  uint64_t entries_ = 0;
  rdb::EntryId first_entry_;
};

}  // namespace

void convert(rdb::Input::Source source, const FileTarget& target, const std::string& path) {
  FileWriter file(path);
  if (target.is_valkey && target.holds(Content::kFieldTtls)) {
    file.out().raw("VALKEY0" + std::to_string(rdb::kValkeyVersion));
  } else {
    file.out().file_header();
  }
  rdb::Input in(std::move(source), UINT64_MAX);
  Converter converter(target, file);
  rdb::read_file(in, converter);
  file.finish();
}

}  // namespace capstan::tools::rdb_export
