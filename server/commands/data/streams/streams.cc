// Commands that add, remove and list a stream's entries.
#include "server/commands/data/common/long_read.h"
#include "server/commands/data/streams/stream_arguments.h"
#include "server/commands/data/streams/stream_reply.h"

namespace capstan {
namespace {

// --- trimming

struct TrimOptions {
  std::optional<int64_t> max_length;
  std::optional<StreamId> min_id;
  bool approximate = false;
  std::optional<int64_t> limit;  // 0: none
  bool creates_stream = true;    // XADD without NOMKSTREAM
  size_t end = 2;                // the first argument that is not an option

  bool trims() const { return max_length || min_id; }
};

// Reads MAXLEN or MINID at options.end, and moves that to the threshold.
bool parse_trim_threshold(Call& call, TrimOptions& options) {
  if (options.trims())
    return reject_arguments(call, "ERR syntax error, MAXLEN and MINID options at the same time are not compatible");
  size_t& i = options.end;
  const bool by_length = same_word(call.args[i++], "maxlen");
  if (i + 1 < call.args.size() && (call.args[i] == "~" || call.args[i] == "="))
    options.approximate = call.args[i++] == "~";
  if (by_length) {
    options.max_length = integer_at_least(call, i, 0, "ERR The MAXLEN argument must be >= 0.");
  } else {
    options.min_id = stream_id_argument(call, call.args[i]);
  }
  return options.trims();
}

bool parse_trim_options(Call& call, bool adds, TrimOptions& options) {
  for (size_t& i = options.end; i < call.args.size(); ++i) {
    const std::string_view word = call.args[i];
    const bool has_value = i + 1 < call.args.size();
    if (has_value && (same_word(word, "maxlen") || same_word(word, "minid"))) {
      if (!parse_trim_threshold(call, options)) return false;
    } else if (has_value && same_word(word, "limit")) {
      options.limit = integer_at_least(call, ++i, 0, "ERR The LIMIT argument must be >= 0.");
      if (!options.limit) return false;
    } else if (adds && same_word(word, "nomkstream")) {
      options.creates_stream = false;
    } else {
      return adds || reject_arguments(call, "ERR syntax error");
    }
  }
  return true;
}

bool check_trim_options(Call& call, bool adds, const TrimOptions& options) {
  if (options.limit.value_or(0) != 0 && !options.trims())
    return reject_arguments(call, "ERR syntax error, LIMIT cannot be used without specifying a trimming strategy");
  if (!adds && !options.trims())
    return reject_arguments(call, "ERR syntax error, XTRIM must be called with a trimming strategy");
  if (options.limit && !options.approximate)
    return reject_arguments(call, "ERR syntax error, LIMIT cannot be used without the special ~ option");
  return true;
}

uint64_t entries_beyond_threshold(Stream& stream, const TrimOptions& options) {
  if (options.max_length)
    return stream.length() - std::min(stream.length(), static_cast<uint64_t>(*options.max_length));
  if (*options.min_id > stream.last_id()) return stream.length();
  const std::optional<StreamId> last = options.min_id->previous();
  return last ? stream.ranks({{}, *last}).count : 0;
}

// Returns the number of entries removed.
uint64_t trim_stream(Stream& stream, const TrimOptions& options) {
  constexpr int64_t kDefaultLimit = 10'000;
  uint64_t count = options.trims() ? entries_beyond_threshold(stream, options) : 0;
  if (count > 0 && options.approximate) {
    const auto limit = static_cast<uint64_t>(options.limit.value_or(kDefaultLimit));
    if (limit != 0) count = std::min(count, limit);
    if (count < stream.length()) count -= std::min(count, (stream.entries_removed() + count) % stream.block_size());
  }
  if (count == 0) return 0;
  ConsumerGroup::unmark_undelivered(stream, {{}, stream.trim(count)});
  return count;
}

Outcome xtrim(Call& call) {
  TrimOptions options;
  if (!parse_trim_options(call, false, options) || !check_trim_options(call, false, options)) return Outcome::kDone;
  Stream stream(call.eval(), call.key(1));
  if (!is_usable(stream.lookup())) return refuse(call, stream.lookup());
  const uint64_t removed = trim_stream(stream, options);
  const Outcome outcome = removed > 0 ? commit_in_slices_and_notify(call, stream, "xtrim") : Outcome::kDone;
  if (outcome == Outcome::kDone) call.reply().integer(static_cast<int64_t>(removed));
  return outcome;
}

// --- XADD

struct AddRequest {
  TrimOptions options;
  std::optional<StreamId> id;  // nullopt for `*`
  bool has_sequence = false;   // false for `*` and `ms-*`
  std::span<const std::string_view> fields;
};

bool parse_add(Call& call, AddRequest& request) {
  if (!parse_trim_options(call, true, request.options)) return false;
  const std::span<const std::string_view> rest = call.args.subspan(request.options.end);
  if (!rest.empty() && rest[0] != "*") {
    const std::string_view ms = rest[0].substr(0, rest[0].find('-'));
    request.has_sequence = rest[0].substr(ms.size()) != "-*";
    request.id = stream_id_argument(call, request.has_sequence ? rest[0] : ms);
    if (!request.id) return false;
  }
  if (!check_trim_options(call, true, request.options)) return false;
  if (rest.size() < 3 || rest.size() % 2 == 0) return reject_arguments(call, wrong_arity(*call.spec));
  request.fields = rest.subspan(1);
  uint64_t bytes = 0;
  for (const std::string_view field : request.fields) bytes += field.size() + kMaxVarintBytes;
  if (bytes > kMaxValueBytes) return reject_arguments(call, "ERR Elements are too large to be stored");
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

Outcome xadd(Call& call) {
  AddRequest request;
  if (!parse_add(call, request) || !require_stream_support(call)) return Outcome::kDone;
  Stream stream(call.eval(), call.key(1));
  if (!is_usable(stream.lookup())) return refuse(call, stream.lookup());
  if (!stream.exists() && !request.options.creates_stream) {
    call.reply().null();
    return Outcome::kDone;
  }
  const std::optional<StreamId> id = choose_entry_id(call, stream, request);
  if (!id) return Outcome::kDone;
  stream.append(*id, request.fields);
  const bool trimmed = trim_stream(stream, request.options) > 0;
  if (stream.has_groups() && !call.eval().log().agreed() && stream.length() > 0) {
    for (ConsumerGroup& group : ConsumerGroup::all(stream)) {
      if (*id > group.position().last_delivered) group.mark_undelivered(*id);
    }
  }
  const Outcome outcome = commit_in_slices_and_notify(call, stream, "xadd");
  if (outcome != Outcome::kDone) return outcome;
  if (trimmed) call.eval().notifier().notify(EventClass::kStream, "xtrim", stream.elements().key());
  write_stream_id(call.reply(), *id);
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
  if (!is_usable(stream.lookup())) return refuse(call, stream.lookup());
  if (!stream.exists()) return reply_error(call, "ERR no such key");
  if (*id < stream.last_entry_id())
    return reply_error(call, "ERR The ID specified in XSETID is smaller than the target stream top item");
  if (options.entries_added) {
    const auto added = static_cast<uint64_t>(*options.entries_added);
    if (added < stream.length())
      return reply_error(call, "ERR The entries_added specified in XSETID is smaller than the target stream length");
    stream.set_entries_added(added);
  }
  stream.set_last_id(*id);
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
  if (!is_usable(stream.lookup())) return refuse(call, stream.lookup());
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

constexpr KeyPositions kOneKey = {1, 1, 1};

constexpr CommandSpec kCommands[] = {
    collection_row("stream", "xadd", -5, kWrite | kDenyOom | kFast, kOneKey, xadd, "RW UPDATE", "5.0.0",
                   "O(log N), and O(M) for M trimmed entries", "Appends an entry to a stream and returns its ID",
                   "<key:key> [NOMKSTREAM] [(MAXLEN|MINID) [=|~] <threshold:string> [LIMIT <count:integer>]] "
                   "<id:string> (<field:string> <value:string>)…",
                   "nondeterministic_output"),
    collection_row("stream", "xdel", -3, kWrite | kFast, kOneKey, on_stream<xdel>, "RW DELETE", "5.0.0",
                   "O(log N) per ID", "Deletes entries by ID", "<key:key> <id:string>…"),
    collection_row("stream", "xlen", 2, kReadonly | kFast, kOneKey, on_stream<xlen>, "RO", "5.0.0", "O(log N)",
                   "Returns the number of entries", "<key:key>"),
    collection_row("stream", "xrange", -4, kReadonly | kTrailingLevel, kOneKey, xrange<false>, "RO ACCESS", "5.0.0",
                   "O(log N + M) for M returned entries", "Returns the entries in a range of IDs",
                   "<key:key> <start:string> <end:string> [COUNT <count:integer>]"),
    collection_row("stream", "xrevrange", -4, kReadonly | kTrailingLevel, kOneKey, xrange<true>, "RO ACCESS", "5.0.0",
                   "O(log N + M) for M returned entries", "Returns the entries in a range of IDs, newest first",
                   "<key:key> <end:string> <start:string> [COUNT <count:integer>]"),
    collection_row("stream", "xsetid", -3, kWrite | kDenyOom | kFast, kOneKey, xsetid, "RW UPDATE", "5.0.0", "O(log N)",
                   "Sets a stream's last ID and counters",
                   "<key:key> <last-id:string> [ENTRIESADDED <count:integer>] [MAXDELETEDID <id:string>]"),
    collection_row("stream", "xtrim", -4, kWrite, kOneKey, xtrim, "RW DELETE", "5.0.0", "O(M) for M trimmed entries",
                   "Deletes the oldest entries",
                   "<key:key> (MAXLEN|MINID) [=|~] <threshold:string> [LIMIT <count:integer>]",
                   "nondeterministic_output"),
};

}  // namespace

std::span<const CommandSpec> stream_commands() { return kCommands; }

}  // namespace capstan
