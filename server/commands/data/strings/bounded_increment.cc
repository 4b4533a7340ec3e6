// INCREX: an increment with bounds and a TTL. As with INCR, the record carries the amount that was added, so concurrent
// increments all count. Each of them has checked the bounds only against its own replica.
#include <algorithm>
#include <cmath>
#include <string>

#include "base/extended_float.h"
#include "quorum/model/number.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/strings/set_options.h"

namespace capstan {
namespace {

// The greatest finite number with a 64-bit significand (base/extended_float.h).
constexpr long double kGreatestReal = 0x1.fffffffffffffffep16383L;

struct IncrementOptions {
  std::optional<Number> addend;
  std::optional<std::string_view> lower;
  std::optional<std::string_view> upper;
  bool saturates = false;
  bool keeps_existing_ttl = false;  // ENX
  SetOptions expiry;
  std::string_view error;  // for the first word that was refused

  bool is_real() const { return addend && addend->is_real(); }
};

std::optional<Number> parse_number(std::string_view text, bool real) {
  const std::optional<Number> number = Number::parse(text);
  if (!number || (number->is_real() && !real)) return std::nullopt;
  return real ? Number::real(number->as_real()) : number;
}

// --- options

// Both return false for an unknown, repeated or contradicting option.
bool take_increment_flag(IncrementOptions& options, std::string_view word) {
  SetOptions::Ttl& ttl = options.expiry.ttl;
  if (same_word(word, "saturate")) return !std::exchange(options.saturates, true);
  if (same_word(word, "enx"))
    return ttl != SetOptions::Ttl::kPersist && !std::exchange(options.keeps_existing_ttl, true);
  if (!same_word(word, "persist") || options.keeps_existing_ttl || ttl != SetOptions::Ttl::kUnspecified) return false;
  ttl = SetOptions::Ttl::kPersist;
  return true;
}

bool take_increment_operand(IncrementOptions& options, std::string_view word, std::string_view operand) {
  if (same_word(word, "lbound")) return !std::exchange(options.lower, operand);
  if (same_word(word, "ubound")) return !std::exchange(options.upper, operand);
  if (const std::optional<TimeForm> form = time_option(word)) {
    options.expiry.form = *form;
    options.expiry.time_text = operand;
    return std::exchange(options.expiry.ttl, SetOptions::Ttl::kSet) == SetOptions::Ttl::kUnspecified;
  }
  const bool real = same_word(word, "byfloat");
  if (options.addend || (!real && !same_word(word, "byint"))) return false;
  options.addend = parse_number(operand, real);
  if (!options.addend) {
    options.error = real ? "ERR Increment is not a valid float" : "ERR Increment is not an integer or out of range";
  } else if (std::isinf(options.addend->as_real())) {
    options.error = "ERR BYFLOAT increment cannot be Infinity";
  }
  return true;
}

IncrementOptions parse_increment_options(std::span<const std::string_view> words) {
  IncrementOptions options;
  for (size_t i = 0; i < words.size() && options.error.empty(); ++i) {
    if (take_increment_flag(options, words[i])) continue;
    if (i + 1 == words.size() || !take_increment_operand(options, words[i], words[i + 1]))
      options.error = "ERR syntax error";
    ++i;
  }
  return options;
}

// A long double holds every 64-bit integer exactly.
struct IncrementBounds {
  long double lower = 0;
  long double upper = 0;
};

// Returns nullopt after an error reply.
std::optional<IncrementBounds> increment_bounds(Call& call, const IncrementOptions& options) {
  const bool real = options.is_real();
  IncrementBounds bounds =
      real ? IncrementBounds{-kGreatestReal, kGreatestReal} : IncrementBounds{INT64_MIN, INT64_MAX};
  const auto read = [&](std::string_view name, std::optional<std::string_view> text, long double& bound) {
    if (!text) return true;
    const std::optional<Number> number = parse_number(*text, real);
    if (number) {
      bound = number->as_real();
    } else {
      reply_error(call,
                  "ERR " + std::string(name) + (real ? " is not a valid float" : " is not an integer or out of range"));
    }
    return number.has_value();
  };
  if (!read("LBOUND", options.lower, bounds.lower) || !read("UBOUND", options.upper, bounds.upper)) return std::nullopt;
  if (bounds.lower <= bounds.upper) return bounds;
  reply_error(call, "ERR LBOUND can't be greater than UBOUND");
  return std::nullopt;
}

// --- the increment

struct IncrementStep {
  long double result = 0;
  long double change = 0;  // the result less the old value
  long double addend = 0;  // for the record
  bool is_rejected = false;
};

// Sums and differences of two integers are exact in a 64-bit significand, or else beyond every integer bound.
IncrementStep plan_increment(long double value, const IncrementOptions& options, const IncrementBounds& bounds) {
  const long double addend = options.addend ? options.addend->as_real() : 1;
  const long double sum = add_extended(value, addend);
  const long double result = std::clamp(sum, bounds.lower, bounds.upper);
  if (result != sum && !options.saturates) return {.result = value, .is_rejected = true};
  const long double change = add_extended(result, -value);
  return {result, change, result == sum ? addend : change};
}

Number number_of(long double value, bool real) {
  return real ? Number::real(value) : Number::integer(static_cast<int64_t>(value));
}

void store_increment(Call& call, const KeyRef& key, long double value, const IncrementStep& step, bool real) {
  std::string text;
  number_of(step.result, real).append_to(text);
  if (add_extended(value, step.addend) != step.result) {
    // No addend reaches the bound exactly.
    call.eval().strings().set(key, call.eval().keep(text), /*keep_ttl=*/true);
  } else {
    call.eval().strings().add(key, number_of(step.addend, real), text);
  }
  call.eval().notifier().notify(EventClass::kString, real ? "incrbyfloat" : "incrby", key);
}

Outcome reply_increment(Call& call, const IncrementStep& step, bool real) {
  call.reply().array(2);
  for (const long double number : {step.result, step.change}) {
    if (real) {
      call.reply().long_double(number);
    } else {
      call.reply().integer(static_cast<int64_t>(number));
    }
  }
  return Outcome::kDone;
}

Outcome increment_within(Call& call, const IncrementOptions& options, const IncrementBounds& bounds, int64_t at_ms) {
  const KeyRef key = call.key(1);
  const bool real = options.is_real();
  const StringRead read = call.eval().strings().get(key);
  if (read.lookup == Lookup::kWrongType) return reply_wrong_type(call);
  const std::optional<Number> old = read.lookup == Lookup::kFound ? parse_number(read.value, real) : Number();
  if (!old) return real ? reply_error(call, "ERR value is not a valid float") : reply_not_integer(call);
  if (std::isinf(old->as_real())) return reply_error(call, "ERR value cannot be Infinity");
  const IncrementStep step = plan_increment(old->as_real(), options, bounds);
  if (real && !std::isfinite(step.change)) return reply_error(call, "ERR applied increment would be Infinity");
  if (!real && (step.change < INT64_MIN || step.change > INT64_MAX))
    return reply_error(call, "ERR applied increment would overflow");
  if (step.is_rejected) return reply_increment(call, step, real);

  const bool expires = options.expiry.ttl == SetOptions::Ttl::kSet &&
                       !(options.keeps_existing_ttl && call.eval().keys().expire_at_ms(key) != kNeverExpires);
  if (expires && at_ms <= call.eval().now_ms()) {
    if (read.lookup == Lookup::kFound) expire_at(call, key, at_ms);
    return reply_increment(call, step, real);
  }
  store_increment(call, key, old->as_real(), step, real);
  if (expires) expire_at(call, key, at_ms);
  if (options.expiry.ttl == SetOptions::Ttl::kPersist) persist(call, key);
  return reply_increment(call, step, real);
}

Outcome increx(Call& call) {
  const IncrementOptions options = parse_increment_options(call.args.subspan(2));
  if (!options.error.empty()) return reply_error(call, options.error);
  const std::optional<IncrementBounds> bounds = increment_bounds(call, options);
  if (!bounds) return Outcome::kDone;
  const bool has_time = options.expiry.ttl == SetOptions::Ttl::kSet;
  if (options.keeps_existing_ttl && !has_time) return reply_error(call, "ERR ENX flag requires an expiration");
  const std::optional<int64_t> at_ms = has_time ? requested_expiry(call, options.expiry) : kNeverExpires;
  return at_ms ? increment_within(call, options, *bounds, *at_ms) : Outcome::kDone;
}

bool increx_is_conditional(std::span<const std::string_view> args) {
  const IncrementOptions options = parse_increment_options(args.subspan(2));
  return options.error.empty() && (options.lower || options.upper || options.keeps_existing_ttl ||
                                   options.expiry.ttl == SetOptions::Ttl::kPersist);
}

constexpr CommandSpec kCommands[] = {
    {.name = "increx",
     .arity = -2,
     .flags = kWrite | kDenyOom | kFast | kTrailingLevel,
     .traits = kBlindWrite,
     .keys = {1, 1, 1},
     .scope = Scope::kShard,
     .run = increx,
     .categories = "string",
     .key_use = "RW ACCESS UPDATE",
     .group = "string",
     .since = "8.8.0",
     .complexity = "O(1)",
     .summary = "Adds to a number within bounds and sets its TTL; replies the result and the amount added",
     .syntax = "<key:key> [BYFLOAT <float:double>|BYINT <integer:integer>] [SATURATE] "
               "[LBOUND <lowerbound:string>] [UBOUND <upperbound:string>] "
               "[EX <seconds:integer>|PX <milliseconds:integer>|EXAT <unix-time-seconds:unix-time>|"
               "PXAT <unix-time-milliseconds:unix-time>|PERSIST] [ENX]",
     .is_conditional = increx_is_conditional},
};

}  // namespace

CommandFamily bounded_increment_commands() { return {kCommands}; }

}  // namespace capstan
