#include "server/replication/transfer/rebuild_wire.h"

#include "base/hash.h"
#include "base/slot.h"
#include "lmdb-store/rows/row_key.h"
#include "server/replication/peer_message.h"

namespace capstan::rebuild_wire {

Error malformed() { return {ErrorCode::kInvalid, "a malformed message of a rebuild"}; }

void begin(MessageWriter& message, ShardId shard, std::string_view kind, uint64_t rebuild) {
  write_fields(message, kRebuildMessage, kRebuildVersion, shard, kind, rebuild);
}

uint64_t sort_key_of(Database database, std::string_view key) {
  return lmdb_store::sort_key(database, slot_of(key), hash64(key));
}

std::string Cursor::encode() const {
  std::string bytes;
  Encoder out(bytes);
  out.u8(database);
  out.varint(position);
  if (part) {
    out.bytes(part->key);
    out.bytes(part->element);
  }
  return bytes;
}

bool Cursor::decode(std::string_view bytes, Cursor& out) {
  if (bytes.empty()) return true;
  Decoder in(bytes);
  out.database = in.u8();
  out.position = in.varint();
  if (in.remaining() > 0) {
    Part& part = out.part.emplace();
    part.key = in.bytes();
    part.element = in.bytes();
  }
  return in.done() && out.database < kDatabases && out.position < lmdb_store::slot_position(kSlots);
}

std::optional<Piece> Piece::decode(std::string_view bytes) {
  Piece piece;
  for (Decoder in(bytes); in.remaining() > 0;) {
    Key key{in.u8(), in.bytes(), in.u8(), {}};
    Decoder state(in.bytes());
    if (key.flag == kFirstPart) key.digest = in.u64();
    if (!in.ok() || key.database >= kDatabases || key.flag > kFirstPart) return std::nullopt;
    if (key.flag == kLostKeys) {
      std::optional<lmdb_store::LostKeys> ranges = lmdb_store::LostKeys::decode(state.rest());
      if (!ranges || !in.done()) return std::nullopt;
      piece.lost = std::move(*ranges);
    } else {
      if (!KeyState::decode(state, key.state) || !state.done()) return std::nullopt;
      piece.keys.push_back(std::move(key));
    }
  }
  return piece;
}

}  // namespace capstan::rebuild_wire
