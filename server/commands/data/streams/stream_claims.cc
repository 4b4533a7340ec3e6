// Commands that acknowledge pending entries, release them, or hand them to another consumer.
#include "server/commands/data/streams/stream_arguments.h"
#include "server/commands/data/streams/stream_reply.h"

namespace capstan {
namespace {

Outcome xack(Call& call, Stream& stream) {
  if (!require_strong(call)) return Outcome::kDone;
  call.eval().keys().notify_if_missing(stream.elements().key());
  int64_t acknowledged = 0;
  if (std::optional<ConsumerGroup> group = ConsumerGroup::find(stream, call.args[2])) {
    const std::optional<std::vector<StreamId>> ids = stream_id_set_arguments(call, 3);
    if (!ids) return Outcome::kDone;
    for (const StreamId id : *ids) {
      const std::optional<PendingEntry> pending = group->find_pending(id);
      if (!pending) continue;
      group->remove_pending(*pending);
      ++acknowledged;
    }
    stream.commit();
  }
  call.reply().integer(acknowledged);
  return Outcome::kDone;
}

// --- claiming

struct ClaimOptions {
  int64_t min_idle_ms = 0;
  int64_t delivered_ms = -1;  // negative or in the future: now
  int64_t deliveries = -1;    // negative: count this delivery, unless just_id
  bool force = false;
  bool just_id = false;
  StreamId last_id;
};

// Hands entries to the consumer args[3], and writes them as the items of an array.
class EntryClaimer {
 public:
  EntryClaimer(Call& call, Stream& stream, ConsumerGroup& group, const ClaimOptions& options)
      : call_(call), stream_(stream), group_(group), options_(options) {}

  void claim(StreamId id, const std::optional<PendingEntry>& pending) {
    const int64_t now_ms = call_.eval().now_ms();
    const std::optional<StreamEntry> entry = stream_.find(id);
    if (!entry && pending) {
      group_.remove_pending(*pending);
      deleted_.push_back(id);
    }
    if (!entry || (!pending && !options_.force)) return;
    const bool must_be_idle = pending && !pending->is_released() && options_.min_idle_ms > 0;
    if (must_be_idle && now_ms - pending->delivered_ms < options_.min_idle_ms) return;
    options_.just_id ? write_stream_id(call_.reply(), id) : write_stream_entry(call_.reply(), *entry);
    ++claimed_;
    if (!consumer_) consumer_ = active_consumer(stream_, group_, call_.args[3]);
    const int64_t delivered_ms = options_.delivered_ms < 0 ? now_ms : std::min(options_.delivered_ms, now_ms);
    const PendingEntry before = pending.value_or(PendingEntry());
    const uint64_t counted = options_.just_id ? before.deliveries : before.next_deliveries();
    const uint64_t deliveries = options_.deliveries < 0 ? counted : static_cast<uint64_t>(options_.deliveries);
    group_.set_pending({id, consumer_->number, delivered_ms, deliveries}, pending);
  }

  // `staged`: how many entries earlier runs have claimed.
  void commit(uint64_t staged = 0) {
    if (staged > 0 && !consumer_) consumer_ = active_consumer(stream_, group_, call_.args[3]);
    if (consumer_) {
      consumer_->active_ms = consumer_->seen_ms;
      group_.save(*consumer_);
    } else if (call_.importer == 0) {  // an import's source also removes pending entries this way
      record_empty_poll(stream_, group_, call_.args[3]);
    }
    stream_.commit();
  }

  uint64_t claimed() const { return claimed_; }
  // Pending entries that were dropped because the stream no longer has them.
  const std::vector<StreamId>& deleted() const { return deleted_; }

 private:
  Call& call_;
  Stream& stream_;
  ConsumerGroup& group_;
  const ClaimOptions& options_;
  std::optional<StreamConsumer> consumer_;
  uint64_t claimed_ = 0;
  std::vector<StreamId> deleted_;
};

bool parse_claim_number(Call& call, size_t index, std::string_view what, int64_t& out) {
  const std::optional<int64_t> number = resp::parse_integer(call.args[index]);
  out = number.value_or(0);
  const std::string_view command = call.spec->name == "xclaim" ? "XCLAIM" : "XAUTOCLAIM";
  return number ||
         reject_arguments(call, std::string("ERR Invalid ").append(what).append(" argument for ").append(command));
}

bool parse_claim_options(Call& call, size_t first, ClaimOptions& options) {
  for (size_t i = first; i < call.args.size(); ++i) {
    const std::string_view word = call.args[i];
    const bool has_value = i + 1 < call.args.size();
    if (same_word(word, "force")) {
      options.force = true;
    } else if (same_word(word, "justid")) {
      options.just_id = true;
    } else if (has_value && same_word(word, "idle")) {
      int64_t idle_ms = 0;
      if (!parse_claim_number(call, ++i, "IDLE option", idle_ms)) return false;
      options.delivered_ms = call.eval().now_ms() - std::max<int64_t>(idle_ms, 0);
    } else if (has_value && same_word(word, "time")) {
      if (!parse_claim_number(call, ++i, "TIME option", options.delivered_ms)) return false;
    } else if (has_value && same_word(word, "retrycount")) {
      if (!parse_claim_number(call, ++i, "RETRYCOUNT option", options.deliveries)) return false;
    } else if (has_value && same_word(word, "lastid")) {
      const std::optional<StreamId> id = stream_id_argument(call, call.args[++i]);
      if (!id) return false;
      options.last_id = *id;
    } else {
      return reject_arguments(call, std::string("ERR Unrecognized XCLAIM option '").append(word).append("'"));
    }
  }
  return true;
}

Outcome xclaim(Call& call, Stream& stream) {
  constexpr size_t kFirstId = 5;
  if (!require_strong(call)) return Outcome::kDone;
  call.eval().keys().notify_if_missing(stream.elements().key());
  std::optional<ConsumerGroup> group = group_argument(call, stream, call.args[2]);
  ClaimOptions options;
  if (!group || !parse_claim_number(call, 4, "min-idle-time", options.min_idle_ms)) return Outcome::kDone;
  std::vector<StreamId> ids;
  for (const std::string_view text : call.args.subspan(kFirstId)) {
    const std::optional<StreamId> id = parse_stream_id(text);
    if (!id) break;
    ids.push_back(*id);
  }
  if (!parse_claim_options(call, kFirstId + ids.size(), options)) return Outcome::kDone;
  if (options.last_id > group->position().last_delivered)
    group->set_position({options.last_id, group->position().entries_read});
  const size_t start = call.reply().position();
  EntryClaimer claimer(call, stream, *group, options);
  for (const StreamId id : ids) {
    stream.commit();  // an ID may be repeated
    claimer.claim(id, group->find_pending(id));
  }
  call.reply().array_at(start, claimer.claimed());
  claimer.commit();
  return Outcome::kDone;
}

bool parse_autoclaim_options(Call& call, ClaimOptions& options, uint64_t& count) {
  constexpr int64_t kMaxCount = INT64_MAX / 16;  // as in Redis
  for (size_t i = 6; i < call.args.size(); ++i) {
    if (i + 1 < call.args.size() && same_word(call.args[i], "count")) {
      const int64_t given = resp::parse_integer(call.args[++i]).value_or(0);
      if (given < 1 || given > kMaxCount) return reject_arguments(call, "ERR COUNT must be > 0");
      count = static_cast<uint64_t>(given);
    } else if (same_word(call.args[i], "justid")) {
      options.just_id = true;
    } else {
      return reject_arguments(call, "ERR syntax error");
    }
  }
  return true;
}

// XAUTOCLAIM's walk through the pending entries. A small one is a single step.
struct ClaimSweep : SlicedResult {
  static constexpr uint64_t kAttemptsPerEntry = 10;

  // Examines up to `budget` entries. Returns whether it has to go on.
  bool step(Call& call, ConsumerGroup& group, EntryClaimer& claimer, StreamId start, uint64_t count, uint64_t budget) {
    const uint64_t allowed = std::min(budget, count * kAttemptsPerEntry - attempts);
    const std::vector<PendingEntry> pending = group.pending({{attempts == 0 ? start : cursor}, allowed + 1});
    const uint64_t wanted = count - items - deleted.items;
    const size_t most = std::min(pending.size(), allowed);
    size_t next = 0;
    append(call, [&] {
      for (; next < most && claimer.claimed() + claimer.deleted().size() < wanted; ++next)
        claimer.claim(pending[next].id, pending[next]);
    });
    deleted.append(call, [&] {
      for (const StreamId id : claimer.deleted()) write_stream_id(call.reply(), id);
    });
    items += claimer.claimed();
    deleted.items += claimer.deleted().size();
    attempts += next;
    cursor = next < pending.size() ? pending[next].id : StreamId();
    return next < pending.size() && items + deleted.items < count && attempts < count * kAttemptsPerEntry;
  }

  void reply(Call& call) {
    call.reply().array(3);
    write_stream_id(call.reply(), cursor);
    send_array(call);
    deleted.send_array(call);
  }

  HeldBytes held_bytes() const override {
    HeldBytes held = SlicedResult::held_bytes();
    held.reply += deleted.held_bytes().reply;
    return held;
  }

  SlicedReply deleted;
  uint64_t attempts = 0;
  StreamId cursor;  // the next pending entry; 0-0 if there is none
  std::optional<ConsumerGroup::Progress> progress;
};

Outcome claim_idle_entries(Call& call, Stream& stream, ConsumerGroup& group, EntryClaimer& claimer, StreamId start,
                           uint64_t count) {
  StreamElements& elements = stream.elements();
  const uint64_t work = count <= SlicedCommand::threshold(call) ? 0 : std::min(count, group.pending_count());
  SlicedRun run(call, {{{elements.key(), elements.size()}}, work},
                BulkTarget{elements.key(), ElementKind::kEntry, BulkAction::kChange});
  if (!run) {
    ClaimSweep sweep;
    sweep.step(call, group, claimer, start, count, count * ClaimSweep::kAttemptsPerEntry);
    claimer.commit();
    sweep.reply(call);
    return Outcome::kDone;
  }
  auto* const sweep = run.advance<ClaimSweep>([&](ClaimSweep& so_far, Slice) {
    if (so_far.progress) group.resume(*so_far.progress);
    const bool more = so_far.step(call, group, claimer, start, count, run.slice_elements());
    so_far.progress = group.progress();
    elements.stage(*so_far.bulk_writer());
    return more;
  });
  if (sweep == nullptr) return run.pause();
  if (sweep->progress) group.resume(*sweep->progress);
  claimer.commit(sweep->items);
  if (sweep->bulk_writer()->elements() > 0) sweep->bulk_writer()->commit(call.eval());
  sweep->reply(call);
  return Outcome::kDone;
}

Outcome xautoclaim(Call& call) {
  ClaimOptions options;
  uint64_t count = 100;
  if (!parse_claim_number(call, 4, "min-idle-time", options.min_idle_ms)) return Outcome::kDone;
  const std::optional<StreamInterval> interval = stream_interval_arguments(call, call.args[5], "+");
  if (!interval || !parse_autoclaim_options(call, options, count) || !require_strong(call)) return Outcome::kDone;
  Stream stream(call.eval(), call.key(1));
  if (stream.lookup() == Lookup::kWrongType) return reply_wrong_type(call);
  call.eval().keys().notify_if_missing(stream.elements().key());
  std::optional<ConsumerGroup> group = group_argument(call, stream, call.args[2]);
  if (!group) return Outcome::kDone;
  EntryClaimer claimer(call, stream, *group, options);
  return claim_idle_entries(call, stream, *group, claimer, interval->first, count);
}

// --- XNACK

struct ReleaseOptions {
  enum class Mode : uint8_t { kSilent, kFail, kFatal };

  Mode mode = Mode::kFail;
  std::span<const std::string_view> ids;
  std::optional<int64_t> deliveries;
  bool force = false;

  uint64_t deliveries_after(uint64_t before) const {
    if (deliveries) return static_cast<uint64_t>(*deliveries);
    if (mode == Mode::kFatal) return INT64_MAX;
    return mode == Mode::kSilent && before > 0 ? before - 1 : before;
  }
};

bool parse_release_options(Call& call, ReleaseOptions& options) {
  if (same_word(call.args[3], "silent")) {
    options.mode = ReleaseOptions::Mode::kSilent;
  } else if (same_word(call.args[3], "fatal")) {
    options.mode = ReleaseOptions::Mode::kFatal;
  } else if (!same_word(call.args[3], "fail")) {
    return reject_arguments(call, "ERR mode must be SILENT, FAIL, or FATAL");
  }
  for (size_t i = 4; i < call.args.size(); ++i) {
    const std::string_view word = call.args[i];
    const bool has_value = i + 1 < call.args.size();
    if (has_value && same_word(word, "ids")) {
      const int64_t count = resp::parse_integer(call.args[++i]).value_or(0);
      if (count < 1) return reject_arguments(call, "ERR numids must be a positive integer");
      if (std::cmp_greater_equal(count, call.args.size() - i))
        return reject_arguments(call, "ERR number of IDs doesn't match numids");
      options.ids = call.args.subspan(i + 1, static_cast<size_t>(count));
      i += options.ids.size();
    } else if (has_value && same_word(word, "retrycount")) {
      options.deliveries = integer_at_least(call, ++i, 0, "ERR Invalid RETRYCOUNT value, must be >= 0");
      if (!options.deliveries) return false;
    } else if (same_word(word, "force")) {
      options.force = true;
    } else {
      return reject_arguments(call, std::string("ERR Unrecognized XNACK option '").append(word).append("'"));
    }
  }
  return !options.ids.empty() || reject_arguments(call, "ERR syntax error, expected IDS keyword");
}

Outcome xnack(Call& call, Stream& stream) {
  if (!require_strong(call)) return Outcome::kDone;
  std::optional<ConsumerGroup> group = group_argument(call, stream, call.args[2]);
  ReleaseOptions options;
  if (!group || !parse_release_options(call, options)) return Outcome::kDone;
  const std::optional<std::vector<StreamId>> ids = stream_id_arguments(call, options.ids);
  if (!ids) return Outcome::kDone;
  int64_t released = 0;
  for (const StreamId id : *ids) {
    stream.commit();  // an ID may be repeated
    const std::optional<PendingEntry> pending = group->find_pending(id);
    if (!pending && !(options.force && stream.find(id))) continue;
    group->set_pending({id, kNoConsumer, 0, options.deliveries_after(pending ? pending->deliveries : 0)}, pending);
    ++released;
  }
  if (released > 0) group->save();
  stream.commit();
  call.reply().integer(released);
  return Outcome::kDone;
}

constexpr CommandDefaults kDefaults = {.keys = {1, 1, 1},
                                       .scope = Scope::kShard,
                                       .categories = "stream",
                                       .group = "stream",
                                       .complexity = "O(log N) per ID",
                                       .elements = ElementKind::kEntry};

constexpr CommandSpec kCommands[] = {
    {.name = "xack",
     .arity = -4,
     .flags = kWrite | kFast,
     .run = on_stream<xack>,
     .key_use = "RW UPDATE",
     .since = "5.0.0",
     .summary = "Acknowledges pending entries",
     .syntax = "<key:key> <group:string> <id:string>…"},
    {.name = "xautoclaim",
     .arity = -6,
     .flags = kWrite | kFast | kMayGrow,
     .run = xautoclaim,
     .key_use = "RW DELETE",
     .since = "6.2.0",
     .complexity = "O(M log N) for a COUNT of M",
     .summary = "Finds idle pending entries and hands them to a consumer",
     .syntax = "<key:key> <group:string> <consumer:string> <min-idle-time:integer> <start:string> "
               "[COUNT <count:integer>] [JUSTID]",
     .tips = "nondeterministic_output"},
    {.name = "xclaim",
     .arity = -6,
     .flags = kWrite | kFast | kMayGrow,
     .run = on_stream<xclaim>,
     .key_use = "RW UPDATE",
     .since = "5.0.0",
     .summary = "Hands the given pending entries to a consumer",
     .syntax = "<key:key> <group:string> <consumer:string> <min-idle-time:integer> <id:string>… "
               "[IDLE <ms:integer>] [TIME <unix-time-milliseconds:unix-time>] [RETRYCOUNT <count:integer>] [FORCE] "
               "[JUSTID] [LASTID <last-id:string>]",
     .tips = "nondeterministic_output"},
    {.name = "xnack",
     .arity = -7,
     .flags = kWrite | kFast | kMayGrow,
     .run = on_stream<xnack>,
     .key_use = "RW UPDATE",
     .since = "8.8.0",
     .summary = "Releases pending entries, so that any consumer can claim them at once",
     .syntax = "<key:key> <group:string> (SILENT|FAIL|FATAL) IDS <numids:integer> <id:string>… "
               "[RETRYCOUNT <count:integer>] [FORCE]"},
};

}  // namespace

CommandFamily stream_claim_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
