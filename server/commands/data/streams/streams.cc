// Commands that add, remove and list a stream's entries.
#include "server/commands/data/common/long_read.h"
#include "server/commands/data/streams/idempotency_records.h"
#include "server/commands/data/streams/stream_reply.h"
#include "server/commands/data/streams/stream_trim.h"

namespace capstan {
namespace {

// --- XADD

struct AddRequest {
  TrimOptions trim;
  bool creates_stream = true;
  std::string_view producer;                // empty without IDMP and IDMPAUTO
  std::optional<std::string_view> message;  // nullopt for IDMPAUTO
  std::optional<StreamId> id;               // nullopt for `*`
  bool has_sequence = false;                // false for `*` and `ms-*`
  std::span<const std::string_view> fields;
};

// Reads IDMP or IDMPAUTO at args[i], and moves `i` to its last value.
bool parse_producer(Call& call, size_t& i, AddRequest& request) {
  if (!request.producer.empty())
    return reject_arguments(call, "ERR syntax error, IDMP/IDMPAUTO specified multiple times");
  const bool names_message = same_word(call.args[i], "idmp");
  request.producer = call.args[++i];
  if (request.producer.empty()) {
    return reject_arguments(call, names_message ? "ERR syntax error, IDMP requires a non-empty producer ID"
                                                : "ERR syntax error, IDMPAUTO requires a non-empty producer ID");
  }
  if (names_message) request.message = call.args[++i];
  return request.message != "" || reject_arguments(call, "ERR syntax error, IDMP requires a non-empty idempotent ID");
}

// Moves `i` to the first argument that is no option.
bool parse_add_options(Call& call, size_t& i, AddRequest& request) {
  for (; i < call.args.size() && call.args[i] != "*"; ++i) {
    const std::string_view word = call.args[i];
    const size_t rest = call.args.size() - i - 1;
    if (same_word(word, "nomkstream")) {
      request.creates_stream = false;
    } else if ((rest > 1 && same_word(word, "idmp")) || (rest > 0 && same_word(word, "idmpauto"))) {
      if (!parse_producer(call, i, request)) return false;
    } else if (const TrimWord parsed = parse_trim_option(call, i, request.trim); parsed != TrimWord::kRead) {
      return parsed == TrimWord::kOther;
    }
  }
  return true;
}

bool parse_add(Call& call, AddRequest& request) {
  size_t id_index = 2;
  if (!parse_add_options(call, id_index, request)) return false;
  const std::span<const std::string_view> rest = call.args.subspan(id_index);
  if (!rest.empty() && rest[0] != "*") {
    const std::string_view ms = rest[0].substr(0, rest[0].find('-'));
    request.has_sequence = rest[0].substr(ms.size()) != "-*";
    request.id = stream_id_argument(call, request.has_sequence ? rest[0] : ms);
    if (!request.id) return false;
    if (!request.producer.empty() && call.importer == 0)
      return reject_arguments(call, "ERR syntax error, IDMP/IDMPAUTO can be used only with auto-generated IDs");
  }
  if (!check_trim_options(call, true, request.trim)) return false;
  if (rest.size() < 3 || rest.size() % 2 == 0) return reject_arguments(call, wrong_arity(*call.spec));
  request.fields = rest.subspan(1);
  uint64_t bytes = 0;
  for (const std::string_view field : request.fields) bytes += field.size() + kMaxVarintBytes;
  if (bytes > kMaxValueBytes) return reject_arguments(call, "ERR Elements are too large to be stored");
  if (!request.producer.empty() && !require_strong(call, "XADD with IDMP or IDMPAUTO")) return false;
  if (!request.has_sequence) return true;
  if (*request.id == StreamId()) return reject_arguments(call, "ERR The ID specified in XADD must be greater than 0-0");
  return require_strong(call, "XADD with an ID other than * or <ms>-*");
}

// nullopt: the error is replied.
std::optional<StreamId> choose_entry_id(Call& call, Stream& stream, const AddRequest& request) {
  const uint64_t ms = request.id ? request.id->ms : static_cast<uint64_t>(call.eval().now_ms());
  const std::optional<StreamId> next = stream.next_id(ms);
  if (!next) {
    reply_error(call, "ERR The stream has exhausted the last possible ID, unable to add more items");
    return std::nullopt;
  }
  if (request.has_sequence && *request.id >= *next) return request.id;
  if (!request.has_sequence && (!request.id || next->ms == ms)) return next;
  reply_error(call, "ERR The ID specified in XADD is equal or smaller than the target stream top item");
  return std::nullopt;
}

// An import follows its source's decision, whatever has expired here: Redis passes a new entry on with its ID, and a
// duplicate with `*`.
bool reply_if_duplicate(Call& call, Stream& stream, const AddRequest& request, std::string_view message) {
  if (request.id) return false;
  IdempotencyRecords records(stream);
  const std::optional<StreamId> earlier = records.find(request.producer, message);
  if (!earlier && call.importer == 0) return false;
  if (stream.exists()) records.count_duplicate();
  stream.commit();
  earlier ? write_stream_id(call.reply(), *earlier) : call.reply().null();
  return true;
}

// Other appends remove expired records too, but look for them only once per millisecond.
void update_idempotency_records(Stream& stream, const AddRequest& request, std::string_view message, StreamId id) {
  if (request.producer.empty() && (id.sequence != 0 || !stream.elements().evaluation().log().agreed())) return;
  IdempotencyRecords records(stream);
  // A trim that rewrites the key must meet the same changes in each of its runs.
  if (records.is_stored() && entries_to_trim(stream, request.trim) <= Stream::kLargeTrim) records.remove_some_expired();
  if (!request.producer.empty()) records.add(request.producer, message, id);
}

Outcome xadd(Call& call) {
  AddRequest request;
  if (!parse_add(call, request)) return Outcome::kDone;
  Stream stream(call.eval(), call.key(1));
  if (stream.lookup() == Lookup::kWrongType) return reply_wrong_type(call);
  if (!stream.exists() && !request.creates_stream) {
    call.reply().null();
    return Outcome::kDone;
  }
  std::string message;
  if (!request.producer.empty()) {
    message = request.message ? std::string(*request.message) : message_id_of(request.fields);
    if (reply_if_duplicate(call, stream, request, message)) return Outcome::kDone;
  }
  const std::optional<StreamId> id = choose_entry_id(call, stream, request);
  if (!id) return Outcome::kDone;
  stream.append(*id, request.fields);
  update_idempotency_records(stream, request, message, *id);
  if (stream.has_groups() && !call.eval().log().agreed() && entries_to_trim(stream, request.trim) < stream.length()) {
    for (ConsumerGroup& group : ConsumerGroup::all(stream)) {
      if (*id > group.position().last_delivered) group.mark_undelivered(*id);
    }
  }
  const TrimResult trim = trim_and_commit(call, stream, request.trim);
  if (trim.outcome != Outcome::kDone) return trim.outcome;
  call.eval().notifier().notify(EventClass::kStream, "xadd", stream.elements().key());
  if (trim.removed > 0) call.eval().notifier().notify(EventClass::kStream, "xtrim", stream.elements().key());
  write_stream_id(call.reply(), *id);
  return Outcome::kDone;
}

// An option tests or trims the stream, and a chosen ID is compared with the last one.
bool xadd_is_conditional(std::span<const std::string_view> args) { return args[2] != "*"; }

// --- XTRIM

Outcome xtrim(Call& call) {
  TrimOptions options;
  for (size_t i = 2; i < call.args.size(); ++i) {
    const TrimWord parsed = parse_trim_option(call, i, options);
    if (parsed != TrimWord::kRead) return parsed == TrimWord::kOther ? reply_syntax_error(call) : Outcome::kDone;
  }
  if (!check_trim_options(call, false, options)) return Outcome::kDone;
  Stream stream(call.eval(), call.key(1));
  if (stream.lookup() == Lookup::kWrongType) return reply_wrong_type(call);
  const TrimResult trim = trim_and_commit(call, stream, options);
  if (trim.outcome != Outcome::kDone) return trim.outcome;
  if (trim.removed > 0) call.eval().notifier().notify(EventClass::kStream, "xtrim", stream.elements().key());
  call.reply().integer(static_cast<int64_t>(trim.removed));
  return Outcome::kDone;
}

// --- XDEL and XSETID

Outcome xdel(Call& call, Stream& stream) {
  int64_t deleted = 0;
  if (stream.exists()) {
    const std::optional<std::vector<StreamId>> ids = stream_id_set_arguments(call, 2);
    if (!ids) return Outcome::kDone;
    for (const StreamId id : *ids) {
      if (!stream.find(id)) continue;
      stream.erase(id);
      ConsumerGroup::unmark_undelivered(stream, {id, id});
      ++deleted;
    }
  }
  if (deleted > 0) commit_and_notify(stream, "xdel");
  call.reply().integer(deleted);
  return Outcome::kDone;
}

struct SetIdOptions {
  std::optional<int64_t> entries_added;
  StreamId max_deleted_id;  // 0-0: unchanged
};

bool parse_setid_options(Call& call, StreamId last_id, SetIdOptions& options) {
  for (size_t i = 3; i < call.args.size(); i += 2) {
    const bool has_value = i + 1 < call.args.size();
    if (has_value && same_word(call.args[i], "entriesadded")) {
      options.entries_added = integer_at_least(call, i + 1, 0, "ERR entries_added must be positive");
      if (!options.entries_added) return false;
    } else if (has_value && same_word(call.args[i], "maxdeletedid")) {
      const std::optional<StreamId> id = stream_id_argument(call, call.args[i + 1]);
      if (!id) return false;
      if (last_id < *id)
        return reject_arguments(call,
                                "ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id");
      options.max_deleted_id = *id;
    } else {
      return reject_arguments(call, "ERR syntax error");
    }
  }
  return true;
}

Outcome xsetid(Call& call) {
  const std::optional<StreamId> id = stream_id_argument(call, call.args[2]);
  SetIdOptions options;
  if (!id || !parse_setid_options(call, *id, options) || !require_strong(call, "XSETID")) return Outcome::kDone;
  Stream stream(call.eval(), call.key(1));
  if (stream.lookup() == Lookup::kWrongType) return reply_wrong_type(call);
  if (!stream.exists()) return reply_error(call, "ERR no such key");
  if (*id < stream.max_deleted_id())
    return reply_error(call, "ERR The ID specified in XSETID is smaller than current max_deleted_entry_id");
  if (*id < stream.last_entry_id())
    return reply_error(call, "ERR The ID specified in XSETID is smaller than the target stream top item");
  if (options.entries_added) {
    const auto added = static_cast<uint64_t>(*options.entries_added);
    if (added < stream.length())
      return reply_error(call, "ERR The entries_added specified in XSETID is smaller than the target stream length");
    stream.set_entries_added(added);
  }
  const bool lowers = *id < stream.last_id();
  stream.set_last_id(*id);
  if (lowers) {
    for (ConsumerGroup& group : ConsumerGroup::all(stream)) group.reconsider_ids_after(*id);
  }
  if (options.max_deleted_id != StreamId()) stream.set_max_deleted_id(options.max_deleted_id);
  commit_and_notify(stream, "xsetid");
  call.reply().ok();
  return Outcome::kDone;
}

// --- reading

Outcome xlen(Call& call, Stream& stream) {
  call.reply().integer(static_cast<int64_t>(stream.length()));
  return Outcome::kDone;
}

template <bool backwards>
Outcome xrange(Call& call) {
  const std::optional<StreamInterval> interval =
      stream_interval_arguments(call, call.args[backwards ? 3 : 2], call.args[backwards ? 2 : 3]);
  if (!interval) return Outcome::kDone;
  std::optional<uint64_t> limit = UINT64_MAX;
  for (size_t i = 4; i < call.args.size(); i += 2) {
    if (i + 1 == call.args.size() || !same_word(call.args[i], "count")) return reply_syntax_error(call);
    limit = stream_count_argument(call, i + 1);
    if (!limit) return Outcome::kDone;
  }
  Stream stream(call.eval(), call.key(1));
  if (stream.lookup() == Lookup::kWrongType) return reply_wrong_type(call);
  if (!stream.exists() || *limit == 0) {
    stream.exists() ? call.reply().null_array() : call.reply().array(0);
    return Outcome::kDone;
  }
  const Stream::Ranks ranks = stream.ranks(*interval);
  const ElementRun run{backwards ? ranks.first + ranks.count - 1 : ranks.first, std::min(ranks.count, *limit),
                       backwards};
  return reply_elements(
      call, stream.elements().key(), run, [&] { call.reply().array(run.count); },
      [&](const Element& element) { write_stream_entry(call.reply(), stream.decode(element)); });
}

constexpr CommandDefaults kDefaults = {.keys = {1, 1, 1},
                                       .scope = Scope::kShard,
                                       .categories = "stream",
                                       .group = "stream",
                                       .elements = ElementKind::kEntry};

constexpr CommandSpec kCommands[] = {
    {.name = "xadd",
     .arity = -5,
     .flags = kWrite | kDenyOom | kFast,
     .traits = kOnlyAdds,
     .run = xadd,
     .key_use = "RW UPDATE",
     .since = "5.0.0",
     .complexity = "O(log N), and O(M) for M trimmed entries",
     .summary = "Appends an entry to a stream and returns its ID",
     .syntax = "<key:key> [NOMKSTREAM] [KEEPREF|DELREF|ACKED] "
               "[IDMPAUTO <producer:string>|IDMP <producer:string> <message:string>] "
               "[(MAXLEN|MINID) [=|~] <threshold:string> [LIMIT <count:integer>]] "
               "<id:string> (<field:string> <value:string>)…",
     .tips = "nondeterministic_output",
     .is_conditional = xadd_is_conditional},
    {.name = "xdel",
     .arity = -3,
     .flags = kWrite | kFast,
     .traits = kRemovesData,
     .run = on_stream<xdel>,
     .key_use = "RW DELETE",
     .since = "5.0.0",
     .complexity = "O(log N) per ID",
     .summary = "Deletes entries by ID",
     .syntax = "<key:key> <id:string>…"},
    {.name = "xlen",
     .arity = 2,
     .flags = kReadonly | kFast,
     .run = on_stream<xlen>,
     .key_use = "RO",
     .since = "5.0.0",
     .complexity = "O(log N)",
     .summary = "Returns the number of entries",
     .syntax = "<key:key>"},
    {.name = "xrange",
     .arity = -4,
     .flags = kReadonly | kTrailingLevel,
     .run = xrange<false>,
     .key_use = "RO ACCESS",
     .since = "5.0.0",
     .complexity = "O(log N + M) for M returned entries",
     .summary = "Returns the entries in a range of IDs",
     .syntax = "<key:key> <start:string> <end:string> [COUNT <count:integer>]"},
    {.name = "xrevrange",
     .arity = -4,
     .flags = kReadonly | kTrailingLevel,
     .run = xrange<true>,
     .key_use = "RO ACCESS",
     .since = "5.0.0",
     .complexity = "O(log N + M) for M returned entries",
     .summary = "Returns the entries in a range of IDs, newest first",
     .syntax = "<key:key> <end:string> <start:string> [COUNT <count:integer>]"},
    {.name = "xsetid",
     .arity = -3,
     .flags = kWrite | kDenyOom | kFast,
     .run = xsetid,
     .key_use = "RW UPDATE",
     .since = "5.0.0",
     .complexity = "O(log N)",
     .summary = "Sets a stream's last ID and counters",
     .syntax = "<key:key> <last-id:string> [ENTRIESADDED <count:integer>] [MAXDELETEDID <id:string>]"},
    {.name = "xtrim",
     .arity = -4,
     .flags = kWrite,
     .traits = kRemovesData,
     .run = xtrim,
     .key_use = "RW DELETE",
     .since = "5.0.0",
     .complexity = "O(M) for M trimmed entries",
     .summary = "Deletes the oldest entries",
     .syntax = "<key:key> (MAXLEN|MINID) [=|~] <threshold:string> [LIMIT <count:integer>] [KEEPREF|DELREF|ACKED]",
     .tips = "nondeterministic_output"},
};

}  // namespace

CommandFamily stream_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
