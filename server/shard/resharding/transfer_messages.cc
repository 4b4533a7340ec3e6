#include "server/shard/resharding/transfer_messages.h"

namespace capstan {
namespace {

// FeedControl reads to the end of its input.
backup::FeedControl decode_control(Decoder& in) {
  std::optional<backup::FeedControl> control = from_bytes<backup::FeedControl>(in.bytes());
  if (!control) in.fail();
  return control.value_or(backup::FeedControl());
}

}  // namespace

void CopyBatch::encode(Encoder& out) const {
  out.bytes(changes);
  out.varint(sessions.size());
  for (const auto& [client, remembered] : sessions) {
    out.bytes(client);
    out.bytes(remembered);
  }
  out.u8(static_cast<uint8_t>(generation));
}

CopyBatch CopyBatch::decode(Decoder& in) {
  CopyBatch batch{std::string(in.bytes())};
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
    const std::string_view client = in.bytes();
    batch.sessions.emplace_back(client, in.bytes());
  }
  batch.generation = static_cast<Generation>(in.u8());
  if (batch.generation > Generation::kNewest) in.fail();
  return batch;
}

void TransferRequest::encode(Encoder& out) const {
  out.u8(static_cast<uint8_t>(step));
  for (const uint64_t number : {id, uint64_t{source}, uint64_t{target}}) out.varint(number);
  out.u8(merges);
  for (const Slot slot : {slots.first, slots.end, owned.first, owned.end}) out.u16(slot);
  for (const uint64_t number : {attempt, serial, position}) out.varint(number);
  out.signed_varint(acknowledged_ms);
  cursor.encode(out);
  batch.encode(out);
  target_start.encode(out);
  out.bytes(to_bytes(control));
}

TransferRequest TransferRequest::decode(Decoder& in) {
  TransferRequest request{.step = static_cast<Step>(in.u8()),
                          .id = in.varint(),
                          .source = static_cast<ShardId>(in.varint()),
                          .target = static_cast<ShardId>(in.varint()),
                          .merges = in.u8() != 0,
                          .slots = {in.u16(), in.u16()},
                          .owned = {in.u16(), in.u16()},
                          .attempt = in.varint(),
                          .serial = in.varint(),
                          .position = in.varint(),
                          .acknowledged_ms = in.signed_varint(),
                          .cursor = backup::CopyCursor::decode(in),
                          .batch = CopyBatch::decode(in),
                          .target_start = Clock::decode(in),
                          .control = decode_control(in)};
  const auto is_valid = [](SlotRange range) { return range.first <= range.end && range.end <= kSlots; };
  if (request.step > Step::kAcquire || !is_valid(request.slots) || !is_valid(request.owned) ||
      !backup::are_valid_changes(request.batch.changes))
    in.fail();
  return request;
}

std::string TransferReply::encode() const {
  std::string bytes = "+";
  Encoder out(bytes);
  out.u8(static_cast<uint8_t>(status));
  state.encode(out);
  out.bytes(to_bytes(control));
  out.bytes(obstacle);
  out.u8(position.has_value());
  if (position) out.varint(*position);
  out.varint(sizes.size());
  for (const auto& [slot, size] : sizes) {
    out.u16(slot);
    out.varint(size);
  }
  batch.encode(out);
  cursor.encode(out);
  out.signed_varint(time_ms);
  out.u8(caught_up);
  out.u8(is_final);
  target_start.encode(out);
  return bytes;
}

std::optional<TransferReply> TransferReply::decode(std::string_view bytes) {
  if (!bytes.starts_with('+')) return std::nullopt;
  Decoder in(bytes.substr(1));
  TransferReply reply{static_cast<Status>(in.u8()), backup::TransferState::decode(in), decode_control(in),
                      std::string(in.bytes())};
  if (in.u8() != 0) reply.position = in.varint();
  for (uint64_t left = in.varint(); left > 0 && in.ok(); --left) {
    const Slot slot = in.u16();
    reply.sizes.emplace_back(slot, in.varint());
    if (slot >= kSlots) in.fail();
  }
  reply.batch = CopyBatch::decode(in);
  reply.cursor = backup::CopyCursor::decode(in);
  reply.time_ms = in.signed_varint();
  reply.caught_up = in.u8() != 0;
  reply.is_final = in.u8() != 0;
  reply.target_start = Clock::decode(in);
  return in.done() && reply.status <= Status::kSpoiled ? std::optional(std::move(reply)) : std::nullopt;
}

}  // namespace capstan
