// The RDB.* commands with which capstan-admin import restores the state of a stream that no Redis command can set.
#include "server/commands/data/streams/idempotency_records.h"
#include "server/commands/data/streams/stream_arguments.h"

namespace capstan {
namespace {

// -1 if it is no integer.
int64_t number_at(Call& call, size_t index) { return resp::parse_integer(call.args[index]).value_or(-1); }

// Unlike XCLAIM, it keeps the consumer's idle time, and pending entries that were deleted from the stream.
Outcome rdb_consumer(Call& call, Stream& stream) {
  const bool sets_active = call.args.size() == 7 && same_word(call.args[5], "active");
  const bool fits = sets_active ? resp::parse_integer(call.args[6]) >= -1 : (call.args.size() - 5) % 3 == 0;
  if (!fits || number_at(call, 4) < 0) return reply_syntax_error(call);
  std::vector<PendingEntry> entries;
  for (size_t i = 5; i + 2 < call.args.size(); i += 3) {
    const std::optional<StreamId> id = parse_stream_id(call.args[i]);
    if (!id || number_at(call, i + 1) < 0 || number_at(call, i + 2) < 0) return reply_syntax_error(call);
    entries.push_back({*id, 0, number_at(call, i + 1), static_cast<uint64_t>(number_at(call, i + 2))});
  }
  if (!require_strong(call)) return Outcome::kDone;
  std::optional<ConsumerGroup> group = group_argument(call, stream, call.args[2]);
  if (!group) return Outcome::kDone;
  std::optional<StreamConsumer> consumer = group->find_consumer(call.args[3]);
  if (!consumer) consumer = group->new_consumer(call.args[3]);
  consumer->seen_ms = number_at(call, 4);
  consumer->active_ms = number_at(call, sets_active ? 6 : 4);
  for (PendingEntry& entry : entries) {
    stream.commit();  // an ID may be repeated
    entry.consumer = consumer->number;
    group->set_pending(entry, group->find_pending(entry.id));
  }
  group->save(*consumer);
  stream.commit();
  call.reply().ok();
  return Outcome::kDone;
}

// Unlike XNACK and XIDMPRECORD, these two accept deleted entries. False: the error is replied.
bool restore_released(Call& call, Stream& stream) {
  std::optional<ConsumerGroup> group = group_argument(call, stream, call.args[3]);
  if (!group) return false;
  for (size_t i = 4; i < call.args.size(); i += 2) {
    stream.commit();
    const StreamId id = *parse_stream_id(call.args[i + 1]);
    group->set_pending({id, kNoConsumer, 0, static_cast<uint64_t>(number_at(call, i))}, group->find_pending(id));
  }
  group->save();
  return true;
}

void restore_producer(Call& call, Stream& stream) {
  IdempotencyRecords records(stream);
  for (size_t i = 4; i < call.args.size(); i += 2) {
    stream.commit();
    records.add(call.args[3], call.args[i], *parse_stream_id(call.args[i + 1]));
  }
}

bool has_valid_pairs(Call& call, bool releases) {
  for (size_t i = 4; i < call.args.size(); i += 2) {
    if (i + 1 == call.args.size() || !parse_stream_id(call.args[i + 1])) return false;
    if (releases ? number_at(call, i) < 0 : call.args[3].empty() || call.args[i].empty()) return false;
  }
  return true;
}

Outcome rdb_stream(Call& call, Stream& stream) {
  const bool counts = same_word(call.args[2], "counters");
  const bool releases = same_word(call.args[2], "released");
  const bool valid = counts ? call.args.size() == 5 && number_at(call, 3) >= 0 && number_at(call, 4) >= 0
                            : (releases || same_word(call.args[2], "producer")) && has_valid_pairs(call, releases);
  if (!valid) return reply_syntax_error(call);
  if (!require_strong(call, "RDB.STREAM")) return Outcome::kDone;
  if (!stream.exists()) return reply_error(call, "ERR no such key");
  if (counts) {
    IdempotencyRecords(stream).set_counters(number_at(call, 3), number_at(call, 4));
  } else if (!releases) {
    restore_producer(call, stream);
  } else if (!restore_released(call, stream)) {
    return Outcome::kDone;
  }
  stream.commit();
  call.reply().ok();
  return Outcome::kDone;
}

constexpr CommandDefaults kDefaults = {
    .keys = {1, 1, 1}, .scope = Scope::kShard, .group = "server", .complexity = "O(log N) per entry"};

constexpr CommandSpec kCommands[] = {
    {.name = "rdb.consumer",
     .arity = -5,
     .flags = kWrite | kDenyOom | kAdmin | kNoscript,
     .run = on_stream<rdb_consumer>,
     .key_use = "RW UPDATE",
     .since = "capstan",
     .summary = "Internal to capstan-admin import: restores a consumer and its pending entries",
     .syntax = "<key:key> <group:string> <consumer:string> <seen-ms:integer> "
               "[ACTIVE <active-ms:integer>|(<id:string> <delivered-ms:integer> <deliveries:integer>)…]"},
    {.name = "rdb.stream",
     .arity = -5,
     .flags = kWrite | kDenyOom | kAdmin | kNoscript,
     .run = on_stream<rdb_stream>,
     .key_use = "RW UPDATE",
     .since = "capstan",
     .summary = "Internal to capstan-admin import: restores the state of XNACK and of XADD with IDMP",
     .syntax = "<key:key> (RELEASED <group:string> (<deliveries:integer> <id:string>)…|"
               "PRODUCER <producer:string> (<message:string> <id:string>)…|"
               "COUNTERS <added:integer> <duplicates:integer>)"},
};

}  // namespace

CommandFamily stream_import_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
