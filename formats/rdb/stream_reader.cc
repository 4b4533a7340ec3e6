// A stream is a sequence of nodes, each a base ID and a listpack of entries, followed by counters and consumer groups.
#include <algorithm>
#include <set>

#include "formats/rdb/packed.h"
#include "formats/rdb/reader.h"

namespace capstan::rdb {
namespace {

constexpr const char* kBadNode = "invalid stream node";
constexpr const char* kBadGroup = "invalid consumer group";
constexpr const char* kBadProducer = "invalid idempotency records";
constexpr size_t kRawIdBytes = 16;
constexpr int64_t kMaxFields = 1 << 19;  // what one XADD can have

EntryId raw_id(std::string_view bytes) {
  require(bytes.size() == kRawIdBytes, kBadNode);
  return {load_be64(bytes.data()), load_be64(bytes.data() + 8)};
}

size_t field_count(PackedReader& node) {
  const int64_t count = node.next_integer();
  require(count > 0 && count <= kMaxFields, kBadNode);
  return static_cast<size_t>(count);
}

class StreamReader {
 public:
  StreamReader(Input& in, Type type, ValueVisitor& visitor) : in_(in), type_(type), visitor_(visitor) {}

  Steps read() {
    for (uint64_t left = in_.length(); left > 0; --left) {
      read_node();
      co_yield {};
    }
    read_counters();
    std::set<std::string> names;
    for (uint64_t left = in_.length(); left > 0; --left) {
      Group group;
      for (Steps steps = read_group(group); steps.next();) co_yield {};
      require(names.insert(group.name).second, kBadGroup);
      visitor_.on_stream_group(group);
      co_yield {};
    }
    if (type_ < Type::kStream4) co_return;
    for (Steps steps = read_producers(); steps.next();) co_yield {};
  }

 private:
  EntryId read_id() { return {in_.length(), in_.length()}; }
  int64_t read_time() { return std::max<int64_t>(in_.int64(), 0); }

  void read_node() {
    const EntryId base = raw_id(in_.string());
    PackedReader node(Packing::kListpack, in_.string());
    node.next_integer();  // the number of entries
    node.next_integer();  // and of deleted ones
    std::vector<std::string> names;
    for (size_t left = field_count(node); left > 0; --left) names.emplace_back(node.next());
    require(node.next_integer() == 0, kBadNode);
    while (!node.at_end()) read_entry(node, base, names);
  }

  void read_entry(PackedReader& node, EntryId id, const std::vector<std::string>& shared_names) {
    const int64_t flags = node.next_integer();
    id.ms += static_cast<uint64_t>(node.next_integer());
    id.sequence += static_cast<uint64_t>(node.next_integer());
    const bool shared = (flags & kEntrySameFields) != 0;
    texts_.clear();
    for (size_t left = shared ? shared_names.size() : 2 * field_count(node); left > 0; --left)
      texts_.emplace_back(node.next());
    node.next_integer();  // for walking backwards
    if ((flags & kEntryDeleted) != 0) return;
    require(id > last_entry_, "stream entries out of order");
    last_entry_ = id;
    ++length_;
    fields_.clear();
    for (size_t i = 0; i < texts_.size(); ++i) {
      if (shared) fields_.emplace_back(shared_names[i]);
      fields_.emplace_back(texts_[i]);
    }
    visitor_.on_stream_entry(id, fields_);
  }

  // Redis loads a stream whose stored counters contradict its entries, so the entries decide.
  void read_counters() {
    in_.length();  // of the stream
    StreamCounters counters{std::max(read_id(), last_entry_), {}, length_};
    if (type_ >= Type::kStream2) {
      read_id();  // of the first entry
      counters.max_deleted_id = std::min(read_id(), counters.last_id);
      counters.entries_added = std::clamp<uint64_t>(in_.length(), length_, INT64_MAX);
    }
    visitor_.on_stream_counters(counters);
  }

  Steps read_group(Group& group) {
    group.name = in_.string();
    group.last_delivered = read_id();
    if (type_ >= Type::kStream2) group.entries_read = std::max<int64_t>(static_cast<int64_t>(in_.length()), -1);
    pending_.clear();
    for (uint64_t left = in_.length(); left > 0; --left) {
      read_pending_entry();
      co_yield {};
    }
    owned_.assign(pending_.size(), false);
    std::set<std::string> names;
    for (uint64_t left = in_.length(); left > 0; --left) {
      Consumer& consumer = group.consumers.emplace_back(read_consumer());
      require(names.insert(consumer.name).second, kBadGroup);
      for (uint64_t owned = in_.length(); owned > 0; --owned) {
        consumer.pending.push_back(read_owned_entry());
        co_yield {};
      }
      co_yield {};
    }
    for (uint64_t left = type_ >= Type::kStream5 ? in_.length() : 0; left > 0; --left) {
      group.released.push_back(read_owned_entry());
      co_yield {};
    }
    require(!std::ranges::contains(owned_, false), kBadGroup);
  }

  void read_pending_entry() {
    const Delivery delivery{raw_id(in_.raw(kRawIdBytes)), read_time(), std::min<uint64_t>(in_.length(), INT64_MAX)};
    require(pending_.empty() || pending_.back().id < delivery.id, kBadGroup);
    pending_.push_back(delivery);
  }

  Consumer read_consumer() {
    Consumer consumer{std::string(in_.string()), read_time(), {}};
    if (type_ >= Type::kStream3) consumer.active_ms = std::max<int64_t>(in_.int64(), -1);
    return consumer;
  }

  Delivery read_owned_entry() {
    const EntryId id = raw_id(in_.raw(kRawIdBytes));
    const auto found = std::partition_point(pending_.begin(), pending_.end(),
                                            [id](const Delivery& delivery) { return delivery.id < id; });
    require(found != pending_.end() && found->id == id && !owned_[found - pending_.begin()], kBadGroup);
    owned_[found - pending_.begin()] = true;
    return *found;
  }

  Steps read_producers() {
    IdempotencyState state{in_.length(), in_.length()};
    require(state.duration_s >= 1 && state.duration_s <= IdempotencyState::kLongestDurationS, kBadProducer);
    require(state.max_size >= 1 && state.max_size <= IdempotencyState::kLargestSize, kBadProducer);
    visitor_.on_idempotency_limits(state);
    std::set<std::string> names;
    for (uint64_t left = in_.length(); left > 0; --left) {
      const Producer producer = read_producer(state.max_size);
      require(!producer.name.empty() && names.insert(producer.name).second, kBadProducer);
      if (!producer.records.empty()) visitor_.on_stream_producer(producer);
      co_yield {};
    }
    state.added = std::min<uint64_t>(in_.length(), INT64_MAX);
    state.duplicates = std::min<uint64_t>(in_.length(), INT64_MAX);
    visitor_.on_idempotency_state(state);
  }

  Producer read_producer(uint64_t max_size) {
    Producer producer{std::string(in_.string()), {}};
    const uint64_t count = in_.length();
    require(count <= max_size, kBadProducer);
    std::set<std::string> messages;
    while (producer.records.size() < count) {
      producer.records.push_back({std::string(in_.string()), read_id()});
      const std::string& message = producer.records.back().message;
      require(!message.empty() && messages.insert(message).second, kBadProducer);
    }
    return producer;
  }

  Input& in_;
  const Type type_;
  ValueVisitor& visitor_;
  uint64_t length_ = 0;
  EntryId last_entry_;
  // Of the current entry.
  std::vector<std::string> texts_;
  std::vector<std::string_view> fields_;
  // Of the current group.
  std::vector<Delivery> pending_;
  std::vector<bool> owned_;
};

}  // namespace

Steps read_stream(Input& in, Type type, ValueVisitor& visitor) {
  StreamReader reader(in, type, visitor);
  for (Steps steps = reader.read(); steps.next();) co_yield {};
}

}  // namespace capstan::rdb
