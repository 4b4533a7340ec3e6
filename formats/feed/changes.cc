#include "formats/feed/changes.h"

#include <algorithm>
#include <array>
#include <bit>
#include <stdexcept>

#include "quorum/model/element_value.h"
#include "quorum/model/json_elements.h"

namespace capstan::backup {
namespace {

// In place of the kind: a hash field with a deadline.
constexpr uint8_t kExpiringField = 0x80 | static_cast<uint8_t>(ElementKind::kField);

// The same for an edit of a JSON document.
constexpr uint8_t kJsonEdit = 0x80 | static_cast<uint8_t>(ElementKind::kJson);
// The same for the edit that marks a member with compacted text.
constexpr uint8_t kJsonCompaction = 0x40 | kJsonEdit;

bool marks_compaction(const ElementImage& element) {
  return is_json_edit(element.kind, element.id) && !element.siblings.empty() &&
         element.siblings[0].bytes == kJsonCompactedMark;
}

bool has_valid_body(const Change& change) {
  if (change.is_note()) return true;  // a target skips it
  Decoder body(change.body);
  if (change.type == Change::Type::kSplice) {
    const uint64_t offset = body.varint();
    return body.ok() && offset <= kMaxValueBytes && body.remaining() <= kMaxValueBytes - offset;
  }
  for (ElementImage element; element.decode(body);) {
    if (!is_valid_id(element.kind, element.id)) return false;
    if (change.type != Change::Type::kUpdate && element.siblings.empty()) return false;
    for (const ElementImage::Value& value : element.siblings) {
      if (!is_value_of(element.kind, value.bytes) || (value.always_loses && !holds_numbers(element.kind))) return false;
    }
  }
  return body.ok();
}

}  // namespace

void Change::encode(std::string& bytes) const {
  Encoder out(bytes);
  out.u8(static_cast<uint8_t>(type));
  out.u8(database);
  out.bytes(key);
  out.signed_varint(expire_at_ms);
  out.bytes(body);
}

bool Change::decode(Decoder& in) {
  if (in.remaining() == 0) return false;
  type = static_cast<Type>(in.u8());
  database = in.u8();
  key = in.bytes();
  expire_at_ms = in.signed_varint();
  body = in.bytes();
  if (type > Type::kJsonPatches || !is_backed_up(database) || expire_at_ms < kNeverExpires) in.fail();
  return in.ok();
}

void ElementImage::encode(std::string& bytes) const {
  Encoder out(bytes);
  out.u8(expire_at_ms != kNeverExpires ? kExpiringField
         : marks_compaction(*this)     ? kJsonCompaction
         : is_json_edit(kind, id)      ? kJsonEdit
                                       : static_cast<uint8_t>(kind));
  if (expire_at_ms != kNeverExpires) out.signed_varint(expire_at_ms);
  out.bytes(id);
  out.varint(siblings.size());
  for (const Value& value : siblings) {
    out.u64(value.timestamp.value);
    out.bytes(value.bytes);
    out.u8(value.always_loses);
  }
}

bool ElementImage::decode(Decoder& in) {
  if (in.remaining() == 0) return false;
  const uint8_t head = in.u8();
  kind = head == kExpiringField                         ? ElementKind::kField
         : head == kJsonEdit || head == kJsonCompaction ? ElementKind::kJson
                                                        : static_cast<ElementKind>(head);
  expire_at_ms = head == kExpiringField ? in.signed_varint() : kNeverExpires;
  if (head == kExpiringField && expire_at_ms < 0) in.fail();
  id = in.bytes();
  siblings.clear();
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left)
    siblings.push_back({Hlc{in.u64()}, in.bytes(), in.u8() != 0});
  if (!is_data_type(kind)) in.fail();
  return in.ok();
}

void encode_string_change(const Change& change, Hlc timestamp, std::string_view value, std::string& bytes) {
  constexpr size_t kMaxOverhead = 6 + sizeof(uint64_t) + 4 * kMaxVarintBytes;
  const size_t value_size_bytes = (std::bit_width(value.size() | 1) + 6) / 7;
  const size_t start = bytes.size();
  bytes.resize(start + kMaxOverhead + change.key.size() + value.size());
  char* at = bytes.data() + start;
  *at++ = static_cast<char>(Change::Type::kReplace);
  *at++ = static_cast<char>(change.database);
  at = std::copy(change.key.begin(), change.key.end(), store_varint(at, change.key.size()));
  at = store_varint(at, zigzag(change.expire_at_ms));
  at = store_varint(at, 4 + sizeof(uint64_t) + value_size_bytes + value.size());
  *at++ = static_cast<char>(ElementKind::kString);
  *at++ = 0;  // the id's length
  *at++ = 1;  // siblings
  store_le(at, timestamp.value);
  at = std::copy(value.begin(), value.end(), store_varint(at + sizeof(uint64_t), value.size()));
  *at++ = 0;  // always_loses
  bytes.resize(static_cast<size_t>(at - bytes.data()));
}

bool are_valid_changes(std::string_view changes) {
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    if (!has_valid_body(change)) return false;
  }
  return in.ok();
}

bool has_json_edits(std::string_view changes) {
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    Decoder body(change.body);
    for (ElementImage element; change.has_elements() && element.decode(body);) {
      if (is_json_edit(element.kind, element.id)) return true;
    }
  }
  return false;
}

void require_notes(std::string_view changes, Change::Type type) {
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    if (change.type == type || change.database == kBulkDatabase) return;
  }
  if (has_json_edits(changes))
    throw std::runtime_error("GAP the subscription had ended, so the feed lacks changes of JSON documents");
}

void Transaction::encode(std::string& bytes) const {
  std::array<char, sizeof(uint64_t) + 3 * kMaxVarintBytes> head{};
  store_le(head.data(), dot.log.value);
  char* end = store_varint(head.data() + sizeof(uint64_t), dot.number);
  end = store_varint(store_varint(end, zigzag(time_ms)), changes.size());
  bytes.append(head.data(), static_cast<size_t>(end - head.data())).append(changes);
}

bool Transaction::decode(Decoder& in) {
  if (in.remaining() == 0) return false;
  dot = {LogId{in.u64()}, in.varint()};
  time_ms = in.signed_varint();
  changes = in.bytes();
  if (dot.log == LogId() || dot.number == 0) in.fail();
  return in.ok();
}

}  // namespace capstan::backup
