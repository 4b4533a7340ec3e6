#include "server/admin/health/rows.h"

#include <algorithm>

namespace capstan::health {
namespace {

// The index of a Row::Value, which is also its tag in a message.
enum ValueTag : uint8_t { kNullTag, kNumberTag, kTextTag, kTextsTag };

}  // namespace

Row& Row::put(std::string_view name, Value value) {
  const auto field = std::ranges::find_if(fields_, [name](const auto& each) { return each.first == name; });
  (field != fields_.end() ? *field : fields_.emplace_back(name, Value())).second = std::move(value);
  return *this;
}

void Row::erase(std::string_view name) {
  std::erase_if(fields_, [name](const auto& each) { return each.first == name; });
}

void Row::write(resp::Writer& writer) const {
  writer.map(fields_.size());
  for (const auto& [name, value] : fields_) {
    writer.bulk(name);
    if (value.index() == kNullTag) writer.null();
    if (value.index() == kNumberTag) writer.integer(std::get<kNumberTag>(value));
    if (value.index() == kTextTag) writer.bulk(std::get<kTextTag>(value));
    if (value.index() != kTextsTag) continue;
    writer.array(std::get<kTextsTag>(value).size());
    for (const std::string& each : std::get<kTextsTag>(value)) writer.bulk(each);
  }
}

void Row::encode(Encoder& out) const {
  out.u8(static_cast<uint8_t>(fields_.size()));
  for (const auto& [name, value] : fields_) {
    out.bytes(name);
    out.u8(static_cast<uint8_t>(value.index()));
    if (value.index() == kNumberTag) out.signed_varint(std::get<kNumberTag>(value));
    if (value.index() == kTextTag) out.bytes(std::get<kTextTag>(value));
    if (value.index() != kTextsTag) continue;
    out.varint(std::get<kTextsTag>(value).size());
    for (const std::string& each : std::get<kTextsTag>(value)) out.bytes(each);
  }
}

Row Row::decode(Decoder& in) {
  Row row;
  for (unsigned fields = in.u8(); fields > 0 && in.ok(); --fields) {
    Value& value = row.fields_.emplace_back(in.bytes(), Value()).second;
    const uint8_t tag = in.u8();
    if (tag > kTextsTag) in.fail();
    if (tag == kNumberTag) value = in.signed_varint();
    if (tag == kTextTag) value = std::string(in.bytes());
    if (tag != kTextsTag) continue;
    Texts& list = value.emplace<Texts>();
    for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) list.emplace_back(in.bytes());
  }
  return row;
}

std::string encode_rows(const Rows& rows) {
  std::string bytes;
  Encoder out(bytes);
  for (const Row& row : rows) row.encode(out);
  return bytes;
}

std::optional<Rows> decode_rows(std::string_view bytes) {
  Rows rows;
  Decoder in(bytes);
  while (in.remaining() > 0) rows.push_back(Row::decode(in));
  return in.ok() ? std::optional(std::move(rows)) : std::nullopt;
}

}  // namespace capstan::health
