// COMMANDLOG, and SLOWLOG, which is its log of slow commands. Every worker has the entries of its clients.
#include <algorithm>
#include <atomic>
#include <memory>

#include "base/text.h"
#include "resp/number.h"
#include "server/admin/every_worker.h"
#include "server/commands/data/common/help.h"
#include "server/node/node.h"

namespace capstan {
namespace {

constexpr uint32_t kFlags = kAdmin | kLoading | kStale;
constexpr int64_t kDefaultCount = 10;

using Entries = std::vector<CommandLogEntry>;

void write_log_entry(resp::Writer& writer, const CommandLogEntry& entry) {
  writer.array(6);
  writer.integer(static_cast<int64_t>(entry.id));
  writer.integer(entry.time_s);
  writer.integer(entry.value);
  const std::vector<std::string> words = entry.words.unpack();
  writer.array(words.size());
  for (const std::string& word : words) writer.bulk(word);
  writer.bulk(entry.peer_address);
  writer.bulk(entry.client_name);
}

// These two return nullopt if they have replied an error.
std::optional<size_t> entry_count_argument(Call& call) {
  const std::optional<int64_t> count = call.args.size() > 2 ? resp::parse_integer(call.args[2]) : kDefaultCount;
  if (count && *count >= -1) return *count < 0 ? SIZE_MAX : static_cast<size_t>(*count);
  reply_error(call, "ERR count should be greater than or equal to -1");
  return std::nullopt;
}

std::optional<CommandLogKind> log_kind_argument(Call& call) {
  if (same_word(call.args.back(), "slow")) return CommandLogKind::kSlow;
  if (same_word(call.args.back(), "large-request")) return CommandLogKind::kLargeRequest;
  if (same_word(call.args.back(), "large-reply")) return CommandLogKind::kLargeReply;
  reply_error(call, "ERR type should be one of the following: slow, large-request, large-reply");
  return std::nullopt;
}

Outcome reply_log_entries(Call& call, CommandLogKind kind, size_t most) {
  const LaterReply later(*call.session);
  const auto add_newest = [kind, most](Worker& worker, Entries& newest) {
    const auto& all = worker.stats().command_log(kind).entries();
    newest.assign(all.begin(), all.begin() + static_cast<ptrdiff_t>(std::min(most, all.size())));
  };
  Worker& caller = worker_of(*call.session);
  collect_from_workers<Entries>(caller, add_newest, [=, &caller](Entries& entries) {
    std::ranges::sort(entries, std::greater(), &CommandLogEntry::id);
    entries.resize(std::min<size_t>({entries.size(), most, caller.settings().command_log(kind).max_entries}));
    later.compose([&](resp::Writer& writer) {
      writer.array(entries.size());
      for (const CommandLogEntry& entry : entries) write_log_entry(writer, entry);
    });
  });
  return Outcome::kLater;
}

Outcome reply_log_length(Call& call, CommandLogKind kind) {
  const LaterReply later(*call.session);
  const auto count = std::make_shared<std::atomic<size_t>>(0);
  const auto add = [count, kind](Worker& worker) { *count += worker.stats().command_log(kind).entries().size(); };
  worker_of(*call.session).on_every_worker(add, [later, count, kind](Worker& worker) {
    later.send_count(std::min<size_t>(*count, worker.settings().command_log(kind).max_entries));
  });
  return Outcome::kLater;
}

Outcome reset_log(Call& call, CommandLogKind kind) {
  return change_every_worker(call, [kind](Worker& worker) { worker.stats().command_log(kind).clear(); });
}

Outcome slowlog_get(Call& call) {
  if (call.args.size() > 3) return reply_wrong_subcommand(call, "SLOWLOG");
  const std::optional<size_t> count = entry_count_argument(call);
  return count ? reply_log_entries(call, CommandLogKind::kSlow, *count) : Outcome::kDone;
}

Outcome slowlog_len(Call& call) { return reply_log_length(call, CommandLogKind::kSlow); }
Outcome slowlog_reset(Call& call) { return reset_log(call, CommandLogKind::kSlow); }

Outcome commandlog_get(Call& call) {
  const std::optional<size_t> count = entry_count_argument(call);
  const std::optional<CommandLogKind> kind = count ? log_kind_argument(call) : std::nullopt;
  return kind ? reply_log_entries(call, *kind, *count) : Outcome::kDone;
}

template <Outcome (*run)(Call&, CommandLogKind)>
Outcome with_log_kind(Call& call) {
  const std::optional<CommandLogKind> kind = log_kind_argument(call);
  return kind ? run(call, *kind) : Outcome::kDone;
}

Outcome commandlog_help(Call& call) {
  return reply_help(call, "COMMANDLOG",
                    {
                        "GET <count> (SLOW|LARGE-REQUEST|LARGE-REPLY)",
                        "    The newest entries of that log, or all if the count is -1. Each has a number, a time, the",
                        "    microseconds or bytes, the command's arguments, the client's address and its name.",
                        "LEN (SLOW|LARGE-REQUEST|LARGE-REPLY)",
                        "    The number of entries.",
                        "RESET (SLOW|LARGE-REQUEST|LARGE-REPLY)",
                        "    Empties that log.",
                    });
}

Outcome help(Call& call) {
  return reply_help(
      call, "SLOWLOG",
      {
          "GET [<count>]",
          "    The newest entries (10 if no count is given, all if it is -1). Each has a number, a time, how",
          "    many microseconds it took, the command's words, the client's address and its name.",
          "LEN",
          "    How many entries there are.",
          "RESET",
          "    Forgets them all.",
      });
}

constexpr CommandDefaults kDefaults = {.group = "server", .complexity = "O(N) for N entries"};

constexpr CommandSpec kSubcommands[] = {
    {.name = "get",
     .arity = -2,
     .flags = kFlags,
     .run = slowlog_get,
     .since = "2.2.12",
     .summary = "Replies the newest entries of the slow log",
     .syntax = "[<count:integer>]",
     .tips = "request_policy:all_nodes nondeterministic_output"},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = help,
     .since = "6.2.0",
     .complexity = "O(1)",
     .summary = "Lists the subcommands"},
    {.name = "len",
     .arity = 2,
     .flags = kFlags,
     .run = slowlog_len,
     .since = "2.2.12",
     .complexity = "O(1)",
     .summary = "Replies how many entries the slow log has",
     .tips = "request_policy:all_nodes response_policy:agg_sum nondeterministic_output"},
    {.name = "reset",
     .arity = 2,
     .flags = kFlags,
     .run = slowlog_reset,
     .since = "2.2.12",
     .summary = "Empties the slow log",
     .tips = "request_policy:all_nodes response_policy:all_succeeded"},
};

constexpr CommandSpec kCommandlogSubcommands[] = {
    {.name = "get",
     .arity = 4,
     .flags = kFlags,
     .run = commandlog_get,
     .since = "8.1.0",
     .summary = "Replies the newest entries of a log",
     .syntax = "<count:integer> (SLOW|LARGE-REQUEST|LARGE-REPLY)",
     .tips = "request_policy:all_nodes nondeterministic_output"},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = commandlog_help,
     .since = "8.1.0",
     .complexity = "O(1)",
     .summary = "Lists the subcommands"},
    {.name = "len",
     .arity = 3,
     .flags = kFlags,
     .run = with_log_kind<reply_log_length>,
     .since = "8.1.0",
     .complexity = "O(1)",
     .summary = "Replies how many entries a log has",
     .syntax = "(SLOW|LARGE-REQUEST|LARGE-REPLY)",
     .tips = "request_policy:all_nodes response_policy:agg_sum nondeterministic_output"},
    {.name = "reset",
     .arity = 3,
     .flags = kFlags,
     .run = with_log_kind<reset_log>,
     .since = "8.1.0",
     .summary = "Empties a log",
     .syntax = "(SLOW|LARGE-REQUEST|LARGE-REPLY)",
     .tips = "request_policy:all_nodes response_policy:all_succeeded"},
};

constexpr CommandSpec kCommands[] = {
    {.name = "commandlog",
     .arity = -2,
     .since = "8.1.0",
     .complexity = "Depends on the subcommand",
     .summary = "The logs of slow commands, large requests and large replies",
     .subcommands = kCommandlogSubcommands},
    {.name = "slowlog",
     .arity = -2,
     .since = "2.2.12",
     .complexity = "Depends on the subcommand",
     .summary = "The log of slow commands",
     .subcommands = kSubcommands},
};

}  // namespace

CommandFamily slowlog_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
