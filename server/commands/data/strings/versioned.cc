// KV.GET, KV.PUT and KV.DELETE: strings together with their versions. The HTTP API is made of these. Unlike a
// transaction of SET and VERSION, KV.PUT needs no read quorum and can be a blind write.
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/expiry_time.h"
#include "server/commands/data/common/string_reply.h"
#include "server/commands/data/common/version_text.h"
#include "server/eval/version_editor.h"

namespace capstan {
namespace {

constexpr std::string_view kVersionMismatch = "MISMATCH the key does not have that version";

// Takes `name value` off the front of the options.
std::optional<std::string_view> take_kv_option(std::span<const std::string_view>& options, std::string_view name) {
  if (options.size() < 2 || !same_word(options[0], name)) return std::nullopt;
  return std::exchange(options, options.subspan(2))[1];
}

bool has_kv_version(Call& call, const KeyRef& key, std::string_view version) {
  return call.eval().keys().exists(key) ? VersionText(call.eval().keys().digest(key)).view() == version
                                        : same_word(version, "none");
}

// A STRONG choice among siblings changes the version, so it must enter the record first.
void reply_kv_version(Call& call, const KeyRef& key) {
  const ConflictResolver& conflicts = call.eval().conflicts();
  if (conflicts.has_outcome() && !conflicts.refused()) call.eval().version_editor().finish_command();
  call.reply().bulk(VersionText(call.eval().keys().digest(key)).view());
}

Outcome kv_get(Call& call) {
  const KeyRef key = call.key(1);
  const StringRead read = call.eval().strings().get(key);
  if (read.lookup != Lookup::kFound) return reply_string(call, read);
  call.reply().array(2);
  call.reply().bulk(read.value);
  reply_kv_version(call, key);
  return Outcome::kDone;
}

Outcome kv_put(Call& call) {
  std::span<const std::string_view> options = call.args.subspan(3);
  const std::optional<std::string_view> version = take_kv_option(options, "ifversion");
  const std::optional<std::string_view> ttl = take_kv_option(options, "px");
  if (!options.empty()) return reply_syntax_error(call);
  std::optional<int64_t> at_ms;
  if (ttl) {
    at_ms = positive_expiry_at_ms(resp::parse_integer(*ttl).value_or(0), {.seconds = false}, call.eval().now_ms());
    if (!at_ms) return reply_invalid_expiry(call);
  }
  const KeyRef key = call.key(1);
  if (version && !has_kv_version(call, key, *version)) return reply_error(call, kVersionMismatch);
  call.eval().strings().set(key, call.args[2]);
  call.eval().notifier().notify(EventClass::kString, "set", key);
  if (at_ms) expire_at(call, key, *at_ms);
  reply_kv_version(call, key);
  return Outcome::kDone;
}

Outcome kv_delete(Call& call) {
  std::span<const std::string_view> options = call.args.subspan(2);
  const std::optional<std::string_view> version = take_kv_option(options, "ifversion");
  if (!options.empty()) return reply_syntax_error(call);
  const KeyRef key = call.key(1);
  if (version && !has_kv_version(call, key, *version)) return reply_error(call, kVersionMismatch);
  const bool removed = call.eval().keys().remove(key);
  if (removed) call.eval().notifier().notify(EventClass::kGeneric, "del", key);
  call.reply().integer(removed);
  return Outcome::kDone;
}

bool kv_put_is_conditional(std::span<const std::string_view> args) {
  return args.size() > 3 && same_word(args[3], "ifversion");
}

constexpr CommandDefaults kDefaults = {
    .keys = {1, 1, 1}, .scope = Scope::kShard, .categories = "string", .group = "string", .complexity = "O(1)"};

constexpr CommandSpec kCommands[] = {
    {.name = "kv.get",
     .arity = 2,
     .flags = kReadonly | kFast,
     .traits = kShowsVersion,
     .run = kv_get,
     .key_use = "RO ACCESS",
     .since = "capstan",
     .summary = "Replies a string and its version",
     .syntax = "<key:key>"},
    {.name = "kv.put",
     .arity = -3,
     .flags = kWrite | kDenyOom,
     .traits = kBlindWrite | kShowsVersion,
     .run = kv_put,
     .key_use = "RW UPDATE",
     .since = "capstan",
     .summary = "Sets a string and replies its new version; the version `none` requires a missing key",
     .syntax = "<key:key> <value:string> [IFVERSION <version:string>] [PX <milliseconds:integer>]",
     .is_conditional = kv_put_is_conditional},
    {.name = "kv.delete",
     .arity = -2,
     .flags = kWrite,
     .run = kv_delete,
     .categories = "keyspace",
     .key_use = "RM DELETE",
     .group = "generic",
     .since = "capstan",
     .summary = "Removes a key, optionally only if it has a version",
     .syntax = "<key:key> [IFVERSION <version:string>]"},
};

}  // namespace

CommandFamily versioned_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
