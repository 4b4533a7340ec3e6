#include "formats/feed/status_reply.h"

namespace capstan::backup {
namespace {

constexpr uint8_t kDetailsTag = 0xD1;  // a StatusReply begins with kFeedVersion

}  // namespace

void encode_table(const SlotTable& table, Encoder& out) {
  out.varint(table.epoch());
  out.varint(table.open_ids().size());
  for (const ShardId shard : table.open_ids()) {
    out.u16(static_cast<uint16_t>(shard));
    out.u16(table.slots_of(shard).first);
    out.u16(table.slots_of(shard).end);
  }
}

SlotTable decode_table(Decoder& in) {
  const SlotTable::Epoch epoch = in.varint();
  std::vector<SlotTable::Range> ranges;
  std::vector<ShardId> spare;
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
    const SlotTable::Range range{in.u16(), {in.u16(), in.u16()}};
    range.slots.end == 0 ? spare.push_back(range.shard) : ranges.push_back(range);
  }
  const Result<SlotTable> table = SlotTable::from_ranges(epoch, std::move(ranges), std::move(spare));
  if (!table) in.fail();
  return table ? *table : SlotTable();
}

void StatusReply::encode(Encoder& out) const {
  feed.encode(out);
  if (!changed_table) return;
  encode_table(*changed_table, out);
  out.u8(is_retired);
}

StatusReply StatusReply::decode(Decoder& in) {
  StatusReply reply{FeedStatus::decode(in)};
  if (in.remaining() == 0) return reply;
  reply.changed_table = decode_table(in);
  reply.is_retired = in.u8() != 0;
  return reply;
}

void FeedDetails::encode(Encoder& out) const {
  out.u8(kDetailsTag);
  for (const std::vector<std::string>* const texts : {&subscribers, &imports}) {
    out.varint(texts->size());
    for (const std::string& text : *texts) out.bytes(text);
  }
  for (const auto& [name, text] : cut_over_notes) {
    out.bytes(name);
    out.bytes(text);
  }
}

FeedDetails FeedDetails::decode(Decoder& in) {
  FeedDetails details;
  if (in.u8() != kDetailsTag) in.fail();
  for (std::vector<std::string>* const texts : {&details.subscribers, &details.imports}) {
    for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) texts->emplace_back(in.bytes());
  }
  while (in.ok() && in.remaining() > 0) {
    const std::string_view name = in.bytes();
    details.cut_over_notes.emplace(name, in.bytes());
  }
  return details;
}

}  // namespace capstan::backup
