#include "formats/feed/feed_messages.h"

namespace capstan::backup {

void FeedCursor::encode(Encoder& out) const {
  clock.encode(out);
  out.signed_varint(newest_ms);
  out.u8(snapshot.has_value());
  if (!snapshot) return;
  out.u8(snapshot->database);
  out.varint(snapshot->scan);
  out.u8(snapshot->inside_key);
  out.bytes(snapshot->key);
  out.bytes(snapshot->element);
}

FeedCursor FeedCursor::decode(Decoder& in) {
  FeedCursor cursor{Clock::decode(in), std::nullopt, in.signed_varint()};
  if (in.u8() != 0) {
    cursor.snapshot =
        SnapshotPosition{in.u8(), in.varint(), in.u8() != 0, std::string(in.bytes()), std::string(in.bytes())};
  }
  return cursor;
}

void Frame::encode(Encoder& out) const {
  out.u32(shard);
  from.encode(out);
  next.encode(out);
  out.signed_varint(time_ms);
  out.u8(caught_up);
  out.bytes(transactions);
  out.bytes(snapshot);
  out.varint(snapshot_keys);
  out.varint(snapshot_us);
}

Frame Frame::decode(Decoder& in) {
  return {.shard = in.u32(),
          .from = Clock::decode(in),
          .next = FeedCursor::decode(in),
          .time_ms = in.signed_varint(),
          .caught_up = in.u8() != 0,
          .transactions = std::string(in.bytes()),
          .snapshot = std::string(in.bytes()),
          .snapshot_keys = in.varint(),
          .snapshot_us = in.varint()};
}

void TargetState::encode(Encoder& out) const {
  out.u8(static_cast<uint8_t>(role));
  out.u64(loader);
  out.varint(serial);
  out.u8(loading);
  out.signed_varint(source_time_ms);
  out.bytes(cursors);
}

TargetState TargetState::decode(Decoder& in) {
  TargetState state{.role = static_cast<Role>(in.u8()),
                    .loader = in.u64(),
                    .serial = in.varint(),
                    .loading = in.u8() != 0,
                    .source_time_ms = in.signed_varint(),
                    .cursors = std::string(in.bytes())};
  if (state.role > Role::kStandby || state.source_time_ms < 0) in.fail();
  return state;
}

void FeedStatus::encode(Encoder& out) const {
  out.u8(version);
  out.u32(shards);
  out.u64(log.value);
  out.varint(keys);
  out.u8(has_functions);
  target.encode(out);
}

FeedStatus FeedStatus::decode(Decoder& in) {
  FeedStatus status{in.u8(), in.u32(), LogId{in.u64()}, in.varint(), in.u8() != 0, TargetState::decode(in)};
  if (status.version != kFeedVersion || status.shards == 0 || status.shards > kSlots) in.fail();
  return status;
}

}  // namespace capstan::backup
