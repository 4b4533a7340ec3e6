#include "formats/feed/transfer_marks.h"

namespace capstan::backup {

void TransferMark::encode(std::string& changes) const {
  std::string key(kTransferMarkPrefix);
  Encoder out(key);
  out.u8(static_cast<uint8_t>(step));
  out.varint(transfer);
  out.varint(source);
  out.varint(target);
  out.u16(slots.first);
  out.u16(slots.end);
  target_start.encode(out);
  out.u8(merges);
  Change{Change::Type::kReplace, kScriptDatabase, key}.encode(changes);
}

std::optional<TransferMark> TransferMark::decode(const Change& change) {
  if (change.database != kScriptDatabase || !change.key.starts_with(kTransferMarkPrefix)) return std::nullopt;
  Decoder in(change.key.substr(kTransferMarkPrefix.size()));
  TransferMark mark{static_cast<Step>(in.u8()),
                    in.varint(),
                    static_cast<ShardId>(in.varint()),
                    static_cast<ShardId>(in.varint()),
                    {in.u16(), in.u16()},
                    Clock::decode(in),
                    in.u8() != 0};
  const bool valid = in.done() && (mark.step == Step::kRelease || mark.step == Step::kAcquisition) &&
                     mark.slots.first < mark.slots.end && mark.slots.end <= kSlots;
  return valid ? std::optional(std::move(mark)) : std::nullopt;
}

}  // namespace capstan::backup
