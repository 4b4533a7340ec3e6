#include "server/replication/raft/stored_group.h"

#include <utility>

#include "base/bytes.h"

namespace capstan {

using consensus::Configuration;

namespace {

constexpr uint8_t kStoredGroupVersion = 1;
enum StoredGroupFlag : uint8_t { kRebuilt = 2, kRetired = 4, kWriter = 8, kLogPosition = 16 };
constexpr uint8_t kStoredGroupFlags = kRebuilt | kRetired | kWriter | kLogPosition;

}  // namespace

std::string StoredGroup::encode() const {
  std::string bytes;
  Encoder out(bytes);
  out.u8(kStoredGroupVersion);
  out.u64(self);
  out.u64(log.value);
  out.varint(base.index);
  out.varint(base.term);
  out.bytes(base.configuration.encode());
  out.u64(hard_state.term);
  out.u64(hard_state.voted_for);
  const bool writes = writer.log != LogId{};
  out.u8((rebuilt ? kRebuilt : 0) | (retired.empty() ? 0 : kRetired) | (writes ? kWriter : 0) |
         (log_position == 0 ? 0 : kLogPosition));
  if (!retired.empty()) retired.encode(out);
  if (writes) {
    out.u64(writer.log.value);
    out.bytes("");
  }
  if (log_position != 0) out.varint(log_position);
  return bytes;
}

Result<StoredGroup> StoredGroup::decode(std::string_view bytes) {
  StoredGroup group;
  Decoder in(bytes);
  const uint8_t version = in.u8();
  group.self = in.u64();
  group.log = LogId{in.u64()};
  group.base.index = in.varint();
  group.base.term = in.varint();
  Result<Configuration> configuration = Configuration::decode(in.bytes());
  group.hard_state.term = in.u64();
  group.hard_state.voted_for = in.u64();
  const uint8_t flags = in.u8();
  group.rebuilt = (flags & kRebuilt) != 0;
  if ((flags & kRetired) != 0) group.retired = RetiredWriters::decode(in);
  if ((flags & kWriter) != 0) {
    group.writer = {LogId{in.u64()}};
    in.bytes();  // the boot identity, unused
  }
  if ((flags & kLogPosition) != 0) group.log_position = in.varint();
  if (version != kStoredGroupVersion || (flags & ~kStoredGroupFlags) != 0 || !in.done() || !configuration ||
      !group.log.agreed() || group.self == consensus::kNoPeer || group.writer.log.agreed()) {
    return Error{ErrorCode::kCorrupt, "what LMDB says of the shard's Raft group is malformed"};
  }
  group.base.configuration = std::move(*configuration);
  return group;
}

}  // namespace capstan
