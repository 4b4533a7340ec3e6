// Keys of any type, one or several by name.
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/bulk_commands.h"
#include "server/commands/data/common/version_text.h"

namespace capstan {
namespace {

// The rows of a long list of keys may not fit in memory together.
template <typename Use>
bool use_one_of_many(Call& call, const KeyRef& key, Use use) {
  constexpr size_t kFewKeys = 64;
  return call.args.size() <= kFewKeys ? use() : call.eval().keys().with_borrowed_row(key, use);
}

Outcome del(Call& call) {
  call.memory_rules = nullptr;  // deleting is never refused
  int64_t removed = 0;
  for (size_t i = 1; i < call.args.size(); ++i) {
    const KeyRef key = call.key(i);
    if (!use_one_of_many(call, key, [&] { return call.eval().keys().remove(key); })) continue;
    call.eval().notifier().notify(EventClass::kGeneric, "del", key);
    ++removed;
  }
  call.reply().integer(removed);
  return Outcome::kDone;
}

Outcome count_existing(Call& call) {
  int64_t found = 0;
  for (size_t i = 1; i < call.args.size(); ++i) {
    const KeyRef key = call.key(i);
    found += use_one_of_many(call, key, [&] { return call.eval().keys().exists(key); });
  }
  call.reply().integer(found);
  return Outcome::kDone;
}

Outcome exists(Call& call) {
  call.eval().lookups().without_use();
  return count_existing(call);
}

// It counts as a use even after CLIENT NO-TOUCH.
Outcome touch(Call& call) {
  call.eval().lookups().take_use();
  return count_existing(call);
}

Outcome type(Call& call) {
  call.eval().lookups().without_use();
  const std::optional<ElementKind> kind = call.eval().keys().kind(call.key(1));
  call.reply().simple(kind ? kind_name(*kind) : "none");
  return Outcome::kDone;
}

// A copy of a stream writes given IDs and consumer groups, which only the Raft log may do. True: the error is replied.
bool refuse_weak_stream_copy(Call& call) {
  if (call.eval().log().agreed() || call.eval().keys().kind(call.key(1)) != ElementKind::kEntry) return false;
  reply_error(call, "ERR renaming, copying or moving a stream needs the consistency level STRONG");
  return true;
}

// Makes args[2] what args[1] is. Precondition: both are different keys and the first exists.
Outcome rename_key(Call& call) {
  const KeyRef from = call.key(1);
  const KeyRef to = call.key(2);
  if (const Outcome copied = copy_key(call, from, to); copied != Outcome::kDone) return copied;
  call.eval().keys().remove(from);
  call.eval().notifier().notify(EventClass::kGeneric, "rename_from", from);
  call.eval().notifier().notify(EventClass::kGeneric, "rename_to", to);
  return Outcome::kDone;
}

Outcome reply_no_such_key(Call& call) { return reply_error(call, "ERR no such key"); }

Outcome rename(Call& call) {
  if (!call.eval().keys().exists(call.key(1))) return reply_no_such_key(call);
  if (call.args[1] != call.args[2] && refuse_weak_stream_copy(call)) return Outcome::kDone;
  const Outcome outcome = call.args[1] != call.args[2] ? rename_key(call) : Outcome::kDone;
  if (outcome == Outcome::kDone) call.reply().ok();
  return outcome;
}

Outcome renamenx(Call& call) {
  if (!call.eval().keys().exists(call.key(1))) return reply_no_such_key(call);
  const bool renames = call.args[1] != call.args[2] && !call.eval().keys().exists(call.key(2));
  if (renames && refuse_weak_stream_copy(call)) return Outcome::kDone;
  const Outcome outcome = renames ? rename_key(call) : Outcome::kDone;
  if (outcome == Outcome::kDone) call.reply().integer(renames);
  return outcome;
}

Outcome reply_same_key(Call& call) { return reply_error(call, "ERR source and destination objects are the same"); }

struct CopyOptions {
  Database database = 0;
  bool replace = false;
};

// nullopt: refused, the error is replied.
std::optional<CopyOptions> copy_options(Call& call) {
  CopyOptions options{.database = call.database};
  for (size_t i = 3; i < call.args.size(); ++i) {
    if (same_word(call.args[i], "replace")) {
      options.replace = true;
    } else if (same_word(call.args[i], "db") && i + 1 < call.args.size()) {
      const std::optional<Database> database = database_argument(call, ++i);
      if (!database) return std::nullopt;
      options.database = call.eval().numbers().current().stored(*database);
    } else {
      reply_syntax_error(call);
      return std::nullopt;
    }
  }
  return options;
}

Outcome copy(Call& call) {
  const std::optional<CopyOptions> options = copy_options(call);
  if (!options) return Outcome::kDone;
  const KeyRef from = call.key(1);
  const KeyRef to(options->database, call.args[2]);
  if (from.database == to.database && from.name == to.name) return reply_same_key(call);
  if (!call.eval().keys().resident(to)) return Outcome::kFetch;
  call.eval().keys().notify_if_missing(from);
  const bool copies = call.eval().keys().exists(from) && (options->replace || !call.eval().keys().exists(to));
  if (copies) {
    if (refuse_weak_stream_copy(call)) return Outcome::kDone;
    if (const Outcome copied = copy_key(call, from, to); copied != Outcome::kDone) return copied;
    call.eval().notifier().notify(EventClass::kGeneric, "copy_to", to);
  }
  call.reply().integer(copies);
  return Outcome::kDone;
}

Outcome move(Call& call) {
  const std::optional<Database> database = database_argument(call, 2);
  if (!database) return Outcome::kDone;
  if (*database == call.selected_database()) return reply_same_key(call);
  const KeyRef from = call.key(1);
  const KeyRef to(call.eval().numbers().current().stored(*database), call.args[1]);
  if (!call.eval().keys().resident(to)) return Outcome::kFetch;
  const bool moves = call.eval().keys().exists(from) && !call.eval().keys().exists(to);
  if (moves) {
    if (refuse_weak_stream_copy(call)) return Outcome::kDone;
    if (const Outcome copied = copy_key(call, from, to); copied != Outcome::kDone) return copied;
    call.eval().keys().remove(from);
    call.eval().notifier().notify(EventClass::kGeneric, "move_from", from);
    call.eval().notifier().notify(EventClass::kGeneric, "move_to", to);
  }
  call.reply().integer(moves);
  return Outcome::kDone;
}

Outcome version(Call& call) {
  call.eval().lookups().without_use();
  const KeyRef key = call.key(1);
  if (call.eval().keys().exists(key)) {
    call.reply().bulk(VersionText(call.eval().keys().digest(key)).view());
  } else {
    call.reply().null();
  }
  return Outcome::kDone;
}

constexpr CommandDefaults kDefaults = {.scope = Scope::kShard, .categories = "keyspace", .group = "generic"};

constexpr CommandSpec kCommands[] = {
    {.name = "del",
     .arity = -2,
     .flags = kWrite,
     .traits = kIgnoresElements,
     .keys = {1, -1, 1},
     .scope = Scope::kSplit,
     .run = del,
     .key_use = "RM DELETE",
     .since = "1.0.0",
     .complexity = "O(N) for N keys, whatever their size",
     .summary = "Removes keys",
     .syntax = "<key:key>…",
     .join = Join::kSum,
     .tips = "request_policy:multi_shard response_policy:agg_sum"},
    {.name = "unlink",
     .arity = -2,
     .flags = kWrite | kFast,
     .traits = kIgnoresElements,
     .keys = {1, -1, 1},
     .scope = Scope::kSplit,
     .run = del,
     .key_use = "RM DELETE",
     .since = "4.0.0",
     .complexity = "O(N) for N keys, whatever their size",
     .summary = "Removes keys, as DEL does: what large keys hold is always collected in the background",
     .syntax = "<key:key>…",
     .join = Join::kSum,
     .tips = "request_policy:multi_shard response_policy:agg_sum"},
    {.name = "exists",
     .arity = -2,
     .flags = kReadonly | kFast,
     .traits = kIgnoresElements,
     .keys = {1, -1, 1},
     .scope = Scope::kSplit,
     .run = exists,
     .key_use = "RO",
     .since = "1.0.0",
     .complexity = "O(N) for N keys",
     .summary = "Counts which of the named keys are there",
     .syntax = "<key:key>…",
     .join = Join::kSum,
     .tips = "request_policy:multi_shard response_policy:agg_sum"},
    {.name = "touch",
     .arity = -2,
     .flags = kReadonly | kFast,
     .keys = {1, -1, 1},
     .scope = Scope::kSplit,
     .run = touch,
     .key_use = "RO",
     .since = "3.2.1",
     .complexity = "O(N) for N keys",
     .summary = "Counts which of the named keys are there, and counts that as their use",
     .syntax = "<key:key>…",
     .join = Join::kSum,
     .tips = "request_policy:multi_shard response_policy:agg_sum"},
    {.name = "type",
     .arity = 2,
     .flags = kReadonly | kFast,
     .traits = kIgnoresElements,
     .keys = {1, 1, 1},
     .run = type,
     .key_use = "RO",
     .since = "1.0.0",
     .complexity = "O(1)",
     .summary = "Replies what a key is: string, list, set, zset, hash, stream or none",
     .syntax = "<key:key>"},
    {.name = "rename",
     .arity = 3,
     .flags = kWrite,
     .traits = kMovesKey,
     .keys = {1, 2, 1},
     .run = rename,
     .key_use = "RW ACCESS DELETE; OW UPDATE",
     .since = "1.0.0",
     .complexity = "O(N) for N elements",
     .summary = "Gives a key another name, replacing what has that name",
     .syntax = "<key:key> <newkey:key>"},
    {.name = "renamenx",
     .arity = 3,
     .flags = kWrite | kFast,
     .traits = kMovesKey | kKeepsDestination,
     .keys = {1, 2, 1},
     .run = renamenx,
     .key_use = "RW ACCESS DELETE; OW INSERT",
     .since = "1.0.0",
     .complexity = "O(N) for N elements",
     .summary = "Gives a key another name, unless another key has it",
     .syntax = "<key:key> <newkey:key>"},
    {.name = "copy",
     .arity = -3,
     .flags = kWrite | kDenyOom,
     .traits = kCopiesKey | kUsesOtherDatabase,
     .keys = {1, 2, 1},
     .run = copy,
     .key_use = "RO ACCESS; OW UPDATE",
     .since = "6.2.0",
     .complexity = "O(N) for N elements",
     .summary = "Copies a key with its TTL, also into another database",
     .syntax = "<source:key> <destination:key> [DB <destination-db:integer>] [REPLACE]"},
    {.name = "move",
     .arity = 3,
     .flags = kWrite | kMayGrow | kFast,
     .traits = kUsesOtherDatabase,
     .keys = {1, 1, 1},
     .run = move,
     .key_use = "RW ACCESS UPDATE",
     .since = "1.0.0",
     .complexity = "O(N) for N elements",
     .summary = "Moves a key into another database, unless it has a key of that name",
     .syntax = "<key:key> <db:integer>"},
    {.name = "version",
     .arity = 2,
     .flags = kReadonly | kFast,
     .traits = kShowsVersion,
     .keys = {1, 1, 1},
     .run = version,
     .key_use = "RO",
     .since = "capstan",
     .complexity = "O(1)",
     .summary = "Replies a key's version, an opaque word that changes whenever the key does (see SET's IFVERSION)",
     .syntax = "<key:key>"},
};

}  // namespace

CommandFamily key_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
