#include "quorum/quorums/token.h"

#include <map>

#include "base/bytes.h"
#include "base/digits.h"

namespace capstan {
namespace {

constexpr char kVersion = 1;

}  // namespace

std::string encode_token(const Token& token) {
  std::string bytes;
  Encoder encoder(bytes);
  encoder.u8(kVersion);
  encoder.varint(token.size());
  for (const auto& [shard, clock] : token) {
    encoder.varint(shard);
    clock.encode(encoder);
  }
  return to_hex(bytes);
}

std::optional<Token> decode_token(std::string_view word) {
  const std::optional<std::string> bytes = from_hex(word);
  if (!bytes) return std::nullopt;
  Decoder decoder(*bytes);
  if (decoder.u8() != kVersion) return std::nullopt;
  const uint64_t count = decoder.varint();
  Token token;
  for (uint64_t i = 0; i < count && decoder.ok(); ++i) {
    const uint64_t shard = decoder.varint();
    if (shard > UINT32_MAX) return std::nullopt;
    token.emplace_back(static_cast<ShardId>(shard), Clock::decode(decoder));
  }
  if (!decoder.done()) return std::nullopt;
  return token;
}

std::optional<Clock> token_clock(std::string_view word, ShardId shard) {
  const std::optional<Token> token = decode_token(word);
  if (!token) return std::nullopt;
  Clock merged;
  for (const auto& [named, clock] : *token) {
    if (named == shard) merged.merge(clock);
  }
  return merged;
}

std::string merge_tokens(std::string_view a, std::string_view b) {
  if (a.empty() || b.empty() || a == b) return std::string(a.empty() ? b : a);
  std::map<ShardId, Clock> merged;
  for (const std::string_view word : {a, b}) {
    const Token token = decode_token(word).value();
    for (const auto& [shard, clock] : token) merged[shard].merge(clock);
  }
  return encode_token({merged.begin(), merged.end()});
}

}  // namespace capstan
