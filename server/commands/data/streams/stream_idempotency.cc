// XCFGSET and XIDMPRECORD, which manage the records of idempotent XADD.
#include "server/commands/data/streams/idempotency_records.h"
#include "server/commands/data/streams/stream_arguments.h"

namespace capstan {
namespace {

struct IdempotencyLimit {
  std::string_view option;
  std::string_view name;
  std::string_view unit;
  uint64_t highest = 0;
  std::optional<uint64_t> given;
};

bool parse_limit(Call& call, size_t index, IdempotencyLimit& limit) {
  const std::string error = "ERR " + std::string(limit.name);
  if (limit.given) return reject_arguments(call, error + " specified multiple times");
  const std::optional<int64_t> value = integer_argument(call, index);
  if (!value) return false;
  if (*value < 1 || std::cmp_greater(*value, limit.highest)) {
    return reject_arguments(
        call, error + " must be between 1 and " + std::to_string(limit.highest) + " " + std::string(limit.unit));
  }
  limit.given = *value;
  return true;
}

Outcome xcfgset(Call& call, Stream& stream) {
  if (!require_strong(call, "XCFGSET")) return Outcome::kDone;
  if (!stream.exists()) return reply_error(call, "ERR no such key");
  IdempotencyLimit duration{"idmp-duration", "IDMP-DURATION", "seconds", rdb::IdempotencyState::kLongestDurationS, {}};
  IdempotencyLimit size{"idmp-maxsize", "IDMP-MAXSIZE", "entries", rdb::IdempotencyState::kLargestSize, {}};
  if (call.args.size() == 2) return reply_error(call, "ERR At least one parameter must be specified");
  for (size_t i = 2; i < call.args.size(); i += 2) {
    IdempotencyLimit& limit = same_word(call.args[i], duration.option) ? duration : size;
    if (i + 1 == call.args.size() || !same_word(call.args[i], limit.option)) return reply_syntax_error(call);
    if (!parse_limit(call, i + 1, limit)) return Outcome::kDone;
  }
  IdempotencyRecords records(stream);
  const uint64_t duration_s = duration.given.value_or(records.state().duration_s);
  const uint64_t max_size = size.given.value_or(records.state().max_size);
  if (duration_s != records.state().duration_s || max_size != records.state().max_size)
    records.set_limits(duration_s, max_size);
  const Outcome outcome = stream.elements().commit_in_slices(call);
  if (outcome == Outcome::kDone) call.reply().ok();
  return outcome;
}

Outcome xidmprecord(Call& call) {
  const std::string_view producer = call.args[2];
  const std::string_view message = call.args[3];
  const std::optional<StreamId> id = stream_id_argument(call, call.args[4]);
  if (!id || !require_strong(call, "XIDMPRECORD")) return Outcome::kDone;
  if (producer.empty()) return reply_error(call, "ERR producer ID must be non-empty");
  if (message.empty()) return reply_error(call, "ERR idempotent ID must be non-empty");
  Stream stream(call.eval(), call.key(1));
  if (stream.lookup() == Lookup::kWrongType) return reply_wrong_type(call);
  if (!stream.exists()) return reply_error(call, "ERR no such key");
  if (!stream.find(*id)) return reply_error(call, "ERR No such message in stream");
  IdempotencyRecords records(stream);
  const std::optional<StreamId> earlier = records.find(producer, message);
  // The source of an import may have forgotten the earlier record sooner.
  if (earlier && earlier != id && call.importer == 0)
    return reply_error(call, "ERR IID already exists for this producer with a different stream ID");
  if (earlier != id) records.add(producer, message, *id);
  stream.commit();
  call.reply().ok();
  return Outcome::kDone;
}

constexpr CommandDefaults kDefaults = {.keys = {1, 1, 1},
                                       .scope = Scope::kShard,
                                       .categories = "stream",
                                       .group = "stream",
                                       .elements = ElementKind::kEntry};

constexpr CommandSpec kCommands[] = {
    {.name = "xcfgset",
     .arity = -2,
     .flags = kWrite | kFast,
     .run = on_stream<xcfgset>,
     .key_use = "RW UPDATE",
     .since = "8.6.0",
     .complexity = "O(M) for M forgotten messages",
     .summary = "Sets how long and how many messages XADD with IDMP remembers",
     .syntax = "<key:key> [IDMP-DURATION <seconds:integer>] [IDMP-MAXSIZE <count:integer>]"},
    {.name = "xidmprecord",
     .arity = 5,
     .flags = kWrite | kDenyOom | kFast,
     .run = xidmprecord,
     .key_use = "RW UPDATE",
     .since = "8.6.2",
     .complexity = "O(log N)",
     .summary = "Records an existing entry as a producer's message",
     .syntax = "<key:key> <producer:string> <message:string> <id:string>"},
};

}  // namespace

CommandFamily stream_idempotency_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
