#include "server/commands/data/common/expiry_time.h"

#include <limits>
#include <string>

#include "base/text.h"
#include "server/commands/data/common/arguments.h"

namespace capstan {

std::optional<int64_t> expiry_at_ms(int64_t amount, TimeForm form, int64_t now_ms) {
  int64_t at_ms = amount;
  if (form.seconds && __builtin_mul_overflow(amount, 1000, &at_ms)) return std::nullopt;
  if (!form.absolute && __builtin_add_overflow(at_ms, now_ms, &at_ms)) return std::nullopt;
  return at_ms;
}

std::optional<int64_t> positive_expiry_at_ms(int64_t amount, TimeForm form, int64_t now_ms) {
  if (amount <= 0) return std::nullopt;
  return expiry_at_ms(amount, form, now_ms);
}

int64_t expiry_after_key(std::span<const std::string_view> args, TimeForm form, int64_t now_ms) {
  const std::optional<int64_t> amount = resp::parse_integer(args[2]);
  return amount ? expiry_at_ms(*amount, form, now_ms).value_or(INT64_MAX) : INT64_MAX;
}

Outcome reply_invalid_expiry(Call& call) {
  return reply_error(call, "ERR invalid expire time in '" + lower(call.args[0]) + "' command");
}

bool can_expire_at(Call& call, int64_t at_ms) {
  if (at_ms > call.eval().now_ms() || !call.eval().is_blind()) return true;
  reply_error(call, "CLUSTERDOWN no replica is reachable, and a write with a time in the past cannot be blind");
  return false;
}

void expire_at(Call& call, const KeyRef& key, int64_t at_ms) {
  const bool lives = at_ms > call.eval().now_ms();
  if (lives) {
    call.eval().keys().set_expiry(key, at_ms);
  } else {
    call.eval().keys().remove(key);
  }
  call.eval().notifier().notify(EventClass::kGeneric, lives ? "expire" : "del", key);
}

bool persist(Call& call, const KeyRef& key) {
  if (call.eval().keys().expire_at_ms(key) == kNeverExpires) return false;
  call.eval().keys().set_expiry(key, kNeverExpires);
  call.eval().notifier().notify(EventClass::kGeneric, "persist", key);
  return true;
}

}  // namespace capstan
