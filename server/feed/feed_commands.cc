// CHANGEFEED, through which capstan-admin reads and loads a shard. The key argument only selects
// the shard: "#3" by its id, and any other by its slot. Every subcommand may be repeated after an uncertain outcome.
#include "server/feed/feed_commands.h"

#include <algorithm>

#include "formats/feed/standby_messages.h"
#include "formats/feed/status_reply.h"
#include "server/commands/data/common/help.h"
#include "server/commands/data/common/slicing.h"
#include "server/commands/data/dump/cut_over_notes.h"
#include "server/eval/transaction_rows.h"
#include "server/feed/change_feed.h"
#include "server/feed/feed_call.h"
#include "server/feed/standby_steps.h"
#include "server/feed/standby_store.h"
#include "server/feed/target_commands.h"
#include "server/feed/transfer_state.h"

namespace capstan::backup {
namespace {

constexpr size_t kMaxSubscribers = 32;
constexpr size_t kMaxSubscriberName = 300;

// DETAILS and NOTE are options of STATUS and SUBSCRIBE, because an export's user may run only these subcommands.
Outcome feed_details(Call& call, const FeedControl& control) {
  if (call.args.size() != 4 || !same_word(call.args[3], "details")) return reply_syntax_error(call);
  const std::optional<CutOverNotes> notes = CutOverNotes::load(call.eval());
  if (!notes) return Outcome::kFetch;
  FeedDetails details{.cut_over_notes = notes->all()};
  for (const Subscriber& subscriber : control.subscribers) {
    if (subscriber.expires_ms > call.now_ms || subscriber.name == kArchiveSubscriber)
      details.subscribers.push_back(subscriber.name);
  }
  for (const rdb::UnfinishedImport& each : applied_imports(call.eval().keyspace(), call.now_ms))
    details.imports.push_back(each.describe());
  call.reply().bulk(to_bytes(details));
  return Outcome::kDone;
}

Outcome feed_note(Call& call) {
  const std::string_view name = call.args[3];
  const std::string_view text = call.args[5];
  const bool is_valid =
      name == kLastBackupNote ? resp::parse_integer(text).value_or(0) > 0 : name.starts_with(kExportSubscriberPrefix);
  if (!is_valid || std::max(name.size(), text.size()) > kMaxSubscriberName)
    return reply_error(call, kMalformedArgument);
  std::optional<CutOverNotes> notes = CutOverNotes::load(call.eval());
  if (!notes) return Outcome::kFetch;
  notes->set(name, text);
  notes->save(call.eval());
  call.reply().ok();
  return Outcome::kDone;
}

// A prepared transaction counts as a change, because other shards may have applied their parts.
Outcome feed_version(Call& call) {
  const auto is_prepared = [](const TransactionRowName& row) {
    return row.kind == TransactionRowName::Kind::kPrepared;
  };
  if (std::ranges::any_of(transaction_rows(call.eval().keyspace()), is_prepared)) call.feed->watch().note_change();
  call.reply().bulk(std::to_string(call.feed->watch().version()));
  return Outcome::kDone;
}

Outcome feed_status(Call& call, FeedControl& control) {
  if (call.args.size() == 4 && same_word(call.args[3], "version")) return feed_version(call);
  if (call.args.size() > 3) return feed_details(call, control);
  StatusReply reply{status_of(call, control)};
  const SlotTable& table = call.router->table();
  if (is_resharded(table)) reply.changed_table = table;
  if (const ShardId shard = addressed_shard(call); !table.contains(shard)) {
    const TransferState state = applied_transfer_state(call.eval().keyspace());
    reply.is_retired = state.source == shard && state.owned.size() == 0;
  }
  call.reply().bulk(to_bytes(reply));
  return Outcome::kDone;
}

// Releases up to 0.8 stored this key beside a subscriber with kReleasedLinkPrefix. Any key in kFeedDatabase makes every
// command look for import marks.
void remove_released_link_marker(Evaluation& evaluation) {
  const KeyRef marker(kFeedDatabase, "released-link");
  evaluation.keyspace().rows().find(marker.database, marker.name, marker.hash, true);  // makes the row resident
  evaluation.keys().remove(marker);
}

Outcome feed_subscribe(Call& call, FeedControl& control) {
  if (call.args.size() == 6 && same_word(call.args[4], "note")) return feed_note(call);
  const std::string_view name = call.args[3];
  const auto numbers = trailing_numbers<3>(call);
  if (call.args.size() != 7 || !numbers || name.size() > kMaxSubscriberName)
    return reply_error(call, kMalformedArgument);
  const auto [lease_ms, buffer_bytes, acknowledged_ms] = *numbers;
  std::erase_if(control.subscribers, [&](const Subscriber& other) {
    // INFO reports the archive's lag until it is stopped.
    return other.name == name || (other.expires_ms <= call.now_ms && other.name != kArchiveSubscriber);
  });
  if (lease_ms != 0) {
    // The standby of such a link would silently miss SWAPDB and large writes to streams.
    if (name.starts_with(kReleasedLinkPrefix))
      return reply_error(call, "ERR this standby link is too old: use the capstan-admin of this release");
    if (control.subscribers.size() >= kMaxSubscribers) return reply_error(call, "ERR too many change feed subscribers");
    control.subscribers.push_back({std::string(name), call.now_ms + std::min(lease_ms, INT64_MAX - call.now_ms),
                                   static_cast<uint64_t>(buffer_bytes), acknowledged_ms});
  }
  remove_released_link_marker(call.eval());
  return store_control(call, control);
}

Outcome reply_frame(Call& call, Result<Frame> frame) {
  if (!frame) return reply_error(call, frame.error().message);
  frame->shard = addressed_shard(call);
  call.reply().bulk(to_bytes(*frame));
  return Outcome::kDone;
}

Outcome feed_read(Call& call, FeedControl&) {
  const auto cursor = from_bytes<FeedCursor>(call.args[3]);
  const auto slots = trailing_slots(call);
  if (!cursor || !slots) return reply_error(call, kMalformedArgument);
  if (must_fetch_first(call, [&] { return call.feed->plan_read(*cursor, *slots); })) return Outcome::kFetch;
  return reply_frame(call, call.feed->read(*cursor, *slots, call.now_ms));
}

// At the level LOCAL it reads the contacted replica's log, which may reach further back than the leader's.
Outcome feed_history(Call& call) {
  const auto cursor = from_bytes<FeedCursor>(call.args[3]);
  if (!cursor || call.feed == nullptr) return reply_error(call, kMalformedArgument);
  if (const std::string_view error = address_error(call); !error.empty()) return reply_error(call, error);
  return reply_frame(call, call.feed->read_history(*cursor, call.now_ms));
}

Outcome feed_help(Call& call) {
  return reply_help(call, "CHANGEFEED",
                    {"APPLY, ATTACH, ERASE, HISTORY, READ, STAGE, STANDBY, STATUS, SUBSCRIBE",
                     "    Internal to capstan-admin; see docs/reference/backup.md."});
}

constexpr CommandDefaults kDefaults = {
    .keys = {2, 2, 1}, .scope = Scope::kShard, .group = "server", .complexity = "O(N) for N bytes of changes"};

constexpr CommandSpec kSubcommands[] = {
    {.name = "apply",
     .arity = -4,
     .flags = kFeedCommandFlags | kWrite,
     .run = with_control<feed_apply>,
     .key_use = "RW UPDATE",
     .since = "capstan",
     .summary = "Applies a batch of changes to a read-only shard",
     .syntax = "<shard:key> <state:string> [<changes:string>…]",
     .all_keys = AllKeys::kWrites},
    {.name = "attach",
     .arity = 6,
     .flags = kFeedCommandFlags | kWrite,
     .run = with_control<feed_attach>,
     .key_use = "RW UPDATE",
     .since = "capstan",
     .summary = "Makes a shard read-only, and the caller its loader",
     .syntax = "<shard:key> <expected:string> <state:string> <replace:integer>",
     .all_keys = AllKeys::kWrites},
    {.name = "erase",
     .arity = 8,
     .flags = kFeedCommandFlags | kWrite,
     .run = with_control<feed_erase>,
     .key_use = "RW UPDATE",
     .since = "capstan",
     .summary = "Removes keys of some slots from a read-only shard",
     .syntax = "<shard:key> <state:string> <db:integer> <cursor:integer> <first:integer> <end:integer>",
     .all_keys = AllKeys::kWrites},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = feed_help,
     .since = "capstan",
     .complexity = "O(1)",
     .summary = "Lists the subcommands"},
    {.name = "history",
     .arity = 4,
     .flags = kFeedCommandFlags,
     .run = feed_history,
     .key_use = "RO ACCESS",
     .since = "capstan",
     .summary = "Returns the next changes that a replica has logged",
     .syntax = "<shard:key> <cursor:string>",
     .all_keys = AllKeys::kReads},
    {.name = "read",
     .arity = 6,
     .flags = kFeedCommandFlags,
     .run = with_control<feed_read>,
     .key_use = "RO ACCESS",
     .since = "capstan",
     .summary = "Returns the next frame of a shard's change feed",
     .syntax = "<shard:key> <cursor:string> <first:integer> <end:integer>",
     .all_keys = AllKeys::kReads},
    {.name = "stage",
     .arity = -5,
     .flags = kFeedCommandFlags | kWrite,
     .run = with_control<feed_stage>,
     .key_use = "RW UPDATE",
     .since = "capstan",
     .summary = "Adds a batch of changes to a standby's hidden copy",
     .syntax = "<shard:key> <state:string> <batch:string> [<changes:string>…]",
     .all_keys = AllKeys::kWrites},
    {.name = "standby",
     .arity = -5,
     .flags = kFeedCommandFlags | kWrite,
     .run = with_control<feed_standby>,
     .key_use = "RW UPDATE",
     .since = "capstan",
     .summary = "Runs one step of an installation, a promotion or a demotion",
     .syntax = "<shard:key> <step:string> <copy:integer> [<flag:string>…]",
     .all_keys = AllKeys::kWrites},
    {.name = "status",
     .arity = -3,
     .flags = kFeedCommandFlags,
     .traits = kRunsDuringImport,
     .run = with_control<feed_status>,
     .key_use = "RO ACCESS",
     .since = "capstan",
     .summary = "Returns a shard's size and role",
     .syntax = "<shard:key> [DETAILS|VERSION]",
     .all_keys = AllKeys::kReads},
    {.name = "subscribe",
     .arity = -6,
     .flags = kFeedCommandFlags | kWrite,
     .run = with_control<feed_subscribe>,
     .key_use = "RW UPDATE",
     .since = "capstan",
     .summary = "Starts, renews or ends the logging of changes",
     .syntax = "<shard:key> <name:string> (<lease:integer> <bytes:integer> <acknowledged:integer>|NOTE <text:string>)",
     .all_keys = AllKeys::kReads},
};

constexpr CommandSpec kCommands[] = {
    {.name = "changefeed",
     .arity = -2,
     .since = "capstan",
     .complexity = "that of the subcommand",
     .summary = "Internal commands of backups, restores and standby clusters",
     .subcommands = kSubcommands},
};

}  // namespace

}  // namespace capstan::backup

namespace capstan {

CommandFamily change_feed_commands() { return {backup::kCommands, backup::kDefaults}; }

}  // namespace capstan
