#include "formats/feed/part_marks.h"

namespace capstan::backup {

void PartMark::encode(std::string& changes) const {
  std::string key(kPartMarkPrefix);
  Encoder out(key);
  out.u8(static_cast<uint8_t>(step));
  out.bytes(id);
  out.varint(home);
  for (const ShardId shard : participants) out.varint(shard);
  Change{Change::Type::kReplace, kScriptDatabase, key}.encode(changes);
}

std::optional<PartMark> PartMark::decode(const Change& change) {
  if (!is_part_mark(change)) return std::nullopt;
  Decoder in(change.key.substr(kPartMarkPrefix.size()));
  PartMark mark{static_cast<Step>(in.u8()), std::string(in.bytes()), static_cast<ShardId>(in.varint())};
  while (in.remaining() > 0) mark.participants.push_back(static_cast<ShardId>(in.varint()));
  const bool known = mark.has_writes() || mark.step == Step::kPrepare || mark.step == Step::kAbort;
  return in.ok() && known ? std::optional(std::move(mark)) : std::nullopt;
}

std::optional<PartMark> PartMark::of(std::string_view changes) {
  Decoder in(changes);
  Change first;
  return first.decode(in) ? decode(first) : std::nullopt;
}

}  // namespace capstan::backup
