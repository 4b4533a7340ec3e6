// Hashes.
#include <absl/container/inlined_vector.h>

#include <cmath>
#include <limits>
#include <string>

#include "base/extended_float.h"
#include "base/number_text.h"
#include "quorum/model/number.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/collection.h"
#include "server/commands/data/common/collection_scan.h"
#include "server/commands/data/common/long_read.h"
#include "server/commands/data/common/random_elements.h"

namespace capstan {
namespace {

constexpr ElementKind kField = ElementKind::kField;

// --- writing fields

// Puts the pairs from args[2] on; returns how many fields are new.
uint64_t put_fields(Call& call, const KeyRef& key) {
  call.eval().collections().expect(key, call.args.size() / 2 - 1, [&](size_t i) { return call.args[2 + 2 * i]; });
  absl::InlinedVector<Element, 4> known, fresh;
  for (size_t i = 2; i < call.args.size(); i += 2) {
    const Element element{call.args[i], call.args[i + 1]};
    (call.eval().collections().peek(key, element.id).exists ? known : fresh).push_back(element);
  }
  if (!known.empty()) call.eval().collections().put(key, kField, known);
  const uint64_t added = fresh.empty() ? 0 : call.eval().collections().put(key, kField, fresh);
  call.eval().notifier().notify(EventClass::kHash, "hset", key);
  return added;
}

Outcome hset_pairs(Call& call, const KeyRef& key, uint64_t /*size*/) {
  call.reply().integer(static_cast<int64_t>(put_fields(call, key)));
  return Outcome::kDone;
}

Outcome hmset_pairs(Call& call, const KeyRef& key, uint64_t /*size*/) {
  put_fields(call, key);
  call.reply().ok();
  return Outcome::kDone;
}

template <CollectionFunction put_pairs>
Outcome on_pairs(Call& call) {
  if (call.args.size() % 2 != 0) return reply_wrong_arity(call, *call.spec);
  return on_collection<kField, put_pairs>(call);
}

Outcome hsetnx(Call& call, const KeyRef& key, uint64_t /*size*/) {
  const bool there = call.eval().collections().peek(key, call.args[2]).exists;
  if (!there) put_fields(call, key);
  call.reply().integer(!there);
  return Outcome::kDone;
}

Outcome hdel(Call& call, const KeyRef& key, uint64_t /*size*/) {
  return take_named_elements(call, key, kField, "hdel");
}

// --- fields that are numbers

Outcome hincrby(Call& call) {
  const std::optional<int64_t> addend = integer_argument(call, 3);
  if (!addend) return Outcome::kDone;
  const KeyRef key = call.key(1);
  const Lookup lookup = call.eval().collections().find(key, kField).lookup;
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  int64_t sum = 0;
  if (const auto text = call.eval().collections().element(key, call.args[2])) {
    const std::optional<int64_t> value = resp::parse_integer(*text);
    if (!value) return reply_error(call, "ERR hash value is not an integer");
    sum = *value;
  }
  if (__builtin_add_overflow(sum, *addend, &sum)) {
    return reply_error(call, "ERR increment or decrement would overflow");
  }
  std::string text;
  Number::integer(sum).append_to(text);
  call.eval().collections().add(key, kField, call.args[2], Number::integer(*addend), text);
  call.eval().notifier().notify(EventClass::kHash, "hincrby", key);
  call.reply().integer(sum);
  return Outcome::kDone;
}

Outcome hincrbyfloat(Call& call) {
  const std::optional<long double> addend = parse_long_double(call.args[3]);
  if (!addend) return reply_error(call, "ERR value is not a valid float");
  if (!std::isfinite(*addend)) return reply_error(call, "ERR value is NaN or Infinity");
  const KeyRef key = call.key(1);
  const Lookup lookup = call.eval().collections().find(key, kField).lookup;
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  long double sum = *addend;
  if (const auto text = call.eval().collections().element(key, call.args[2])) {
    const std::optional<long double> value = parse_long_double(*text);
    if (!value) return reply_error(call, "ERR hash value is not a float");
    sum = add_extended(sum, *value);
  }
  if (!std::isfinite(sum)) return reply_error(call, "ERR increment would produce NaN or Infinity");
  std::string text;
  Number::real(sum).append_to(text);
  call.eval().collections().add(key, kField, call.args[2], Number::real(*addend), text);
  call.eval().notifier().notify(EventClass::kHash, "hincrbyfloat", key);
  call.reply().bulk(text);
  return Outcome::kDone;
}

// --- reading

void reply_value(Call& call, const std::optional<std::string_view>& value) {
  value ? call.reply().bulk(*value) : call.reply().null();
}

Outcome hget(Call& call, const KeyRef& key, uint64_t /*size*/) {
  reply_value(call, call.eval().collections().element(key, call.args[2]));
  return Outcome::kDone;
}

Outcome hmget(Call& call, const KeyRef& key, uint64_t /*size*/) {
  call.eval().collections().expect(key, call.args.subspan(2));
  call.reply().array(call.args.size() - 2);
  for (const std::string_view field : call.args.subspan(2))
    reply_value(call, call.eval().collections().element(key, field));
  return Outcome::kDone;
}

Outcome hstrlen(Call& call, const KeyRef& key, uint64_t /*size*/) {
  const auto value = call.eval().collections().element(key, call.args[2]);
  call.reply().integer(value ? static_cast<int64_t>(value->size()) : 0);
  return Outcome::kDone;
}

Outcome hlen(Call& call, const KeyRef& key, uint64_t /*size*/) {
  return reply_size(call, key, call.eval().collections().live_size(key));
}

// HKEYS, HVALS and HGETALL.
template <bool with_ids, bool with_values>
Outcome reply_fields(Call& call, const KeyRef& key, uint64_t size) {
  CollectionOperations& collections = call.eval().collections();
  if (!with_values) call.eval().conflicts().ignore_values();
  const uint64_t live = collections.live_size(key);
  const auto head = [&] { with_ids&& with_values ? call.reply().map(live) : call.reply().array(live); };
  return reply_elements(call, key, {.count = size}, head, [&](const Element& element) {
    if (collections.is_expired(element)) return;
    if (with_ids) call.reply().bulk(element.id);
    if (with_values) call.reply().bulk(element.value);
  });
}

Outcome hrandfield(Call& call) {
  if (call.args.size() < 4) call.eval().conflicts().ignore_values();
  if (call.args.size() == 2) return on_collection<kField, reply_drawn_element>(call);
  const std::optional<int64_t> count = draw_count_argument(call);
  if (!count) return Outcome::kDone;
  const bool with_values = call.args.size() == 4 && same_word(call.args[3], "withvalues");
  if (call.args.size() > 3 && !with_values) return reply_syntax_error(call);
  constexpr int64_t kMaxPairs = std::numeric_limits<int64_t>::max() / 2;
  if (with_values && (*count > kMaxPairs || *count < -kMaxPairs)) {
    return reply_error(call, "ERR value is out of range");
  }
  const KeyRef key = call.key(1);
  const auto [lookup, size] = call.eval().collections().find(key, kField);
  if (lookup == Lookup::kWrongType) return reply_wrong_type(call);
  // RESP3 has an array for each pair.
  const bool nested = with_values && call.reply().protocol() == resp::Protocol::kResp3;
  return reply_drawn_elements(call, key, size, *count, with_values && !nested ? 2 : 1, [&](const Element& element) {
    if (nested) call.reply().array(2);
    call.reply().bulk(element.id);
    if (with_values) call.reply().bulk(element.value);
  });
}

constexpr CommandDefaults kDefaults = {
    .keys = {1, 1, 1}, .scope = Scope::kShard, .categories = "hash", .group = "hash", .elements = ElementKind::kField};

constexpr CommandSpec kCommands[] = {
    {.name = "hdel",
     .arity = -3,
     .flags = kWrite | kFast,
     .traits = kRemovesData,
     .run = on_collection<kField, hdel>,
     .key_use = "RW DELETE",
     .since = "2.0.0",
     .complexity = "O(1) per field",
     .summary = "Removes fields from a hash, and replies how many were there",
     .syntax = "<key:key> <field:string>…"},
    {.name = "hexists",
     .arity = 3,
     .flags = kReadonly | kFast,
     .run = on_collection<kField, reply_whether_there>,
     .key_use = "RO",
     .since = "2.0.0",
     .complexity = "O(1)",
     .summary = "Whether a hash has a field",
     .syntax = "<key:key> <field:string>"},
    {.name = "hget",
     .arity = 3,
     .flags = kReadonly | kFast,
     .run = on_collection<kField, hget>,
     .key_use = "RO ACCESS",
     .since = "2.0.0",
     .complexity = "O(1)",
     .summary = "The value of a field",
     .syntax = "<key:key> <field:string>"},
    {.name = "hgetall",
     .arity = 2,
     .flags = kReadonly,
     .run = on_collection<kField, reply_fields<true, true>>,
     .key_use = "RO ACCESS",
     .since = "2.0.0",
     .complexity = "O(N) for N fields",
     .summary = "All fields of a hash with their values",
     .syntax = "<key:key>",
     .tips = "nondeterministic_output_order"},
    {.name = "hincrby",
     .arity = 4,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kBlindWrite,
     .run = hincrby,
     .key_use = "RW ACCESS UPDATE",
     .since = "2.0.0",
     .complexity = "O(1)",
     .summary = "Adds to a field that is an integer; a missing one counts as 0",
     .syntax = "<key:key> <field:string> <increment:integer>"},
    {.name = "hincrbyfloat",
     .arity = 4,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kBlindWrite,
     .run = hincrbyfloat,
     .key_use = "RW ACCESS UPDATE",
     .since = "2.6.0",
     .complexity = "O(1)",
     .summary = "Adds to a field that is a number with a fraction; a missing one counts as 0",
     .syntax = "<key:key> <field:string> <increment:double>"},
    {.name = "hkeys",
     .arity = 2,
     .flags = kReadonly,
     .run = on_collection<kField, reply_fields<true, false>>,
     .key_use = "RO ACCESS",
     .since = "2.0.0",
     .complexity = "O(N) for N fields",
     .summary = "All fields of a hash",
     .syntax = "<key:key>",
     .tips = "nondeterministic_output_order"},
    {.name = "hlen",
     .arity = 2,
     .flags = kReadonly | kFast,
     .run = on_collection<kField, hlen>,
     .key_use = "RO",
     .since = "2.0.0",
     .complexity = "O(1)",
     .summary = "Number of a hash's fields",
     .syntax = "<key:key>"},
    {.name = "hmget",
     .arity = -3,
     .flags = kReadonly | kFast,
     .run = on_collection<kField, hmget>,
     .key_use = "RO ACCESS",
     .since = "2.0.0",
     .complexity = "O(1) per field",
     .summary = "The values of fields",
     .syntax = "<key:key> <field:string>…"},
    {.name = "hmset",
     .arity = -4,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kBlindWrite,
     .run = on_pairs<hmset_pairs>,
     .key_use = "RW UPDATE",
     .since = "2.0.0",
     .complexity = "O(1) per field",
     .summary = "Sets fields of a hash; HSET does, too",
     .syntax = "<key:key> (<field:string> <value:string>)…"},
    {.name = "hrandfield",
     .arity = -2,
     .flags = kReadonly,
     .run = hrandfield,
     .key_use = "RO ACCESS",
     .since = "6.2.0",
     .complexity = "O(1) per field",
     .summary = "Replies random fields of a hash",
     .syntax = "<key:key> [<count:integer> [WITHVALUES]]",
     .tips = "nondeterministic_output"},
    {.name = "hscan",
     .arity = -3,
     .flags = kReadonly,
     .run = scan_collection<kField>,
     .key_use = "RO ACCESS",
     .since = "2.8.0",
     .complexity = "O(COUNT) for a call, O(N) for all N fields",
     .summary = "Lists a hash's fields and values piece by piece",
     .syntax = "<key:key> <cursor:integer> [MATCH <pattern:pattern>] [COUNT <count:integer>] [NOVALUES]",
     .tips = "nondeterministic_output"},
    {.name = "hset",
     .arity = -4,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kBlindWrite,
     .run = on_pairs<hset_pairs>,
     .key_use = "RW UPDATE",
     .since = "2.0.0",
     .complexity = "O(1) per field",
     .summary = "Sets fields of a hash, and replies how many are new",
     .syntax = "<key:key> (<field:string> <value:string>)…"},
    {.name = "hsetnx",
     .arity = 4,
     .flags = kWrite | kDenyOom | kFast,
     .run = on_collection<kField, hsetnx>,
     .key_use = "RW INSERT",
     .since = "2.0.0",
     .complexity = "O(1)",
     .summary = "Sets a field unless it is there",
     .syntax = "<key:key> <field:string> <value:string>"},
    {.name = "hstrlen",
     .arity = 3,
     .flags = kReadonly | kFast,
     .run = on_collection<kField, hstrlen>,
     .key_use = "RO",
     .since = "3.2.0",
     .complexity = "O(1)",
     .summary = "Length of a field's value in bytes",
     .syntax = "<key:key> <field:string>"},
    {.name = "hvals",
     .arity = 2,
     .flags = kReadonly,
     .run = on_collection<kField, reply_fields<false, true>>,
     .key_use = "RO ACCESS",
     .since = "2.0.0",
     .complexity = "O(N) for N fields",
     .summary = "The values of all fields of a hash",
     .syntax = "<key:key>",
     .tips = "nondeterministic_output_order"},
    {.name = "zscan",
     .arity = -3,
     .flags = kReadonly,
     .run = scan_collection<ElementKind::kScore>,
     .categories = "sortedset",
     .key_use = "RO ACCESS",
     .group = "sorted-set",
     .since = "2.8.0",
     .complexity = "O(COUNT) for a call, O(N) for all N members",
     .summary = "Lists a sorted set's members and scores piece by piece",
     .syntax = "<key:key> <cursor:integer> [MATCH <pattern:pattern>] [COUNT <count:integer>] [NOSCORES]",
     .tips = "nondeterministic_output",
     .elements = ElementKind::kScore},
};

}  // namespace

CommandFamily hash_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
