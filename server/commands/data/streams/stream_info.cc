// XPENDING and XINFO: reports on a stream and its consumer groups.
#include "server/commands/data/common/help.h"
#include "server/commands/data/streams/idempotency_records.h"
#include "server/commands/data/streams/stream_arguments.h"
#include "server/commands/data/streams/stream_reply.h"

namespace capstan {
namespace {

template <std::integral Integer>
void write_info(resp::Writer& reply, std::string_view name, Integer value) {
  reply.bulk(name);
  reply.integer(static_cast<int64_t>(value));
}

template <std::integral Integer>
void write_info(resp::Writer& reply, std::string_view name, std::optional<Integer> value) {
  reply.bulk(name);
  value ? reply.integer(static_cast<int64_t>(*value)) : reply.null();
}

void write_info(resp::Writer& reply, std::string_view name, std::string_view value) {
  reply.bulk(name);
  reply.bulk(value);
}

void write_info(resp::Writer& reply, std::string_view name, StreamId id) {
  write_info(reply, name, StreamIdText(id).view());
}

int64_t idle_since(Call& call, int64_t time_ms) { return std::max<int64_t>(call.eval().now_ms() - time_ms, 0); }

enum class PendingTime { kIdle, kDelivered };

// Writes each entry's ID, consumer, time and delivery count. Without `names`, the consumer is left out.
void write_pending_items(Call& call, std::span<const PendingEntry> entries, const ConsumerGroup::ConsumerNames& names,
                         PendingTime time) {
  resp::Writer& reply = call.reply();
  for (const PendingEntry& entry : entries) {
    reply.array(names.empty() ? 3 : 4);
    write_stream_id(reply, entry.id);
    if (!names.empty()) reply.bulk(names.at(entry.consumer));
    const int64_t idle_ms = entry.is_released() ? -1 : idle_since(call, entry.delivered_ms);
    reply.integer(time == PendingTime::kIdle ? idle_ms : entry.delivered_ms);
    reply.integer(static_cast<int64_t>(entry.deliveries));
  }
}

void write_pending(Call& call, std::span<const PendingEntry> entries, const ConsumerGroup::ConsumerNames& names,
                   PendingTime time) {
  call.reply().array(entries.size());
  write_pending_items(call, entries, names, time);
}

SlicedInput reading(Stream& stream, uint64_t elements) {
  return {{{stream.elements().key(), stream.elements().size()}}, elements};
}

// --- XPENDING

void write_pending_summary(resp::Writer& reply, ConsumerGroup& group) {
  const uint64_t total = group.pending_count();
  reply.array(4);
  reply.integer(static_cast<int64_t>(total));
  if (total == 0) {
    reply.null();
    reply.null();
    return reply.null_array();
  }
  const StreamInterval bounds = group.pending_bounds();
  write_stream_id(reply, bounds.first);
  write_stream_id(reply, bounds.last);
  const std::map<std::string, uint64_t> owners = group.owners();
  reply.array(owners.size());
  for (const auto& [name, count] : owners) {
    reply.array(2);
    reply.bulk(name);
    reply.bulk_integer(static_cast<int64_t>(count));
  }
}

Outcome list_pending(Call& call, Stream& stream, ConsumerGroup& group, const ConsumerGroup::PendingFilter& filter) {
  const auto names_of = [&](std::span<const PendingEntry> entries) {
    if (filter.consumer == nullptr) return group.owner_names(entries);
    return ConsumerGroup::ConsumerNames{{filter.consumer->number, filter.consumer->name}};
  };
  const uint64_t too_many = SlicedRun::one_step_limit(call, false);
  ConsumerGroup::PendingFilter part = filter;
  part.limit = std::min(filter.limit, too_many);
  std::vector<PendingEntry> entries = group.pending(part);
  if (entries.size() == too_many) {
    struct Listing : SlicedResult {
      std::optional<StreamId> last;
    };
    SlicedRun run(call, reading(stream, std::min(filter.limit, group.pending_count())));
    const auto list_slice = [&](Listing& listing, Slice) {
      if (listing.last) part.interval.first = listing.last->next().value_or(kMaxStreamId);
      part.limit = std::min(filter.limit - listing.items, run.slice_elements());
      entries = group.pending(part);
      listing.append(call, [&] { write_pending_items(call, entries, names_of(entries), PendingTime::kIdle); });
      listing.items += entries.size();
      if (!entries.empty()) listing.last = entries.back().id;
      return entries.size() == run.slice_elements() && listing.last != kMaxStreamId;
    };
    if (run) {
      auto* const listing = run.advance<Listing>(list_slice);
      if (listing == nullptr) return run.pause();
      listing->send_array(call);
      return Outcome::kDone;
    }
    entries = group.pending(filter);
  }
  write_pending(call, entries, names_of(entries), PendingTime::kIdle);
  return Outcome::kDone;
}

bool parse_pending_filter(Call& call, ConsumerGroup::PendingFilter& filter, std::optional<std::string_view>& consumer) {
  if (call.args.size() < 6 || call.args.size() > 9) return reject_arguments(call, "ERR syntax error");
  size_t start = 3;
  if (same_word(call.args[start], "idle")) {
    const std::optional<int64_t> idle_ms = integer_argument(call, start + 1);
    if (!idle_ms) return false;
    if (call.args.size() < 8) return reject_arguments(call, "ERR syntax error");
    if (*idle_ms > 0) filter.delivered_by_ms = call.eval().now_ms() - *idle_ms;
    start += 2;
  }
  const std::optional<uint64_t> limit = stream_count_argument(call, start + 2);
  if (!limit) return false;
  const std::optional<StreamInterval> interval =
      stream_interval_arguments(call, call.args[start], call.args[start + 1]);
  if (!interval) return false;
  filter.limit = *limit;
  filter.interval = *interval;
  if (start + 3 < call.args.size()) consumer = call.args[start + 3];
  return true;
}

Outcome xpending(Call& call) {
  const bool summary = call.args.size() == 3;
  ConsumerGroup::PendingFilter filter;
  std::optional<std::string_view> name;
  if (!summary && !parse_pending_filter(call, filter, name)) return Outcome::kDone;
  Stream stream(call.eval(), call.key(1));
  if (stream.lookup() == Lookup::kWrongType) return reply_wrong_type(call);
  std::optional<ConsumerGroup> group = group_argument(call, stream, call.args[2]);
  if (!group) return Outcome::kDone;
  if (summary) {
    write_pending_summary(call.reply(), *group);
  } else if (!name) {
    return list_pending(call, stream, *group, filter);
  } else if (const std::optional<StreamConsumer> consumer = group->find_consumer(*name)) {
    filter.consumer = &*consumer;
    return list_pending(call, stream, *group, filter);
  } else {
    call.reply().array(0);
  }
  return Outcome::kDone;
}

// --- XINFO

template <Outcome (*subcommand)(Call&, Stream&)>
Outcome xinfo(Call& call) {
  Stream stream(call.eval(), call.key(2));
  if (stream.lookup() == Lookup::kWrongType) return reply_wrong_type(call);
  call.eval().keys().notify_if_missing(stream.elements().key());
  return stream.exists() ? subcommand(call, stream) : reply_error(call, "ERR no such key");
}

Outcome describe_consumers(Call& call, Stream& stream) {
  std::optional<ConsumerGroup> group = subcommand_group_argument(call, stream);
  if (!group) return Outcome::kDone;
  return reply_array_in_slices(call, reading(stream, group->consumer_count()), [&](Slice slice) {
    const std::vector<StreamConsumer> consumers = group->consumers(slice);
    for (const StreamConsumer& consumer : consumers) {
      call.reply().map(4);
      write_info(call.reply(), "name", consumer.name);
      write_info(call.reply(), "pending", group->pending_count(consumer));
      write_info(call.reply(), "idle", idle_since(call, group->last_seen_ms(consumer)));
      write_info(call.reply(), "inactive", consumer.active_ms < 0 ? -1 : idle_since(call, consumer.active_ms));
    }
    return consumers.size();
  });
}

void write_group_position(resp::Writer& reply, ConsumerGroup& group) {
  write_info(reply, "last-delivered-id", group.position().last_delivered);
  write_info(reply, "entries-read", group.position().entries_read);
  write_info(reply, "lag", group.lag());
}

Outcome describe_groups(Call& call, Stream& stream) {
  return reply_array_in_slices(call, reading(stream, ConsumerGroup::count(stream)), [&](Slice slice) {
    std::vector<ConsumerGroup> groups = ConsumerGroup::all(stream, slice);
    for (ConsumerGroup& group : groups) {
      call.reply().map(6);
      write_info(call.reply(), "name", group.name());
      write_info(call.reply(), "consumers", group.consumer_count());
      write_info(call.reply(), "pending", group.pending_count());
      write_group_position(call.reply(), group);
    }
    return groups.size();
  });
}

void write_full_group(Call& call, ConsumerGroup& group, uint64_t limit) {
  resp::Writer& reply = call.reply();
  const std::vector<StreamConsumer> consumers = group.consumers();
  const uint64_t released = group.released_count();
  reply.map(released != 0 ? 8 : 7);
  write_info(reply, "name", group.name());
  write_group_position(reply, group);
  write_info(reply, "pel-count", group.pending_count());
  if (released != 0) write_info(reply, "nacked-count", released);
  reply.bulk("pending");
  const std::vector<PendingEntry> pending = group.pending({{}, limit});
  write_pending(call, pending, group.owner_names(pending), PendingTime::kDelivered);
  reply.bulk("consumers");
  reply.array(consumers.size());
  for (const StreamConsumer& consumer : consumers) {
    reply.map(5);
    write_info(reply, "name", consumer.name);
    write_info(reply, "seen-time", group.last_seen_ms(consumer));
    write_info(reply, "pel-count", group.pending_count(consumer));
    reply.bulk("pending");
    write_pending(call, group.pending({{}, limit, &consumer}), {}, PendingTime::kDelivered);
    write_info(reply, "active-time", consumer.active_ms);  // last, so that the released fields keep their positions
  }
}

// Begins the map of XINFO STREAM. There is no radix tree; its fields report the blocks of approximate trimming.
// Redis 8's fields appear only once their feature is used, because older programs may read the reply by position.
void write_stream_counters(resp::Writer& reply, Stream& stream, size_t further_fields) {
  const uint64_t blocks = (stream.length() + stream.block_size() - 1) / stream.block_size();
  IdempotencyRecords records(stream);
  reply.map((records.is_stored() ? 13 : 7) + further_fields);
  write_info(reply, "length", stream.length());
  write_info(reply, "radix-tree-keys", blocks);
  write_info(reply, "radix-tree-nodes", blocks + 1);
  write_info(reply, "last-generated-id", stream.last_id());
  write_info(reply, "max-deleted-entry-id", stream.max_deleted_id());
  write_info(reply, "entries-added", stream.entries_added());
  write_info(reply, "recorded-first-entry-id", stream.first_entry_id());
  if (!records.is_stored()) return;
  write_info(reply, "idmp-duration", records.state().duration_s);
  write_info(reply, "idmp-maxsize", records.state().max_size);
  write_info(reply, "pids-tracked", records.producer_count());
  write_info(reply, "iids-tracked", records.count());
  write_info(reply, "iids-added", records.state().added);
  write_info(reply, "iids-duplicates", records.state().duplicates);
}

Outcome describe_full_stream(Call& call, Stream& stream) {
  const bool has_count = call.args.size() == 6 && same_word(call.args[4], "count");
  if (!same_word(call.args[3], "full") || (call.args.size() != 4 && !has_count))
    return reply_wrong_subcommand(call, "XINFO");
  uint64_t limit = 10;
  if (has_count) {
    const std::optional<int64_t> count = integer_argument(call, 5);
    if (!count) return Outcome::kDone;
    if (*count >= 0) limit = *count == 0 ? UINT64_MAX : static_cast<uint64_t>(*count);
  }
  write_stream_counters(call.reply(), stream, 2);
  call.reply().bulk("entries");
  write_stream_entries(call.reply(), stream, {}, limit);
  std::vector<ConsumerGroup> groups = ConsumerGroup::all(stream);
  call.reply().bulk("groups");
  call.reply().array(groups.size());
  for (ConsumerGroup& group : groups) write_full_group(call, group, limit);
  return Outcome::kDone;
}

Outcome describe_stream(Call& call, Stream& stream) {
  if (call.args.size() > 3) return describe_full_stream(call, stream);
  resp::Writer& reply = call.reply();
  const auto write_entry = [&](std::string_view name, StreamId id) {
    reply.bulk(name);
    const std::optional<StreamEntry> entry = stream.find(id);
    entry ? write_stream_entry(reply, *entry) : reply.null();
  };
  write_stream_counters(reply, stream, 3);
  write_info(reply, "groups", ConsumerGroup::count(stream));
  write_entry("first-entry", stream.first_entry_id());
  write_entry("last-entry", stream.last_entry_id());
  return Outcome::kDone;
}

Outcome help(Call& call) {
  return reply_help(call, "XINFO",
                    {
                        "CONSUMERS <key> <group>",
                        "    Lists the consumers of a group.",
                        "GROUPS <key>",
                        "    Lists the consumer groups of a stream.",
                        "STREAM <key> [FULL [COUNT <count>]]",
                        "    Describes a stream. FULL adds entries, groups and pending entries.",
                    });
}

constexpr CommandDefaults kDefaults = {.keys = {2, 2, 1},
                                       .scope = Scope::kShard,
                                       .categories = "stream",
                                       .group = "stream",
                                       .elements = ElementKind::kEntry};

constexpr CommandSpec kSubcommands[] = {
    {.name = "consumers",
     .arity = 4,
     .flags = kReadonly,
     .run = xinfo<describe_consumers>,
     .key_use = "RO ACCESS",
     .since = "5.0.0",
     .complexity = "O(log N) per consumer",
     .summary = "Lists the consumers of a group",
     .syntax = "<key:key> <group:string>",
     .tips = "nondeterministic_output"},
    {.name = "groups",
     .arity = 3,
     .flags = kReadonly,
     .run = xinfo<describe_groups>,
     .key_use = "RO ACCESS",
     .since = "5.0.0",
     .complexity = "O(log N) per group",
     .summary = "Lists the consumer groups of a stream",
     .syntax = "<key:key>"},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = help,
     .since = "5.0.0",
     .complexity = "O(1)",
     .summary = "Lists the subcommands"},
    {.name = "stream",
     .arity = -3,
     .flags = kReadonly,
     .run = xinfo<describe_stream>,
     .key_use = "RO ACCESS",
     .since = "5.0.0",
     .complexity = "O(log N) without FULL",
     .summary = "Describes a stream",
     .syntax = "<key:key> [FULL [COUNT <count:integer>]]"},
};

constexpr CommandSpec kCommands[] = {
    {.name = "xinfo",
     .arity = -2,
     .since = "5.0.0",
     .complexity = "Depends on the subcommand",
     .summary = "Describes streams, consumer groups and consumers",
     .subcommands = kSubcommands},
    {.name = "xpending",
     .arity = -3,
     .flags = kReadonly,
     .keys = {1, 1, 1},
     .run = xpending,
     .key_use = "RO ACCESS",
     .since = "5.0.0",
     .complexity = "O(M log N) for M examined entries, or listed consumers",
     .summary = "Summarises or lists a group's pending entries",
     .syntax = "<key:key> <group:string> [[IDLE <min-idle-time:integer>] <start:string> <end:string> "
               "<count:integer> [<consumer:string>]]",
     .tips = "nondeterministic_output"},
};

}  // namespace

CommandFamily stream_info_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
