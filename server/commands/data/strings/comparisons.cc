// DIGEST, and the commands that delete a string only if it has a certain value.
#include "server/commands/data/strings/comparisons.h"

#include <algorithm>

#include "base/hash.h"
#include "base/text.h"
#include "server/commands/data/common/string_reply.h"
#include "server/commands/data/common/version_text.h"

namespace capstan {
namespace {

// Clients compute this themselves, so it must be XXH3 with 64 bits and no seed.
VersionText digest_of_value(std::string_view value) { return VersionText(hash64(value)); }

Outcome digest(Call& call) {
  const StringRead read = call.eval().strings().get(call.key(1));
  if (read.lookup != Lookup::kFound) return reply_string(call, read);
  call.reply().bulk(digest_of_value(read.value).view());
  call.eval().strings().release(read);
  return Outcome::kDone;
}

Outcome delete_if(Call& call, const KeyRef& key, bool condition) {
  const bool removed = condition && call.eval().keys().remove(key);
  if (removed) call.eval().notifier().notify(EventClass::kGeneric, "del", key);
  call.reply().integer(removed);
  return Outcome::kDone;
}

Outcome delex(Call& call) {
  const KeyRef key = call.key(1);
  if (call.args.size() == 2) return delete_if(call, key, true);
  if (call.args.size() != 4) return reply_wrong_arity(call, *call.spec);
  const StringRead read = call.eval().strings().get(key);
  if (read.lookup == Lookup::kWrongType)
    return reply_error(call, "ERR Key should be of string type if conditions are specified");
  if (read.lookup == Lookup::kMissing) {
    call.eval().keys().notify_if_missing(key);
    return delete_if(call, key, false);
  }
  const std::optional<SetOptions::Condition> condition = comparison_option(call.args[2]);
  if (!condition) return reply_error(call, "ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE");
  const std::optional<bool> holds = comparison_holds(call, *condition, call.args[3], read);
  call.eval().strings().release(read);
  return holds ? delete_if(call, key, *holds) : Outcome::kDone;
}

Outcome delifeq(Call& call) {
  const KeyRef key = call.key(1);
  const StringRead read = call.eval().strings().get(key);
  if (read.lookup == Lookup::kWrongType) return reply_wrong_type(call);
  const bool equal = read.lookup == Lookup::kFound && read.value == call.args[2];
  call.eval().strings().release(read);
  return delete_if(call, key, equal);
}

std::string_view delex_key_use(std::span<const std::string_view> args) {
  const auto compares = [](std::string_view word) { return comparison_option(word).has_value(); };
  return std::ranges::any_of(args.subspan(2), compares) ? "RW DELETE" : "RM DELETE";
}

constexpr CommandDefaults kDefaults = {.keys = {1, 1, 1},
                                       .scope = Scope::kShard,
                                       .categories = "string",
                                       .group = "string",
                                       .complexity = "O(N) for N bytes"};

constexpr CommandSpec kCommands[] = {
    {.name = "digest",
     .arity = 2,
     .flags = kReadonly | kFast,
     .run = digest,
     .key_use = "RO ACCESS",
     .since = "8.4.0",
     .summary = "Replies the XXH3 hash of a string, for the conditions IFDEQ and IFDNE",
     .syntax = "<key:key>"},
    {.name = "delex",
     .arity = -2,
     .flags = kWrite | kFast | kTrailingLevel,
     .traits = kRemovesData,
     .run = delex,
     .key_use = "RW DELETE VARIABLE_FLAGS",
     .since = "8.4.0",
     .complexity = "O(N) for N bytes that are compared",
     .summary = "Removes a key, optionally only if its value or digest equals or differs from an operand",
     .syntax = "<key:key> [IFEQ <comparison:string>|IFNE <other-value:string>|"
               "IFDEQ <digest:string>|IFDNE <other-digest:string>]",
     .exact_key_use = delex_key_use},
    {.name = "delifeq",
     .arity = 3,
     .flags = kWrite | kFast,
     .traits = kRemovesData,
     .run = delifeq,
     .key_use = "RM DELETE",
     .since = "9.0.0",
     .summary = "Removes a string if it has this value",
     .syntax = "<key:key> <value:string>"},
};

}  // namespace

std::optional<bool> comparison_holds(Call& call, SetOptions::Condition condition, std::string_view operand,
                                     const StringRead& read) {
  using enum SetOptions::Condition;
  const bool wants_equal = condition == kValue || condition == kDigest;
  if (read.lookup == Lookup::kMissing) return !wants_equal;
  if (condition == kValue || condition == kOtherValue) return (read.value == operand) == wants_equal;
  const VersionText actual = digest_of_value(read.value);
  if (operand.size() == actual.view().size()) return same_word(operand, actual.view()) == wants_equal;
  reply_error(call, "ERR must be exactly 16 hexadecimal characters");
  return std::nullopt;
}

CommandFamily comparison_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
