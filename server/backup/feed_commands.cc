// CHANGEFEED, through which capstan-admin reads and loads a shard, and CAPSTAN PROMOTE. The key argument only selects
// the shard. Every subcommand may be repeated after an uncertain outcome.
#include "server/backup/feed_commands.h"

#include <algorithm>
#include <array>

#include "server/backup/change_feed.h"
#include "server/backup/change_import.h"
#include "server/commands/data/arguments.h"
#include "server/commands/data/help.h"

namespace capstan::backup {
namespace {

constexpr std::string_view kMalformedArgument = "ERR malformed change feed argument";
constexpr size_t kMaxSubscribers = 32;
constexpr size_t kMaxSubscriberName = 300;

// Runs `Handler` with the shard's control state, which includes pending changes.
template <Outcome (*Handler)(Call&, FeedControl&)>
Outcome with_control(Call& call) {
  Evaluation& eval = call.eval();
  if (call.feed == nullptr || !eval.log().agreed()) return reply_error(call, "ERR this command needs the level STRONG");
  if (eval.protocol_version() < kQuorumProtocol)
    return reply_error(call, "TRYAGAIN backups are unavailable until all nodes are upgraded to protocol version 2");
  // The reply waits until the applied weak writes have settled, so no reader has a write that a failover can lose.
  eval.see_unsettled();
  const StringRead stored = eval.string(KeyRef(kFeedDatabase, kControlKey));
  if (stored.lookup == Lookup::kNotResident) return Outcome::kFetch;
  FeedControl control = from_bytes<FeedControl>(stored.value).value_or(FeedControl());
  return Handler(call, control);
}

void write_control(Call& call, const FeedControl& control) {
  const KeyRef key(kFeedDatabase, kControlKey);
  if (control.read_only() || !control.subscribers.empty()) {
    call.eval().set_string(key, call.eval().keep(to_bytes(control)));
  } else {
    call.eval().remove(key);
  }
}

Outcome store_control(Call& call, const FeedControl& control) {
  write_control(call, control);
  call.reply().ok();
  return Outcome::kDone;
}

// Parses the last N arguments as non-negative integers.
template <size_t N>
std::optional<std::array<int64_t, N>> trailing_numbers(const Call& call) {
  std::array<int64_t, N> numbers{};
  for (size_t i = 0; i < N; ++i) {
    numbers[i] = resp::parse_integer(call.args[call.args.size() - N + i]).value_or(-1);
    if (numbers[i] < 0) return std::nullopt;
  }
  return numbers;
}

std::optional<SlotRange> trailing_slots(const Call& call) {
  const auto numbers = trailing_numbers<2>(call);
  if (!numbers || (*numbers)[0] >= (*numbers)[1] || (*numbers)[1] > kSlots) return std::nullopt;
  return SlotRange{static_cast<Slot>((*numbers)[0]), static_cast<Slot>((*numbers)[1])};
}

ShardId addressed_shard(const Call& call) { return ShardMap(call.shards).shard_of(call.args[2]); }

FeedStatus status_of(Call& call, const FeedControl& control) {
  FeedStatus status{.shards = call.shards, .log = call.eval().log(), .target = control.target};
  for (Database database = 0; database < kUserDatabases; ++database) status.keys += call.eval().count(database);
  status.has_functions = call.eval().count(kFunctionDatabase) > 0;
  return status;
}

Outcome feed_status(Call& call, FeedControl& control) {
  call.reply().bulk(to_bytes(status_of(call, control)));
  return Outcome::kDone;
}

// --- on a source

Outcome feed_subscribe(Call& call, FeedControl& control) {
  const std::string_view name = call.args[3];
  const auto numbers = trailing_numbers<3>(call);
  if (!numbers || name.size() > kMaxSubscriberName) return reply_error(call, kMalformedArgument);
  const auto [lease_ms, buffer_bytes, acknowledged_ms] = *numbers;
  std::erase_if(control.subscribers,
                [&](const Subscriber& other) { return other.name == name || other.expires_ms <= call.now_ms; });
  if (lease_ms == 0) return store_control(call, control);
  if (control.subscribers.size() >= kMaxSubscribers) return reply_error(call, "ERR too many change feed subscribers");
  control.subscribers.push_back({std::string(name), call.now_ms + std::min(lease_ms, INT64_MAX - call.now_ms),
                                 static_cast<uint64_t>(buffer_bytes), acknowledged_ms});
  return store_control(call, control);
}

Outcome feed_read(Call& call, FeedControl&) {
  const auto cursor = from_bytes<FeedCursor>(call.args[3]);
  const auto slots = trailing_slots(call);
  if (!cursor || !slots) return reply_error(call, kMalformedArgument);
  Result<Frame> frame = call.feed->read(*cursor, *slots, call.now_ms);
  if (!frame) return reply_error(call, frame.error().message);
  frame->shard = addressed_shard(call);
  call.reply().bulk(to_bytes(*frame));
  return Outcome::kDone;
}

// --- on a target

// Compare-and-set on the loader and its serial number, which fences off the previous loader.
Outcome feed_attach(Call& call, FeedControl& control) {
  const auto expected = from_bytes<TargetState>(call.args[3]);
  const auto next = from_bytes<TargetState>(call.args[4]);
  const auto replace = trailing_numbers<1>(call);
  if (!expected || !next || !replace || next->role == TargetState::Role::kPrimary)
    return reply_error(call, kMalformedArgument);
  if (control.target.loader == next->loader) return store_control(call, control);
  if (control.target.loader != expected->loader || control.target.serial != expected->serial)
    return reply_error(call, "ERR another process has just changed the target");
  if (!control.read_only() && (*replace)[0] == 0 && status_of(call, control).keys > 0)
    return reply_error(call, "ERR the target holds data");
  control.target = *next;
  return store_control(call, control);
}

// Returns an outcome if the request of this loader must not run, or not now.
std::optional<Outcome> refuse_loader(Call& call, const FeedControl& control, const TargetState& sender) {
  if (!control.read_only()) return reply_error(call, "PROMOTED the target has been promoted");
  if (sender.loader != control.target.loader || sender.serial < control.target.serial)
    return reply_error(call, "ERR another process has taken over the target");
  // A single node can lose its last writes in a power failure, while the loader waits and then goes on.
  if (sender.serial - control.target.serial > 1)
    return reply_error(call, "ERR the target has lost writes that it had acknowledged; run the command again");
  if (call.eval().has_locks() && call.eval().waits_for_reader(nullptr)) return Outcome::kAgain;
  return std::nullopt;
}

bool all_in_slots(std::string_view changes, SlotRange slots) {
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    if (!change.affects(slots)) return false;
  }
  return true;
}

// The changes come in pieces, so that proto-max-bulk-len does not limit them.
Outcome feed_apply(Call& call, FeedControl& control) {
  const auto next = from_bytes<TargetState>(call.args[3]);
  if (!next) return reply_error(call, kMalformedArgument);
  if (const auto refused = refuse_loader(call, control, *next)) return *refused;
  if (next->serial == control.target.serial) return store_control(call, control);
  std::string changes;
  for (const std::string_view piece : call.args.subspan(4)) changes += piece;
  const SlotRange slots = SlotRange::of(ShardMap(call.shards), addressed_shard(call));
  if (next->role != control.target.role || !are_valid_changes(changes) || !all_in_slots(changes, slots))
    return reply_error(call, kMalformedArgument);
  import_changes(call.eval().keep(changes), call.eval().keyspace(), call.eval().effects());
  control.target = *next;
  return store_control(call, control);
}

Outcome feed_erase(Call& call, FeedControl& control) {
  const auto sender = from_bytes<TargetState>(call.args[3]);
  const auto numbers = trailing_numbers<4>(call);
  const auto slots = trailing_slots(call);
  if (!sender || !numbers || !slots || ((*numbers)[0] >= kUserDatabases && (*numbers)[0] != kBulkDatabase))
    return reply_error(call, kMalformedArgument);
  if (const auto refused = refuse_loader(call, control, *sender)) return *refused;
  const uint64_t next =
      erase_some_keys(static_cast<Database>((*numbers)[0]), *slots, static_cast<uint64_t>((*numbers)[1]),
                      call.eval().keyspace(), call.eval().effects());
  control.target.serial = sender->serial;
  write_control(call, control);
  call.reply().bulk(std::to_string(next));
  return Outcome::kDone;
}

Outcome promote_shard(Call& call, FeedControl& control) {
  const bool force = call.args.size() == 3 && lower(call.args[2]) == "force";
  if (call.args.size() > 2 && !force) return reply_syntax_error(call);
  if (control.target.loading && !force)
    return reply_error(call, "ERR a shard's data is incomplete; CAPSTAN PROMOTE FORCE accepts that");
  control.target = {};
  return store_control(call, control);
}

Outcome feed_help(Call& call) {
  return reply_help(
      call, "CHANGEFEED",
      {"APPLY, ATTACH, ERASE, READ, STATUS, SUBSCRIBE", "    Internal to capstan-admin; see docs/backup.md."});
}

constexpr CommandSpec feed_row(std::string_view name, int arity, uint32_t flags, AllKeys all_keys, CommandFunction run,
                               std::string_view summary, std::string_view syntax) {
  return {.name = name,
          .arity = arity,
          .flags = kFeedCommandFlags | flags,
          .keys = {2, 2, 1},
          .scope = Scope::kShard,
          .run = run,
          .key_use = (flags & kWrite) != 0 ? "RW UPDATE" : "RO ACCESS",
          .group = "server",
          .since = "capstan",
          .complexity = "O(N) for N bytes of changes",
          .summary = summary,
          .syntax = syntax,
          .all_keys = all_keys};
}

constexpr CommandSpec kSubcommands[] = {
    feed_row("apply", -4, kWrite, AllKeys::kWrites, with_control<feed_apply>,
             "Applies a batch of changes to a read-only shard", "<shard:key> <state:string> [<changes:string>…]"),
    feed_row("attach", 6, kWrite, AllKeys::kWrites, with_control<feed_attach>,
             "Makes a shard read-only, and the caller its loader",
             "<shard:key> <expected:string> <state:string> <replace:integer>"),
    feed_row("erase", 8, kWrite, AllKeys::kWrites, with_control<feed_erase>,
             "Removes keys of some slots from a read-only shard",
             "<shard:key> <state:string> <db:integer> <cursor:integer> <first:integer> <end:integer>"),
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = feed_help,
     .group = "server",
     .since = "capstan",
     .complexity = "O(1)",
     .summary = "Lists the subcommands"},
    feed_row("read", 6, 0, AllKeys::kReads, with_control<feed_read>, "Returns the next frame of a shard's change feed",
             "<shard:key> <cursor:string> <first:integer> <end:integer>"),
    feed_row("status", 3, 0, AllKeys::kReads, with_control<feed_status>, "Returns a shard's size and role",
             "<shard:key>"),
    feed_row("subscribe", 7, kWrite, AllKeys::kReads, with_control<feed_subscribe>,
             "Starts, renews or ends the buffering of changes",
             "<shard:key> <name:string> <lease:integer> <bytes:integer> <acknowledged:integer>"),
};

constexpr CommandSpec kCommands[] = {
    {.name = "changefeed",
     .arity = -2,
     .group = "server",
     .since = "capstan",
     .complexity = "that of the subcommand",
     .summary = "Internal commands of backups, restores and standby clusters",
     .subcommands = kSubcommands},
};

}  // namespace

Outcome promote(Call& call) { return with_control<promote_shard>(call); }

}  // namespace capstan::backup

std::span<const capstan::CommandSpec> capstan::change_feed_commands() { return backup::kCommands; }
