#include "server/backup/format/status_reply.h"

namespace capstan::backup {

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

}  // namespace capstan::backup
