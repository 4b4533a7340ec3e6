#include "cluster/membership/swim_message.h"

#include "base/bytes.h"

namespace capstan::cluster {
namespace {

constexpr size_t kMaxSwimMessageBytes = 64 << 10;
constexpr uint64_t kMaxSwimUpdates = 64;

}  // namespace

std::string SwimMessage::encode() const {
  std::string bytes;
  Encoder out(bytes);
  out.u8(static_cast<uint8_t>(kind));
  out.varint(sequence);
  out.bytes(origin);
  out.bytes(target);
  out.varint(updates.size());
  for (const SwimUpdate& update : updates) {
    out.bytes(update.name);
    out.varint(update.incarnation);
    out.u8(update.suspect ? 1 : 0);
    out.bytes(update.metadata);
  }
  return bytes;
}

std::optional<SwimMessage> SwimMessage::decode(std::string_view bytes) {
  if (bytes.size() > kMaxSwimMessageBytes) return std::nullopt;
  Decoder in(bytes);
  SwimMessage message{static_cast<Kind>(in.u8()), in.varint(), std::string(in.bytes()), std::string(in.bytes())};
  const uint64_t count = in.varint();
  if (message.kind > Kind::kAck || count > kMaxSwimUpdates) return std::nullopt;
  for (uint64_t i = 0; i < count; ++i) {
    message.updates.push_back({std::string(in.bytes()), in.varint(), in.u8() != 0, std::string(in.bytes())});
  }
  if (!in.done()) return std::nullopt;
  return message;
}

}  // namespace capstan::cluster
