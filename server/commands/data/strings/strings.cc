// Strings as a whole: GET, SET and their relatives.
#include <algorithm>
#include <array>

#include "base/text.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/expiry_time.h"
#include "server/commands/data/common/string_reply.h"
#include "server/commands/data/common/version_text.h"
#include "server/commands/data/strings/comparisons.h"
#include "server/commands/data/strings/set_options.h"

namespace capstan {
namespace {

using Condition = SetOptions::Condition;
using Ttl = SetOptions::Ttl;

void put(Call& call, const KeyRef& key, std::string_view value, bool keep_ttl = false) {
  call.eval().strings().set(key, value, keep_ttl);
  call.eval().notifier().notify(EventClass::kString, "set", key);
}

// A time that has passed removes the key.
void expire_new_value(Call& call, const KeyRef& key, int64_t at_ms) {
  if (at_ms > call.eval().now_ms()) return expire_at(call, key, at_ms);
  call.eval().keys().remove(key);
  call.eval().notifier().notify(EventClass::kGeneric, "expire", key);
}

void notify_if_expired(Call& call, const KeyRef& key, int64_t at_ms) {
  if (at_ms <= call.eval().now_ms()) call.eval().notifier().notify(EventClass::kExpired, "expired", key);
}

void put_expiring(Call& call, const KeyRef& key, std::string_view value, int64_t at_ms) {
  put(call, key, value);
  expire_new_value(call, key, at_ms);
  notify_if_expired(call, key, at_ms);
}

Outcome get(Call& call) {
  const Lookup lookup = reply_if_string(call, call.key(1));
  return lookup == Lookup::kFound ? Outcome::kDone : reply_string(call, {lookup, {}});
}

// Whether the condition holds; nullopt after an error reply. `old` is the value, if the condition compares it.
std::optional<bool> holds(Call& call, const KeyRef& key, const SetOptions& options, const StringRead& old = {}) {
  switch (options.condition) {
    case Condition::kNone:
      return true;
    case Condition::kMissing:
      return !call.eval().keys().exists(key);
    case Condition::kExists:
      return call.eval().keys().exists(key);
    case Condition::kVersion:
      return call.eval().keys().exists(key) && VersionText(call.eval().keys().digest(key)).view() == options.operand;
    default:
      return comparison_holds(call, options.condition, options.operand, old);
  }
}

Outcome set_with_options(Call& call) {
  const std::optional<SetOptions> options = parse_set_options(call.args.subspan(3));
  if (!options) return reply_syntax_error(call);
  int64_t at_ms = kNeverExpires;
  if (options->ttl == Ttl::kSet) {
    const std::optional<int64_t> requested = requested_expiry(call, *options);
    if (!requested) return Outcome::kDone;
    at_ms = *requested;
  }
  const KeyRef key = call.key(1);
  StringRead old;
  if (options->get || compares_value(options->condition)) old = call.eval().strings().get(key);
  if (old.lookup == Lookup::kWrongType) return reply_wrong_type(call);
  const std::optional<bool> verdict = holds(call, key, *options, old);
  if (!verdict) return Outcome::kDone;
  const bool sets = *verdict;
  if (options->get) {
    reply_string(call, old);
    call.eval().keys().notify_if_missing(key);
  } else if (sets) {
    call.reply().ok();
  } else {
    call.reply().null();
  }
  if (!sets) return Outcome::kDone;
  if (options->ttl == Ttl::kSet) {
    put_expiring(call, key, call.args[2], at_ms);
  } else {
    put(call, key, call.args[2], options->ttl == Ttl::kKeep);
  }
  return Outcome::kDone;
}

Outcome set(Call& call) {
  if (call.args.size() > 3) return set_with_options(call);
  put(call, call.key(1), call.args[2]);
  call.reply().ok();
  return Outcome::kDone;
}

Outcome setnx(Call& call) {
  const KeyRef key = call.key(1);
  const bool sets = !call.eval().keys().exists(key);
  if (sets) put(call, key, call.args[2]);
  call.reply().integer(sets);
  return Outcome::kDone;
}

Outcome set_for(Call& call, TimeForm form) {
  const std::optional<int64_t> amount = integer_argument(call, 2);
  if (!amount) return Outcome::kDone;
  const std::optional<int64_t> at_ms = positive_expiry_at_ms(*amount, form, call.eval().now_ms());
  if (!at_ms) return reply_invalid_expiry(call);
  put_expiring(call, call.key(1), call.args[3], *at_ms);
  call.reply().ok();
  return Outcome::kDone;
}

Outcome setex(Call& call) { return set_for(call, {.seconds = true}); }

Outcome psetex(Call& call) { return set_for(call, {.seconds = false}); }

Outcome getset(Call& call) {
  const KeyRef key = call.key(1);
  const StringRead old = call.eval().strings().get(key);
  const Outcome outcome = reply_string(call, old);
  if (old.lookup == Lookup::kWrongType) return outcome;
  call.eval().keys().notify_if_missing(key);
  put(call, key, call.args[2]);
  return outcome;
}

Outcome getdel(Call& call) {
  const KeyRef key = call.key(1);
  const StringRead old = call.eval().strings().get(key);
  const Outcome outcome = reply_string(call, old);
  if (old.lookup == Lookup::kFound) {
    call.eval().keys().remove(key);
    call.eval().notifier().notify(EventClass::kGeneric, "del", key);
  } else if (old.lookup == Lookup::kMissing) {
    call.eval().keys().notify_if_missing(key);
  }
  return outcome;
}

Outcome getex(Call& call) {
  const std::optional<SetOptions> options = parse_getex_options(call.args.subspan(2));
  if (!options) return reply_syntax_error(call);
  const KeyRef key = call.key(1);
  const StringRead read = call.eval().strings().get(key);
  if (read.lookup == Lookup::kMissing) call.eval().keys().notify_if_missing(key);
  if (read.lookup != Lookup::kFound || options->ttl == Ttl::kUnspecified) return reply_string(call, read);
  if (options->ttl == Ttl::kPersist) {
    reply_string(call, read);
    persist(call, key);
    return Outcome::kDone;
  }
  const std::optional<int64_t> at_ms = requested_expiry(call, *options);
  if (!at_ms) return Outcome::kDone;
  reply_string(call, read);
  expire_at(call, key, *at_ms);
  return Outcome::kDone;
}

Outcome mget(Call& call) {
  call.reply().array(call.args.size() - 1);
  for (size_t i = 1; i < call.args.size() && !call.reply().over_limit(); ++i) {
    if (reply_if_string(call, call.key(i)) != Lookup::kFound) call.reply().null();
  }
  return Outcome::kDone;
}

bool has_whole_pairs(const Call& call) { return call.args.size() % 2 == 1; }

Outcome reply_odd_arguments(Call& call) {
  return reply_error(call, "ERR wrong number of arguments for '" + lower(call.args[0]) + "' command");
}

void set_pairs(Call& call) {
  for (size_t i = 1; i < call.args.size(); i += 2) put(call, call.key(i), call.args[i + 1]);
}

Outcome mset(Call& call) {
  if (!has_whole_pairs(call)) return reply_odd_arguments(call);
  set_pairs(call);
  call.reply().ok();
  return Outcome::kDone;
}

Outcome msetnx(Call& call) {
  if (!has_whole_pairs(call)) return reply_odd_arguments(call);
  bool sets = true;
  for (size_t i = 1; i < call.args.size() && sets; i += 2) sets = !call.eval().keys().exists(call.key(i));
  if (sets) set_pairs(call);
  call.reply().integer(sets);
  return Outcome::kDone;
}

// Unlike SET, it reports "expire" before "set", as in Redis.
void put_pair_expiring(Call& call, size_t index, int64_t at_ms) {
  const KeyRef key = call.key(index);
  call.eval().strings().set(key, call.args[index + 1]);
  expire_new_value(call, key, at_ms);
  call.eval().notifier().notify(EventClass::kString, "set", key);
  notify_if_expired(call, key, at_ms);
}

Outcome msetex(Call& call) {
  const int64_t count = resp::parse_integer(call.args[1]).value_or(0);
  if (count < 1 || count > INT32_MAX) return reply_error(call, "ERR invalid numkeys value");
  const size_t end = 2 + 2 * static_cast<size_t>(count);
  if (end > call.args.size()) return reply_error(call, "ERR wrong number of key-value pairs");
  const std::optional<SetOptions> options = parse_msetex_options(call.args.subspan(end));
  if (!options) return reply_syntax_error(call);
  const std::optional<int64_t> at_ms = options->ttl == Ttl::kSet ? requested_expiry(call, *options) : kNeverExpires;
  if (!at_ms) return Outcome::kDone;
  bool sets = true;
  for (size_t i = 2; i < end && sets; i += 2) sets = holds(call, call.key(i), *options) == true;
  for (size_t i = 2; i < end && sets; i += 2) {
    if (options->ttl == Ttl::kSet) {
      put_pair_expiring(call, i, *at_ms);
    } else {
      put(call, call.key(i), call.args[i + 1], options->ttl == Ttl::kKeep);
    }
  }
  call.reply().integer(sets);
  return Outcome::kDone;
}

// A malformed command does not, so that it gets its syntax error.
bool needs_stored_key(const std::optional<SetOptions>& options) {
  return options && (options->condition != Condition::kNone || options->get || options->ttl == Ttl::kKeep);
}

bool set_is_conditional(std::span<const std::string_view> args) {
  return needs_stored_key(parse_set_options(args.subspan(3)));
}

bool msetex_is_conditional(std::span<const std::string_view> args) {
  const auto count = static_cast<uint64_t>(resp::parse_integer(args[1]).value_or(0));
  return count < args.size() / 2 && needs_stored_key(parse_msetex_options(args.subspan(2 + 2 * count)));
}

std::string_view set_key_use(std::span<const std::string_view> args) {
  const auto is_get = [](std::string_view word) { return same_word(word, "get"); };
  const auto compares = [](std::string_view word) { return comparison_option(word).has_value(); };
  if (std::ranges::any_of(args.subspan(3), is_get)) return "RW ACCESS UPDATE";
  return std::ranges::any_of(args.subspan(3), compares) ? "RW UPDATE" : "OW UPDATE";
}

constexpr CommandDefaults kDefaults = {
    .keys = {1, 1, 1}, .scope = Scope::kShard, .categories = "string", .group = "string", .complexity = "O(1)"};

constexpr CommandSpec kCommands[] = {
    {.name = "get",
     .arity = 2,
     .flags = kReadonly | kFast,
     .run = get,
     .key_use = "RO ACCESS",
     .since = "1.0.0",
     .summary = "Replies the string at a key",
     .syntax = "<key:key>"},
    {.name = "set",
     .arity = -3,
     .flags = kWrite | kDenyOom | kTrailingLevel,
     .traits = kBlindWrite,
     .run = set,
     .key_use = "RW ACCESS UPDATE VARIABLE_FLAGS",
     .since = "1.0.0",
     .summary = "Makes a key a string with this value, whatever it was, under conditions and with a TTL if told",
     .syntax = "<key:key> <value:string> [NX|XX|IFEQ <comparison:string>|IFNE <other-value:string>|"
               "IFDEQ <digest:string>|IFDNE <other-digest:string>|IFVERSION <version:string>] [GET] "
               "[EX <seconds:integer>|PX <milliseconds:integer>|EXAT <unix-time-seconds:unix-time>|"
               "PXAT <unix-time-milliseconds:unix-time>|KEEPTTL]",
     .is_conditional = set_is_conditional,
     .exact_key_use = set_key_use},
    {.name = "setnx",
     .arity = 3,
     .flags = kWrite | kDenyOom | kFast,
     .run = setnx,
     .key_use = "OW INSERT",
     .since = "1.0.0",
     .summary = "Sets a string only where the key is missing",
     .syntax = "<key:key> <value:string>"},
    {.name = "setex",
     .arity = 4,
     .flags = kWrite | kDenyOom,
     .traits = kBlindWrite,
     .run = setex,
     .key_use = "OW UPDATE",
     .since = "2.0.0",
     .summary = "Sets a string that lives for some seconds",
     .syntax = "<key:key> <seconds:integer> <value:string>"},
    {.name = "psetex",
     .arity = 4,
     .flags = kWrite | kDenyOom,
     .traits = kBlindWrite,
     .run = psetex,
     .key_use = "OW UPDATE",
     .since = "2.6.0",
     .summary = "Sets a string that lives for some milliseconds",
     .syntax = "<key:key> <milliseconds:integer> <value:string>"},
    {.name = "getset",
     .arity = 3,
     .flags = kWrite | kDenyOom | kFast,
     .run = getset,
     .key_use = "RW ACCESS UPDATE",
     .since = "1.0.0",
     .summary = "Sets a string and replies the one it replaces",
     .syntax = "<key:key> <value:string>"},
    {.name = "getdel",
     .arity = 2,
     .flags = kWrite | kFast,
     .traits = kRemovesData,
     .run = getdel,
     .key_use = "RW ACCESS DELETE",
     .since = "6.2.0",
     .summary = "Replies the string at a key and removes the key",
     .syntax = "<key:key>"},
    {.name = "getex",
     .arity = -2,
     .flags = kWrite | kFast | kMayGrow | kTrailingLevel,
     .traits = kRemovesData,
     .run = getex,
     .key_use = "RW ACCESS UPDATE",
     .since = "6.2.0",
     .summary = "Replies the string at a key and sets or removes the key's TTL",
     .syntax = "<key:key> [EX <seconds:integer>|PX <milliseconds:integer>|EXAT <unix-time-seconds:unix-time>|"
               "PXAT <unix-time-milliseconds:unix-time>|PERSIST]"},
    {.name = "mget",
     .arity = -2,
     .flags = kReadonly | kFast,
     .keys = {1, -1, 1},
     .scope = Scope::kSplit,
     .run = mget,
     .key_use = "RO ACCESS",
     .since = "1.0.0",
     .complexity = "O(N) for N keys",
     .summary = "Replies the strings at several keys",
     .syntax = "<key:key>…",
     .join = Join::kArray,
     .tips = "request_policy:multi_shard"},
    {.name = "mset",
     .arity = -3,
     .flags = kWrite | kDenyOom,
     .traits = kBlindWrite,
     .keys = {1, -1, 2},
     .scope = Scope::kSplit,
     .run = mset,
     .key_use = "OW UPDATE",
     .since = "1.0.1",
     .complexity = "O(N) for N keys",
     .summary = "Sets several strings at once",
     .syntax = "(<key:key> <value:string>)…",
     .join = Join::kOk,
     .tips = "request_policy:multi_shard response_policy:all_succeeded"},
    {.name = "msetnx",
     .arity = -3,
     .flags = kWrite | kDenyOom,
     .traits = kSetsPairs,
     .keys = {1, -1, 2},
     .run = msetnx,
     .key_use = "OW INSERT",
     .since = "1.0.1",
     .complexity = "O(N) for N keys",
     .summary = "Sets several strings at once, or none if one of the keys is there",
     .syntax = "(<key:key> <value:string>)…",
     .tips = "request_policy:multi_shard response_policy:agg_min"},
    {.name = "msetex",
     .arity = -4,
     .flags = kWrite | kDenyOom | kMovableKeys,
     .traits = kBlindWrite | kSetsPairs,
     .keys = {.step = 2, .numkeys = 1},
     .run = msetex,
     .key_use = "OW UPDATE",
     .since = "8.4.0",
     .complexity = "O(N) for N keys",
     .summary = "Sets several strings at once with one TTL, optionally only if none or all of the keys exist",
     .syntax = "<numkeys:integer> (<key:key> <value:string>)… [NX|XX] "
               "[EX <seconds:integer>|PX <milliseconds:integer>|EXAT <unix-time-seconds:unix-time>|"
               "PXAT <unix-time-milliseconds:unix-time>|KEEPTTL]",
     .tips = "request_policy:multi_shard response_policy:all_succeeded",
     .is_conditional = msetex_is_conditional},
};

}  // namespace

CommandFamily string_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
