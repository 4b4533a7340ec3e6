#include "server/feed/transfer_state.h"

namespace capstan::backup {

void CopyCursor::encode(Encoder& out) const {
  feed.encode(out);
  out.u8(sessions.has_value());
  if (sessions) out.varint(*sessions);
}

CopyCursor CopyCursor::decode(Decoder& in) {
  CopyCursor cursor{FeedCursor::decode(in), std::nullopt};
  if (in.u8() != 0) cursor.sessions = in.varint();
  return cursor;
}

void TransferState::encode(Encoder& out) const {
  out.varint(id);
  out.u8(static_cast<uint8_t>(stage));
  out.varint(source);
  out.varint(target);
  for (const Slot slot : {slots.first, slots.end, owned.first, owned.end}) out.u16(slot);
  out.varint(acquired);
  out.u8(is_handover);
  out.varint(cancelled_attempt);
  target_start.encode(out);
  out.varint(serial);
  out.u8(cursor.has_value());
  if (cursor) cursor->encode(out);
}

TransferState TransferState::decode(Decoder& in) {
  TransferState state{.id = in.varint(),
                      .stage = static_cast<Stage>(in.u8()),
                      .source = static_cast<ShardId>(in.varint()),
                      .target = static_cast<ShardId>(in.varint()),
                      .slots = {in.u16(), in.u16()},
                      .owned = {in.u16(), in.u16()},
                      .acquired = in.varint(),
                      .is_handover = in.u8() != 0,
                      .cancelled_attempt = in.varint(),
                      .target_start = Clock::decode(in),
                      .serial = in.varint()};
  if (in.u8() != 0) state.cursor = CopyCursor::decode(in);
  const auto is_valid = [](SlotRange range) { return range.first <= range.end && range.end <= kSlots; };
  if (state.stage > Stage::kAcquired || !is_valid(state.slots) || !is_valid(state.owned)) in.fail();
  return state;
}

TransferState applied_transfer_state(lmdb_store::Keyspace& keyspace) {
  static const Slot slot = slot_of(kTransferStateKey);
  if (keyspace.lost().contains_key(kSystemDatabase, kTransferStateKey))
    throw lmdb_store::DamagedData("the state of the last slot transfer is lost");
  KeyState key;
  if (keyspace.slots().at(kSystemDatabase, slot).keys == 0 ||
      !keyspace.reader().state_of(kSystemDatabase, kTransferStateKey, key))
    return {};
  return from_bytes<TransferState>(key.find(ElementKind::kString)->versions[0].value).value();
}

std::optional<TransferState> transfer_state_written_by(const Record& record) {
  for (const KeyEffect& effect : record.keys) {
    if (effect.database != kSystemDatabase || effect.key != kTransferStateKey) continue;
    for (const ElementEffect& element : effect.elements) {
      if (element.kind == ElementKind::kString) return from_bytes<TransferState>(element.value);
    }
  }
  return std::nullopt;
}

}  // namespace capstan::backup
