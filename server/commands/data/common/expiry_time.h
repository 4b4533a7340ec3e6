// Times at which keys expire, as commands are given them: EX, PX, EXAT, PXAT, EXPIRE's and its relatives' argument.
#pragma once

#include <cstdint>
#include <optional>

#include "server/eval/key_ref.h"
#include "server/table/command.h"

namespace capstan {

struct TimeForm {
  bool seconds = true;    // else milliseconds
  bool absolute = false;  // Unix time, else from now on
  bool operator==(const TimeForm&) const = default;
};

// Unix time in ms; nullopt where it does not fit into 64 bits. It may lie in the past.
std::optional<int64_t> expiry_at_ms(int64_t amount, TimeForm form, int64_t now_ms);
// The same for SET and its relatives, which take only what is above 0.
std::optional<int64_t> positive_expiry_at_ms(int64_t amount, TimeForm form, int64_t now_ms);

// For CommandSpec::new_expiry. The time follows the key. An invalid one sets nothing, because the command fails.
int64_t expiry_after_key(std::span<const std::string_view> args, TimeForm form, int64_t now_ms);
template <bool seconds, bool absolute>
int64_t expiry_argument(std::span<const std::string_view> args, int64_t now_ms) {
  return expiry_after_key(args, {seconds, absolute}, now_ms);
}
inline int64_t no_expiry(std::span<const std::string_view> /*args*/, int64_t /*now_ms*/) { return INT64_MAX; }

// -ERR invalid expire time in '<the command's name>' command
Outcome reply_invalid_expiry(Call& call);

// A write with a time that has passed is a deletion, which cannot be blind. Returns false after an error reply.
bool can_expire_at(Call& call, int64_t at_ms);

// Gives an existing key the TTL; removes the key where that has passed already.
void expire_at(Call& call, const KeyRef& key, int64_t at_ms);
// Takes the TTL away; false: the key has none, or is missing.
bool persist(Call& call, const KeyRef& key);

}  // namespace capstan
