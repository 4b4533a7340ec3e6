// CHANGEFEED, through which capstan-admin reads and loads a shard. The key argument only selects
// the shard: "#3" by its id, and any other by its slot. Every subcommand may be repeated after an uncertain outcome.
#include "server/backup/feed_commands.h"

#include <algorithm>

#include "server/backup/change_feed.h"
#include "server/backup/feed_call.h"
#include "server/backup/format/standby_messages.h"
#include "server/backup/format/status_reply.h"
#include "server/backup/released_link.h"
#include "server/backup/standby_steps.h"
#include "server/backup/standby_store.h"
#include "server/backup/target_commands.h"
#include "server/backup/transfer_state.h"
#include "server/commands/data/common/help.h"
#include "server/commands/data/common/slicing.h"
#include "server/commands/data/dump/cut_over_notes.h"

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

Outcome feed_status(Call& call, FeedControl& control) {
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
  if (lease_ms == 0) {
    admit_subscriber(call.eval(), control, name);
    return store_control(call, control);
  }
  if (name.starts_with(kReleasedLinkPrefix) && !call.eval().numbers().current().is_identity())
    return reply_error(call, "ERR databases have been swapped: use the capstan-admin of this release");
  if (control.subscribers.size() >= kMaxSubscribers) return reply_error(call, "ERR too many change feed subscribers");
  control.subscribers.push_back({std::string(name), call.now_ms + std::min(lease_ms, INT64_MAX - call.now_ms),
                                 static_cast<uint64_t>(buffer_bytes), acknowledged_ms});
  if (!admit_subscriber(call.eval(), control, name))
    return reply_error(call, "TRYAGAIN a large write to a stream is still being applied");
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
                     "    Internal to capstan-admin; see docs/backup.md."});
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
    help_row(feed_help, "server", "capstan"),
    feed_row("history", 4, 0, AllKeys::kReads, feed_history, "Returns the next changes that a replica has logged",
             "<shard:key> <cursor:string>"),
    feed_row("read", 6, 0, AllKeys::kReads, with_control<feed_read>, "Returns the next frame of a shard's change feed",
             "<shard:key> <cursor:string> <first:integer> <end:integer>"),
    feed_row("stage", -5, kWrite, AllKeys::kWrites, with_control<feed_stage>,
             "Adds a batch of changes to a standby's hidden copy",
             "<shard:key> <state:string> <batch:string> [<changes:string>…]"),
    feed_row("standby", -5, kWrite, AllKeys::kWrites, with_control<feed_standby>,
             "Runs one step of an installation, a promotion or a demotion",
             "<shard:key> <step:string> <copy:integer> [<flag:string>…]"),
    with_traits(kRunsDuringImport, feed_row("status", -3, 0, AllKeys::kReads, with_control<feed_status>,
                                            "Returns a shard's size and role", "<shard:key> [DETAILS]")),
    feed_row("subscribe", -6, kWrite, AllKeys::kReads, with_control<feed_subscribe>,
             "Starts, renews or ends the logging of changes",
             "<shard:key> <name:string> (<lease:integer> <bytes:integer> <acknowledged:integer>|NOTE <text:string>)"),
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

}  // namespace capstan::backup

namespace capstan {

std::span<const CommandSpec> change_feed_commands() { return backup::kCommands; }

}  // namespace capstan
