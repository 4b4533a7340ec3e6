// XGROUP: creates and removes consumer groups and consumers.
#include "server/commands/data/common/help.h"
#include "server/commands/data/streams/stream_arguments.h"

namespace capstan {
namespace {

struct GroupOptions {
  bool creates_stream = false;
  std::optional<uint64_t> entries_read;
};

bool parse_group_options(Call& call, GroupOptions& options) {
  for (size_t i = 5; i < call.args.size(); ++i) {
    if (call.spec->name == "create" && same_word(call.args[i], "mkstream")) {
      options.creates_stream = true;
    } else if (i + 1 < call.args.size() && same_word(call.args[i], "entriesread")) {
      const std::optional<int64_t> read =
          integer_at_least(call, ++i, -1, "ERR value for ENTRIESREAD must be positive or -1");
      if (!read) return false;
      options.entries_read = *read < 0 ? std::nullopt : std::optional(static_cast<uint64_t>(*read));
    } else {
      reply_wrong_subcommand(call, "XGROUP");
      return false;
    }
  }
  return true;
}

// A group cannot have read more entries than were added.
GroupPosition position_of(Stream& stream, StreamId id, const GroupOptions& options) {
  return {id, options.entries_read ? std::min(*options.entries_read, stream.entries_added()) : options.entries_read};
}

template <Outcome (*subcommand)(Call&, Stream&, const GroupOptions&)>
Outcome xgroup(Call& call) {
  GroupOptions options;
  if (!parse_group_options(call, options) || !require_strong(call)) return Outcome::kDone;
  Stream stream(call.eval(), call.key(2));
  if (stream.lookup() == Lookup::kWrongType) return reply_wrong_type(call);
  if (stream.exists() || options.creates_stream) return subcommand(call, stream, options);
  return reply_error(call,
                     "ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use "
                     "the MKSTREAM option to create an empty stream automatically.");
}

Outcome create_group(Call& call, Stream& stream, const GroupOptions& options) {
  if (call.args.size() > 8) return reply_wrong_subcommand(call, "XGROUP");
  const std::optional<StreamId> id = call.args[4] == "$" ? stream.last_id() : stream_id_argument(call, call.args[4]);
  if (!id) return Outcome::kDone;
  if (ConsumerGroup::find(stream, call.args[3]))
    return reply_error(call, "BUSYGROUP Consumer Group name already exists");
  ConsumerGroup::create(stream, call.args[3], position_of(stream, *id, options));
  commit_and_notify(stream, "xgroup-create");
  call.reply().ok();
  return Outcome::kDone;
}

Outcome set_group_id(Call& call, Stream& stream, const GroupOptions& options) {
  std::optional<ConsumerGroup> group = subcommand_group_argument(call, stream);
  if (!group) return Outcome::kDone;
  if (call.args.size() > 7) return reply_wrong_subcommand(call, "XGROUP");
  const std::optional<StreamId> id = call.args[4] == "$" ? stream.last_id() : stream_bound_argument(call, call.args[4]);
  if (!id) return Outcome::kDone;
  group->set_position(position_of(stream, *id, options));
  const Outcome outcome = commit_in_slices_and_notify(call, stream, "xgroup-setid");
  if (outcome == Outcome::kDone) call.reply().ok();
  return outcome;
}

Outcome destroy_group(Call& call, Stream& stream, const GroupOptions&) {
  std::optional<ConsumerGroup> group = ConsumerGroup::find(stream, call.args[3]);
  if (group) {
    group->destroy();
    const Outcome outcome = commit_in_slices_and_notify(call, stream, "xgroup-destroy");
    if (outcome != Outcome::kDone) return outcome;
  }
  call.reply().integer(group.has_value());
  return Outcome::kDone;
}

Outcome create_consumer(Call& call, Stream& stream, const GroupOptions&) {
  std::optional<ConsumerGroup> group = subcommand_group_argument(call, stream);
  if (!group) return Outcome::kDone;
  const bool creates = !group->find_consumer(call.args[4]);
  if (creates) group->save(active_consumer(stream, *group, call.args[4]));
  stream.commit();
  call.reply().integer(creates);
  return Outcome::kDone;
}

Outcome delete_consumer(Call& call, Stream& stream, const GroupOptions&) {
  std::optional<ConsumerGroup> group = subcommand_group_argument(call, stream);
  if (!group) return Outcome::kDone;
  uint64_t pending = 0;
  if (const std::optional<StreamConsumer> consumer = group->find_consumer(call.args[4])) {
    pending = group->remove_consumer(*consumer);
    const Outcome outcome = commit_in_slices_and_notify(call, stream, "xgroup-delconsumer");
    if (outcome != Outcome::kDone) return outcome;
  }
  call.reply().integer(static_cast<int64_t>(pending));
  return Outcome::kDone;
}

Outcome help(Call& call) {
  return reply_help(
      call, "XGROUP",
      {
          "CREATE <key> <group> <id|$> [MKSTREAM] [ENTRIESREAD <count>]",
          "    Creates a group that delivers the entries after the ID. MKSTREAM creates a missing stream.",
          "CREATECONSUMER <key> <group> <consumer>",
          "    Adds a consumer to the group.",
          "DELCONSUMER <key> <group> <consumer>",
          "    Removes a consumer and its pending entries.",
          "DESTROY <key> <group>",
          "    Removes the group.",
          "SETID <key> <group> <id|$> [ENTRIESREAD <count>]",
          "    Makes the group continue after the ID.",
      });
}

constexpr CommandDefaults kDefaults = {.keys = {2, 2, 1},
                                       .scope = Scope::kShard,
                                       .categories = "stream",
                                       .group = "stream",
                                       .complexity = "O(log N)",
                                       .elements = ElementKind::kEntry};

constexpr CommandSpec kSubcommands[] = {
    {.name = "create",
     .arity = -5,
     .flags = kWrite | kDenyOom,
     .run = xgroup<create_group>,
     .key_use = "RW INSERT",
     .since = "5.0.0",
     .summary = "Creates a consumer group",
     .syntax = "<key:key> <group:string> <id:string> [MKSTREAM] [ENTRIESREAD <count:integer>]"},
    {.name = "createconsumer",
     .arity = 5,
     .flags = kWrite | kDenyOom,
     .run = xgroup<create_consumer>,
     .key_use = "RW INSERT",
     .since = "6.2.0",
     .summary = "Adds a consumer to a group",
     .syntax = "<key:key> <group:string> <consumer:string>"},
    {.name = "delconsumer",
     .arity = 5,
     .flags = kWrite,
     .run = xgroup<delete_consumer>,
     .key_use = "RW DELETE",
     .since = "5.0.0",
     .complexity = "O(M log N) for M pending entries",
     .summary = "Removes a consumer and its pending entries",
     .syntax = "<key:key> <group:string> <consumer:string>"},
    {.name = "destroy",
     .arity = 4,
     .flags = kWrite,
     .run = xgroup<destroy_group>,
     .key_use = "RW DELETE",
     .since = "5.0.0",
     .complexity = "O(M log N) for M pending entries",
     .summary = "Removes a consumer group",
     .syntax = "<key:key> <group:string>"},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = help,
     .since = "5.0.0",
     .complexity = "O(1)",
     .summary = "Lists the subcommands"},
    {.name = "setid",
     .arity = -5,
     .flags = kWrite,
     .run = xgroup<set_group_id>,
     .key_use = "RW UPDATE",
     .since = "5.0.0",
     .summary = "Sets the last delivered ID of a group",
     .syntax = "<key:key> <group:string> <id:string> [ENTRIESREAD <count:integer>]"},
};

constexpr CommandSpec kCommands[] = {
    {.name = "xgroup",
     .arity = -2,
     .since = "5.0.0",
     .complexity = "Depends on the subcommand",
     .summary = "Manages consumer groups",
     .subcommands = kSubcommands},
};

}  // namespace

CommandFamily stream_group_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
