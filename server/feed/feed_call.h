// What the subcommands of CHANGEFEED share: the shard's control state, and their arguments.
#pragma once

#include <array>
#include <optional>

#include "server/commands/data/common/arguments.h"
#include "server/feed/feed_control.h"
#include "server/table/router.h"

namespace capstan::backup {

inline constexpr std::string_view kMalformedArgument = "ERR malformed change feed argument";
inline constexpr std::string_view kNeedsStrongError = "ERR this command needs the level STRONG";

// Returns the error for a call that names its shard in a way that does not fit the slot table; else nothing.
std::string_view address_error(const Call& call);

// Runs `Handler` with the shard's control state, which includes pending changes.
template <Outcome (*Handler)(Call&, FeedControl&)>
Outcome with_control(Call& call) {
  Evaluation& eval = call.eval();
  if (call.feed == nullptr || !eval.log().agreed()) return reply_error(call, kNeedsStrongError);
  if (const std::string_view error = address_error(call); !error.empty()) return reply_error(call, error);
  // The reply waits until the applied weak writes have settled, so no reader has a write that a failover can lose.
  eval.dependencies().add_all_keys();
  const KeyRef key(kFeedDatabase, kControlKey);
  if (!eval.strings().resident(key)) return Outcome::kFetch;
  FeedControl control = from_bytes<FeedControl>(eval.strings().get(key).value).value_or(FeedControl());
  const bool was_read_only = control.read_only();
  const Outcome outcome = Handler(call, control);
  call.closes_shard = !was_read_only && control.read_only();
  return outcome;
}

// Parses the last N arguments as non-negative integers.
template <size_t N>
std::optional<std::array<int64_t, N>> trailing_numbers(const Call& call) {
  std::array<int64_t, N> numbers{};
  for (size_t i = 0; i < N; ++i) {
    numbers[i] = resp::parse_integer(call.args[call.args.size() - N + i]).value_or(-1);
    if (numbers[i] < 0) return std::nullopt;
  }
  return numbers;
}

void write_control(Call& call, const FeedControl& control);
// Also replies OK.
Outcome store_control(Call& call, const FeedControl& control);
std::optional<SlotRange> trailing_slots(const Call& call);
ShardId addressed_shard(const Call& call);
FeedStatus status_of(Call& call, const FeedControl& control);

}  // namespace capstan::backup
