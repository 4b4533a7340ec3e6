// Strings that are numbers: INCR and its relatives. The record carries what was added, not the sum, so that concurrent
// increments all count (model, "Join").
#include <cmath>
#include <limits>
#include <string>

#include "base/digits.h"
#include "base/extended_float.h"
#include "quorum/model/number.h"
#include "server/commands/data/common/arguments.h"

namespace capstan {
namespace {

Outcome increment(Call& call, int64_t addend) {
  const KeyRef key = call.key(1);
  const StringRead read = call.eval().strings().get(key);
  int64_t sum = 0;
  if (read.lookup == Lookup::kFound) {
    const std::optional<int64_t> value = resp::parse_integer(read.value);
    if (!value) return reply_not_integer(call);
    sum = *value;
  } else if (read.lookup == Lookup::kWrongType) {
    return reply_wrong_type(call);
  }
  if (__builtin_add_overflow(sum, addend, &sum)) {
    return reply_error(call, "ERR increment or decrement would overflow");
  }
  char digits[kMaxIntegerBytes];
  const char* const end = store_integer(digits, sum);
  const std::string_view text(digits, static_cast<size_t>(end - digits));
  call.eval().strings().add(key, Number::integer(addend), text);
  call.eval().notifier().notify(EventClass::kString, "incrby", key);
  call.reply().integer(sum);
  return Outcome::kDone;
}

Outcome incr(Call& call) { return increment(call, 1); }

Outcome decr(Call& call) { return increment(call, -1); }

Outcome incrby(Call& call) {
  const std::optional<int64_t> addend = integer_argument(call, 2);
  return addend ? increment(call, *addend) : Outcome::kDone;
}

Outcome decrby(Call& call) {
  const std::optional<int64_t> subtrahend = integer_argument(call, 2);
  if (!subtrahend) return Outcome::kDone;
  if (*subtrahend == std::numeric_limits<int64_t>::min()) return reply_error(call, "ERR decrement would overflow");
  return increment(call, -*subtrahend);
}

Outcome incrbyfloat(Call& call) {
  const KeyRef key = call.key(1);
  const StringRead read = call.eval().strings().get(key);
  if (read.lookup == Lookup::kWrongType) return reply_wrong_type(call);
  const std::optional<Number> value = read.lookup == Lookup::kFound ? Number::parse(read.value) : Number::integer(0);
  const std::optional<Number> addend = Number::parse(call.args[2]);
  if (!value || !addend) return reply_error(call, "ERR value is not a valid float");
  // In floating point even where both are integers: their sum may exceed 64 bits.
  const long double sum = add_extended(value->as_real(), addend->as_real());
  if (!std::isfinite(sum)) return reply_error(call, "ERR increment would produce NaN or Infinity");
  std::string text;
  Number::real(sum).append_to(text);
  call.eval().strings().add(key, Number::real(addend->as_real()), text);
  call.eval().notifier().notify(EventClass::kString, "incrbyfloat", key);
  call.reply().bulk(text);
  return Outcome::kDone;
}

constexpr CommandDefaults kDefaults = {
    .keys = {1, 1, 1}, .scope = Scope::kShard, .categories = "string", .group = "string", .complexity = "O(1)"};

constexpr CommandSpec kCommands[] = {
    {.name = "incr",
     .arity = 2,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kBlindWrite,
     .run = incr,
     .key_use = "RW ACCESS UPDATE",
     .since = "1.0.0",
     .summary = "Adds one to an integer; a missing key counts as 0",
     .syntax = "<key:key>"},
    {.name = "decr",
     .arity = 2,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kBlindWrite,
     .run = decr,
     .key_use = "RW ACCESS UPDATE",
     .since = "1.0.0",
     .summary = "Subtracts one from an integer; a missing key counts as 0",
     .syntax = "<key:key>"},
    {.name = "incrby",
     .arity = 3,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kBlindWrite,
     .run = incrby,
     .key_use = "RW ACCESS UPDATE",
     .since = "1.0.0",
     .summary = "Adds to an integer; a missing key counts as 0",
     .syntax = "<key:key> <increment:integer>"},
    {.name = "decrby",
     .arity = 3,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kBlindWrite,
     .run = decrby,
     .key_use = "RW ACCESS UPDATE",
     .since = "1.0.0",
     .summary = "Subtracts from an integer; a missing key counts as 0",
     .syntax = "<key:key> <decrement:integer>"},
    {.name = "incrbyfloat",
     .arity = 3,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kBlindWrite,
     .run = incrbyfloat,
     .key_use = "RW ACCESS UPDATE",
     .since = "2.6.0",
     .summary = "Adds to a number with a fraction; a missing key counts as 0",
     .syntax = "<key:key> <increment:double>"},
};

}  // namespace

CommandFamily increment_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
