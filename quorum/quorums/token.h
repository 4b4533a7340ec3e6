// The tokens of CONSISTENCY TOKEN and AFTER: per shard a clock; "everything up to there". One opaque word to clients.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "base/ids.h"
#include "quorum/model/clock.h"

namespace capstan {

using Token = std::vector<std::pair<ShardId, Clock>>;

std::string encode_token(const Token& token);
// nullopt: this is no token.
std::optional<Token> decode_token(std::string_view word);
// Returns the token's clock for one shard; nullopt if the word is no token.
std::optional<Clock> token_clock(std::string_view word, ShardId shard);
// Returns a token that covers both. An empty word stands for none. Precondition: other words are tokens.
std::string merge_tokens(std::string_view a, std::string_view b);

}  // namespace capstan
