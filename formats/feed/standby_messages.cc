#include "formats/feed/standby_messages.h"

namespace capstan::backup {

void StagedCopy::encode(Encoder& out) const {
  out.u8(static_cast<uint8_t>(phase));
  out.u64(id);
  out.u8(resumable);
  for (const uint64_t number : {pieces, installed_pieces, erase_position, weak_records}) out.varint(number);
  out.signed_varint(source_time_ms);
  out.bytes(cursors);
}

StagedCopy StagedCopy::decode(Decoder& in) {
  StagedCopy copy{.phase = static_cast<Phase>(in.u8()),
                  .id = in.u64(),
                  .resumable = in.u8() != 0,
                  .pieces = in.varint(),
                  .installed_pieces = in.varint(),
                  .erase_position = in.varint(),
                  .weak_records = in.varint(),
                  .source_time_ms = in.signed_varint(),
                  .cursors = std::string(in.bytes())};
  if (copy.phase > Phase::kInstallingAlone) in.fail();
  return copy;
}

void StandbyState::encode(Encoder& out) const {
  out.u8(fenced_loader != 0 ? 2 : static_cast<uint8_t>(promoted));
  out.varint(weak_records);
  copy.encode(out);
  if (fenced_loader != 0) out.u64(fenced_loader);
}

StandbyState StandbyState::decode(Decoder& in) {
  const uint8_t promotion = in.u8();
  return {promotion != 0, in.varint(), StagedCopy::decode(in), promotion == 2 ? in.u64() : 0};
}

void StandbyStatus::encode(Encoder& out) const {
  target.encode(out);
  state.encode(out);
  out.varint(weak_records);
  out.varint(stored_pieces);
  out.u8(has_held_ttls);
}

StandbyStatus StandbyStatus::decode(Decoder& in) {
  return {TargetState::decode(in), StandbyState::decode(in), in.varint(), in.varint(), in.u8() != 0};
}

void Erasure::encode(Encoder& out) const {
  out.u32(databases);
  out.varint(slots.first);
  out.varint(slots.end);
}

Erasure Erasure::decode(Decoder& in) {
  constexpr uint32_t kErasable = ((1u << kUserDatabases) - 1) | 1u << kBulkDatabase;
  const uint32_t databases = in.u32();
  const uint64_t first = in.varint();
  const uint64_t end = in.varint();
  if ((databases & ~kErasable) != 0 || first >= end || end > kSlots) in.fail();
  return {databases, {static_cast<Slot>(first), static_cast<Slot>(end)}};
}

void StagedBatch::encode(Encoder& out) const {
  out.u64(copy);
  out.u8(static_cast<uint8_t>(phase));
  out.u8(resumable);
  out.varint(weak_records);
  erasure.encode(out);
}

StagedBatch StagedBatch::decode(Decoder& in) {
  using Phase = StagedCopy::Phase;
  const StagedBatch batch{in.u64(), static_cast<Phase>(in.u8()), in.u8() != 0, in.varint(), Erasure::decode(in)};
  const bool loaders_phase =
      batch.phase != Phase::kNone && batch.phase != Phase::kInstalling && batch.phase <= Phase::kInstallingAlone;
  if (batch.copy == 0 || batch.copy > INT64_MAX || !loaders_phase) in.fail();
  return batch;
}

}  // namespace capstan::backup
