#include "server/commands/data/dump/restored_value.h"

#include "formats/rdb/checksum.h"

namespace capstan {
namespace {

// So many bytes count as much work as one short element.
constexpr size_t kBytesPerUnitOfWork = 256;

}  // namespace

ElementKind RestoredValue::kind_of(std::string_view payload) {
  Decoder head(payload);
  const rdb::Type type{head.u8()};
  const uint64_t module = type == rdb::Type::kModule && head.u8() == rdb::kLength64Bits ? head.u64_be() : 0;
  switch (rdb::shape_of(type, module)) {
    case rdb::Shape::kJson:
      return ElementKind::kJson;
    case rdb::Shape::kFilter:
      return ElementKind::kBloom;
    case rdb::Shape::kList:
      return ElementKind::kPosition;
    case rdb::Shape::kSet:
      return ElementKind::kMember;
    case rdb::Shape::kSortedSet:
      return ElementKind::kScore;
    case rdb::Shape::kHash:
      return ElementKind::kField;
    case rdb::Shape::kStream:
      return ElementKind::kEntry;
    case rdb::Shape::kOther:
      break;
  }
  return ElementKind::kString;
}

RestoredValue::RestoredValue(Call& call, std::string_view payload)
    : max_string_bytes_(call.max_string_bytes),
      now_ms_(call.eval().now_ms()),
      stream_([this](const Element& element) { emit(element); }),
      steps_(read(payload)) {}

bool RestoredValue::decode(uint64_t budget, Output output) {
  output_ = &output;
  bool more = true;
  for (work_ = 0; more && work_ < budget;) {
    const uint64_t before = work_;
    more = steps_.next();
    work_ = std::max(work_, before + 1);
  }
  output_ = nullptr;
  return more;
}

rdb::Steps RestoredValue::read(std::string_view payload) {
  constexpr size_t kChecksumStepBytes = 64 << 10;
  constexpr uint64_t kChecksumStepWork = 64;
  const std::optional<rdb::Payload> parts = rdb::split_trailer(payload);
  if (!parts) throw BadTrailer();
  uint64_t checksum = 0;
  for (std::string_view rest = parts->checked; !rest.empty();) {
    checksum = rdb::crc64(rest.substr(0, kChecksumStepBytes), checksum);
    if (rest.size() <= kChecksumStepBytes) break;
    rest.remove_prefix(kChecksumStepBytes);
    work_ += kChecksumStepWork;
    co_yield {};
  }
  if (!parts->accepts(checksum)) throw BadTrailer();
  rdb::Input in(parts->body, max_string_bytes_);
  for (rdb::Steps value = rdb::read_value(in, rdb::Type{in.byte()}, parts->version, *this); value.next();) {
    if (group_ != nullptr) {
      for (rdb::Steps group = stream_.add_group(*std::exchange(group_, nullptr)); group.next();) co_yield {};
    }
    while (document_ && !document_->done()) {
      add_next_member(*document_);
      co_yield {};
    }
    co_yield {};
  }
  rdb::require(in.at_end(), "more data follows the value");
  rdb::require(!empty_, "the collection is empty");
}

void RestoredValue::emit(const Element& element) {
  work_ += 1 + (element.id.size() + element.value.size()) / kBytesPerUnitOfWork;
  empty_ = false;
  if (!has_passed(element.expire_at_ms, now_ms_)) (*output_)(element);
}

void RestoredValue::add(const Element& element) {
  check_.charge(element.id.size() + element.value.size());
  emit(element);
}

void RestoredValue::add_unique(const Element& element) {
  check_.require_unique(element.id);
  add(element);
}

void RestoredValue::on_scored_member(std::string_view member, double score) {
  char bytes[sizeof score];
  store_le(bytes, std::bit_cast<uint64_t>(score + 0.0));  // without a negative zero
  add_unique({member, {bytes, sizeof bytes}});
}

void RestoredValue::on_stream_entry(rdb::EntryId id, std::span<const std::string_view> fields) {
  for (const std::string_view field : fields) check_.charge(field.size());
  stream_.add_entry(from_rdb(id), fields);
}

void RestoredValue::on_stream_group(const rdb::Group& group) {
  check_.charge(group.name.size());
  for (const rdb::Consumer& consumer : group.consumers) check_.charge(consumer.name.size());
  group_ = &group;
}

void RestoredValue::on_stream_producer(const rdb::Producer& producer) {
  for (const rdb::IdempotencyRecord& record : producer.records)
    check_.charge(producer.name.size() + record.message.size());
  stream_.add_producer(producer);
}

void RestoredValue::add_next_member(json::ElementReader& document) {
  const Result<json::Elements> elements = document.next();
  if (!elements) throw rdb::FormatError("the JSON text is refused (" + elements.error().message + ")");
  for (const auto& [id, value] : *elements) add_unique({id, value});
}

void RestoredValue::on_filter_element(std::string_view id, std::string_view value) {
  rdb::require(is_valid_id(ElementKind::kBloom, id), "invalid part of a Bloom filter");
  add_unique({id, value});
}

void RestoredValue::on_unsupported(std::string_view what) {
  throw rdb::FormatError("Capstan does not support " + std::string(what));
}

}  // namespace capstan
