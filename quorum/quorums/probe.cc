#include "quorum/quorums/probe.h"

#include <algorithm>

namespace capstan {

void Probe::encode(Encoder& out) const {
  out.u64(incarnation);
  out.varint(round);
  out.u8(for_write);
  applied.encode(out);
  out.bytes(keys);
}

Probe Probe::decode(Decoder& in) {
  return {in.u64(), in.varint(), in.u8() != 0, Clock::decode(in), std::string(in.bytes())};
}

void ProbeReply::encode(Encoder& out) const {
  out.u64(incarnation);
  out.varint(round);
  out.varint(acknowledged);
  out.u8(static_cast<uint8_t>(state));
  applied.encode(out);
  raft_tail.encode(out);
  for (const uint64_t digest : digests) out.u64(digest);
}

ProbeReply ProbeReply::decode(Decoder& in) {
  ProbeReply reply{in.u64(), in.varint(), in.varint(), ReplicaState{in.u8()}, Clock::decode(in), Clock::decode(in)};
  if (reply.state > ReplicaState::kTransferring || reply.acknowledged > reply.round) in.fail();
  while (in.ok() && in.remaining() > 0) reply.digests.push_back(in.u64());
  return reply;
}

bool CatchUpTimer::due(bool lagging, int64_t now_ms) {
  constexpr int64_t kLongestDelayMs = 100;
  if (!lagging) {
    reset();
    return false;
  }
  if (deadline_ms_ == INT64_MAX) deadline_ms_ = now_ms + delay_ms_;
  if (now_ms < deadline_ms_) return false;
  delay_ms_ = std::min(2 * delay_ms_, kLongestDelayMs);
  deadline_ms_ = now_ms + delay_ms_;
  return true;
}

}  // namespace capstan
