// Databases as a whole.
#include "lmdb-store/keyspace/keyspace.h"

#include <charconv>

#include "server/commands/data/common/arguments.h"
#include "server/commands/data/dump/import_marks.h"
#include "server/commands/data/keys/key_walk.h"
#include "server/commands/data/keys/sibling_scan.h"

namespace capstan {
namespace {

Outcome keys(Call& call) {
  KeyFilter filter;
  if (call.args[1] != "*") filter.pattern = call.args[1];
  return walk_keys(call, 0, KeyWalk::kToTheEnd, filter, [](uint64_t) {});
}

Outcome scan(Call& call) {
  const std::optional<uint64_t> cursor = parse_cursor(call.args[1]);
  if (!cursor) return reply_error(call, "ERR invalid cursor");
  const ScanOptions options = parse_scan_options(call.args.subspan(2));
  if (options.refusal != ScanOptions::Refusal::kNone) return reply_error(call, refusal_text(options.refusal));
  const auto write_cursor = [&call](uint64_t next) {
    call.reply().array(2);
    char digits[20];
    const char* const end = std::to_chars(digits, digits + sizeof digits, next).ptr;
    call.reply().bulk({digits, static_cast<size_t>(end - digits)});
  };
  if (*cursor >> lmdb_store::kScanPositionBits != 0) {
    // No cursor of ours; it lies behind all keys.
    write_cursor(0);
    call.reply().array(0);
    return Outcome::kDone;
  }
  if (options.with_siblings) return scan_for_siblings(call, *cursor, options);
  return walk_keys(call, *cursor, options.count, options.filter, write_cursor);
}

struct RandomKeyDraw final : CommandState {
  explicit RandomKeyDraw(uint64_t drawn) : cursor(drawn) {}
  uint64_t cursor;
};

Outcome randomkey(Call& call) {
  const auto* const drawn = call.state != nullptr ? static_cast<RandomKeyDraw*>(call.state->get()) : nullptr;
  const uint64_t cursor = drawn != nullptr ? drawn->cursor : call.eval().databases().random_cursor(call.database);
  if (call.state != nullptr && drawn == nullptr && call.eval().databases().read_ahead(call.database, cursor, 1)) {
    *call.state = std::make_unique<RandomKeyDraw>(cursor);
    return Outcome::kFetch;
  }
  std::string_view key;
  if (call.eval().databases().random_key(call.database, cursor, key) == Lookup::kFound) {
    call.reply().bulk(key);
  } else {
    call.reply().null();
  }
  return Outcome::kDone;
}

Outcome dbsize(Call& call) {
  call.reply().integer(static_cast<int64_t>(call.eval().databases().count(call.database)));
  return Outcome::kDone;
}

// ASYNC and SYNC mean the same here: clearing is immediate, what was cleared is collected in the background.
bool has_valid_flush_mode(const Call& call) {
  if (call.args.size() == 1) return true;
  return call.args.size() == 2 && (same_word(call.args[1], "async") || same_word(call.args[1], "sync"));
}

Outcome flushdb(Call& call) {
  if (!has_valid_flush_mode(call)) return reply_syntax_error(call);
  call.eval().databases().clear(call.database);
  call.reply().ok();
  return Outcome::kDone;
}

Outcome flushall(Call& call) {
  if (!has_valid_flush_mode(call)) return reply_syntax_error(call);
  for (Database database = 0; database < kUserDatabases; ++database) call.eval().databases().clear(database);
  remove_import_marks(call);
  call.reply().ok();
  return Outcome::kDone;
}

Outcome swapdb(Call& call) {
  const std::optional<int64_t> first = resp::parse_integer(call.args[1]);
  if (!first || *first != static_cast<int>(*first)) return reply_error(call, "ERR invalid first DB index");
  const std::optional<int64_t> second = resp::parse_integer(call.args[2]);
  if (!second || *second != static_cast<int>(*second)) return reply_error(call, "ERR invalid second DB index");
  for (const int64_t database : {*first, *second}) {
    if (database < 0 || database >= kUserDatabases) return reply_error(call, "ERR DB index is out of range");
  }
  if (*first != *second) {
    if (!call.reaches_other_shards()) return reply_error(call, "ERR SWAPDB is not allowed in cluster mode");
    call.eval().numbers().swap(static_cast<Database>(*first), static_cast<Database>(*second));
  }
  call.reply().ok();
  return Outcome::kDone;
}

constexpr CommandDefaults kDefaults = {
    .scope = Scope::kEveryShard, .categories = "keyspace dangerous", .group = "server"};

constexpr CommandSpec kCommands[] = {
    {.name = "keys",
     .arity = 2,
     .flags = kReadonly,
     .traits = kIgnoresElements | kSpansKeyspace,
     .run = keys,
     .group = "generic",
     .since = "1.0.0",
     .complexity = "O(N) for N keys in the database; works in pieces, so that others are served in between",
     .summary = "Lists the keys whose names match a pattern",
     .syntax = "<pattern:pattern>",
     .join = Join::kConcat,
     .tips = "request_policy:all_shards nondeterministic_output_order"},
    {.name = "scan",
     .arity = -2,
     .flags = kReadonly,
     .traits = kIgnoresElements | kSpansKeyspace,
     .run = scan,
     .categories = "keyspace",
     .group = "generic",
     .since = "2.8.0",
     .complexity = "O(COUNT) for a call, O(N) for all N keys",
     .summary = "Lists keys piece by piece; what is there all the time is listed exactly once",
     .syntax = "<cursor:integer> [MATCH <pattern:pattern>] [COUNT <count:integer>] [TYPE <type:string>] [SIBLINGS]",
     .join = Join::kCursor,
     .tips = "nondeterministic_output request_policy:special"},
    {.name = "randomkey",
     .arity = 1,
     .flags = kReadonly,
     .traits = kIgnoresElements | kSpansKeyspace,
     .run = randomkey,
     .categories = "keyspace",
     .group = "generic",
     .since = "1.0.0",
     .complexity = "O(1)",
     .summary = "Replies a key of the database drawn at random",
     .join = Join::kPick,
     .tips = "request_policy:all_shards nondeterministic_output"},
    {.name = "dbsize",
     .arity = 1,
     .flags = kReadonly | kFast,
     .traits = kIgnoresElements | kSpansKeyspace,
     .run = dbsize,
     .categories = "keyspace",
     .since = "1.0.0",
     .complexity = "O(1)",
     .summary = "Counts the keys of the database, with those that expired but are not yet removed",
     .join = Join::kSum,
     .tips = "request_policy:all_shards response_policy:agg_sum"},
    {.name = "flushdb",
     .arity = -1,
     .flags = kWrite,
     .traits = kIgnoresElements | kSpansKeyspace,
     .run = flushdb,
     .since = "1.0.0",
     .complexity = "O(N) for N keys in memory",
     .summary = "Removes every key of the database",
     .syntax = "[ASYNC|SYNC]",
     .join = Join::kOk,
     .tips = "request_policy:all_shards response_policy:all_succeeded"},
    {.name = "flushall",
     .arity = -1,
     .flags = kWrite,
     .traits = kIgnoresElements | kSpansKeyspace | kSpansDatabases | kRunsDuringImport,
     .run = flushall,
     .since = "1.0.0",
     .complexity = "O(N) for N keys in memory",
     .summary = "Removes every key of every database",
     .syntax = "[ASYNC|SYNC]",
     .join = Join::kOk,
     .tips = "request_policy:all_shards response_policy:all_succeeded"},
    {.name = "swapdb",
     .arity = 3,
     .flags = kWrite | kFast,
     .traits = kSpansKeyspace | kSpansDatabases | kSwapsDatabases,
     .run = swapdb,
     .since = "4.0.0",
     .complexity = "O(1)",
     .summary = "Exchanges the keys of two databases, atomically in all shards",
     .syntax = "<index1:integer> <index2:integer>",
     .join = Join::kOk},
};

}  // namespace

CommandFamily keyspace_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
