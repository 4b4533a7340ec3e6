#include "server/execution/reads/read_index_messages.h"

#include <algorithm>
#include <array>

#include "server/replication/peer_message.h"

namespace capstan {
namespace {

constexpr std::array<std::string_view, 3> kReadIndexKinds = {"ask", "grant", "decline"};

}  // namespace

void ReadIndexMessage::encode(ShardId shard, resp::OutputBuffer& out) const {
  MessageWriter message(out);
  write_fields(message, kReadIndexMessage, "1", shard, kReadIndexKinds[static_cast<size_t>(kind)], round);
  if (kind != Kind::kGrant) return;
  write_fields(message, grant.term, grant.clock, grant.settled, grant.last, static_cast<uint64_t>(grant.time_ms));
}

Result<ReadIndexMessage> ReadIndexMessage::decode(std::span<const std::string_view> words) {
  constexpr int64_t kLatestTimeMs = (int64_t{1} << 48) - 1;  // of a timestamp
  WordReader in(words);
  in.take(3);
  const auto* const name = std::ranges::find(kReadIndexKinds, in.next());
  ReadIndexMessage message{static_cast<Kind>(name - kReadIndexKinds.begin()), in.number<uint64_t>()};
  ReadGrant& grant = message.grant;
  if (message.kind == Kind::kGrant) {
    grant.term = in.number<consensus::Term>();
    grant.clock = in.value<Clock>();
    grant.settled = in.number<uint8_t>() != 0;
    grant.last = in.number<consensus::Index>();
    grant.time_ms = in.number<int64_t>();
  }
  if (name == kReadIndexKinds.end() || !in.ok() || grant.time_ms < 0 || grant.time_ms > kLatestTimeMs)
    return Error{ErrorCode::kInvalid, "malformed read index message"};
  return message;
}

}  // namespace capstan
