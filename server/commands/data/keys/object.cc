// OBJECT: how a key is stored, in the words that Redis has for it.
#include <limits>

#include "resp/number.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/help.h"

namespace capstan {
namespace {

constexpr size_t kMaxEmbeddedBytes = 44;
// Redis keeps one object of each of these integers, shared by all keys, and shows it with the highest count there is.
constexpr int64_t kSharedIntegers = 10000;

// Redis' encodings as they follow from the value alone. (There, a string that was changed in place is raw; we store
// nothing that would tell.)
std::string_view string_encoding(std::string_view value) {
  if (resp::parse_integer(value)) return "int";
  return value.size() <= kMaxEmbeddedBytes ? "embstr" : "raw";
}

// Redis 7.0's, with its default limits.
std::string_view collection_encoding(ElementKind kind, uint8_t met) {
  using lmdb_store::Met;
  if (kind == ElementKind::kPosition) return "quicklist";
  if (kind == ElementKind::kEntry) return "stream";
  if (event_class(kind) == EventClass::kModule) return "raw";
  if (kind == ElementKind::kMember) {
    return (met & (lmdb_store::kMetText | lmdb_store::kMetVeryMany)) != 0 ? "hashtable" : "intset";
  }
  const bool sorted = kind == ElementKind::kScore;
  if ((met & (lmdb_store::kMetLong | (sorted ? lmdb_store::kMetMany : lmdb_store::kMetVeryMany))) == 0) {
    return "listpack";
  }
  return sorted ? "skiplist" : "hashtable";
}

Outcome encoding(Call& call) {
  call.eval().lookups().without_use();
  const KeyRef key = call.key(2);
  if (const auto kind = call.eval().keys().kind(key); kind && has_id(*kind)) {
    const std::string_view name = collection_encoding(*kind, call.eval().collections().encoding_flags(key));
    call.reply().bulk(name == "listpack" && call.eval().collections().has_deadlines(key) ? "listpackex" : name);
    return Outcome::kDone;
  }
  // Enough to tell the encodings apart.
  const StringRead read = call.eval().strings().range(key, 0, kMaxEmbeddedBytes + 1);
  if (read.lookup == Lookup::kFound) {
    call.reply().bulk(string_encoding(read.value));
  } else if (read.lookup == Lookup::kMissing) {
    call.reply().null();
  } else {
    return reply_wrong_type(call);
  }
  return Outcome::kDone;
}

Outcome refcount(Call& call) {
  call.eval().lookups().without_use();
  const KeyRef key = call.key(2);
  if (!call.eval().keys().exists(key)) {
    call.reply().null();
    return Outcome::kDone;
  }
  const StringRead read = call.eval().strings().range(key, 0, kMaxEmbeddedBytes + 1);
  const std::optional<int64_t> integer = resp::parse_integer(read.value);
  const bool shared = integer && *integer >= 0 && *integer < kSharedIntegers;
  call.reply().integer(shared ? std::numeric_limits<int32_t>::max() : 1);
  return Outcome::kDone;
}

KeyUsage::History usage_history(Call& call) {
  const KeyUsage* const usage = call.eval().usage();
  return usage != nullptr ? usage->history(call.key(2)) : KeyUsage::History();
}

Outcome idletime(Call& call) {
  call.eval().lookups().without_use();
  const KeyRef key = call.key(2);
  if (call.eval().keys().exists(key)) {
    call.reply().integer(usage_history(call).idle_s.value_or(call.eval().keys().idle_s(key)));
  } else {
    call.reply().null();
  }
  return Outcome::kDone;
}

Outcome freq(Call& call) {
  call.eval().lookups().without_use();
  if (!call.eval().keys().exists(call.key(2))) {
    call.reply().null();
    return Outcome::kDone;
  }
  if (const std::optional<uint8_t> frequency = usage_history(call).frequency) {
    call.reply().integer(*frequency);
    return Outcome::kDone;
  }
  return reply_error(call,
                     "ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when "
                     "switching between policies at runtime LRU and LFU data will take some time to adjust.");
}

Outcome help(Call& call) {
  return reply_help(call, "OBJECT",
                    {
                        "ENCODING <key>",
                        "    The name of the form in which Redis would hold the value.",
                        "FREQ <key>",
                        "    How often the key is used; needs an LFU policy.",
                        "IDLETIME <key>",
                        "    Seconds since the key was last used.",
                        "REFCOUNT <key>",
                        "    How many keys share the value in Redis.",
                    });
}

constexpr CommandDefaults kDefaults = {
    .keys = {2, 2, 1}, .scope = Scope::kShard, .categories = "keyspace", .group = "generic", .complexity = "O(1)"};

constexpr CommandSpec kSubcommands[] = {
    {.name = "encoding",
     .arity = 3,
     .flags = kReadonly,
     .run = encoding,
     .key_use = "RO",
     .since = "2.2.3",
     .summary = "Names the form in which Redis would hold the value",
     .syntax = "<key:key>",
     .tips = "nondeterministic_output"},
    {.name = "freq",
     .arity = 3,
     .flags = kReadonly,
     .run = freq,
     .key_use = "RO",
     .since = "4.0.0",
     .summary = "Replies the key's logarithmic counter of uses, under an LFU policy",
     .syntax = "<key:key>",
     .tips = "nondeterministic_output"},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = help,
     .since = "6.2.0",
     .summary = "Lists the subcommands"},
    {.name = "idletime",
     .arity = 3,
     .flags = kReadonly,
     .run = idletime,
     .key_use = "RO",
     .since = "2.2.3",
     .summary = "Replies the seconds since the key was last used",
     .syntax = "<key:key>",
     .tips = "nondeterministic_output"},
    {.name = "refcount",
     .arity = 3,
     .flags = kReadonly,
     .run = refcount,
     .key_use = "RO",
     .since = "2.2.3",
     .summary = "Replies how many keys share the value in Redis",
     .syntax = "<key:key>",
     .tips = "nondeterministic_output"},
};

constexpr CommandSpec kCommands[] = {
    {.name = "object",
     .arity = -2,
     .since = "2.2.3",
     .complexity = "Depends on the subcommand",
     .summary = "How a key is stored",
     .subcommands = kSubcommands},
};

}  // namespace

CommandFamily object_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
