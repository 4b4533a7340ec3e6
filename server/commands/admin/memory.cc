// MEMORY, and RDB.USAGE, which tells a tool that loads data whether the keys fit maxmemory.
#include <absl/cleanup/cleanup.h>

#include <algorithm>
#include <string>

#include "base/text.h"
#include "resp/number.h"
#include "server/admin/node_report.h"
#include "server/client/session.h"
#include "server/commands/admin/cluster/map_replies.h"
#include "server/commands/admin/key_sizes.h"
#include "server/commands/data/common/arguments.h"
#include "server/commands/data/common/help.h"
#include "server/node/node.h"
#include "server/process/memory_use.h"
#include "server/shard/eviction/key_catalog.h"

namespace capstan {
namespace {

// False: the error is replied. Sizes are exact, so the count has no effect.
bool parse_samples(Call& call) {
  for (size_t i = 3; i < call.args.size(); i += 2) {
    if (!same_word(call.args[i], "samples") || i + 1 == call.args.size()) {
      reply_syntax_error(call);
      return false;
    }
    const std::optional<int64_t> samples = integer_argument(call, i + 1);
    if (!samples) return false;
    if (*samples < 0) {
      reply_syntax_error(call);
      return false;
    }
  }
  return true;
}

Outcome usage(Call& call) {
  if (!parse_samples(call)) return Outcome::kDone;
  Evaluation& evaluation = call.eval();
  evaluation.lookups().without_use();
  const absl::Cleanup forget_lookups = [&] { evaluation.lookups().take(); };  // no hit or miss, as in Redis
  const KeyRef key = call.key(2);
  const std::optional<ElementKind> kind = evaluation.keys().kind(key);
  if (!kind) {
    call.reply().null();
    return Outcome::kDone;
  }
  uint64_t budget = measuring_budget(call);
  const std::optional<uint64_t> bytes = key_memory(evaluation, key, *kind, budget);
  if (!bytes) return Outcome::kAgain;
  call.reply().integer(static_cast<int64_t>(*bytes));
  return Outcome::kDone;
}

struct DataSize {
  uint64_t keys = 0;
  uint64_t bytes = 0;  // of rows in memory
};

DataSize data_size(const NodeReport& report) {
  DataSize size;
  for (const ShardReport& shard : report.shards) {
    size.bytes += shard.memory_bytes;
    for (const uint64_t keys : shard.keys) size.keys += keys;
  }
  return size;
}

void write_memory_stats(resp::Writer& writer, const NodeReport& report) {
  const MemoryUse& use = report.memory;
  const DataSize data = data_size(report);
  const auto real = [&writer](std::string_view name, double value) {
    writer.bulk(name);
    writer.real(value);
  };
  const uint64_t overhead = use.used_bytes - std::min(use.used_bytes, data.bytes);
  writer.map(16);
  write_entry(writer, "peak.allocated", use.peak_bytes);
  write_entry(writer, "total.allocated", use.used_bytes);
  write_entry(writer, "startup.allocated", use.startup_bytes);
  write_entry(writer, "clients.normal", report.figures["mem_clients_normal"]);
  write_entry(writer, "overhead.total", overhead);
  write_entry(writer, "keys.count", data.keys);
  write_entry(writer, "keys.bytes-per-key", data.keys == 0 ? 0 : data.bytes / data.keys);
  write_entry(writer, "dataset.bytes", data.bytes);
  real("dataset.percentage", 100 * byte_ratio(data.bytes, use.used_bytes));
  real("peak.percentage", 100 * byte_ratio(use.used_bytes, use.peak_bytes));
  write_entry(writer, "allocator.allocated", use.used_bytes);
  write_entry(writer, "allocator.active", use.active_bytes);
  write_entry(writer, "allocator.resident", use.mapped_bytes);
  real("allocator-fragmentation.ratio", byte_ratio(use.active_bytes, use.used_bytes));
  real("rss-overhead.ratio", byte_ratio(use.resident_bytes, use.mapped_bytes));
  real("fragmentation", byte_ratio(use.resident_bytes, use.used_bytes));
}

Outcome stats(Call& call) {
  const LaterReply later(*call.session);
  gather_report(worker_of(*call.session), {.clients = true, .keys = true, .memory = true},
                [later](const NodeReport& report) {
                  later.compose([&](resp::Writer& writer) { write_memory_stats(writer, report); });
                });
  return Outcome::kLater;
}

Outcome memory_doctor(Call& call) {
  const MemoryUse use = memory_use();
  constexpr uint64_t kLittle = 5 << 20;
  std::string text;
  if (use.used_bytes < kLittle) {
    text = "This server uses too little memory for a verdict.\n";
  } else {
    if (byte_ratio(use.peak_bytes, use.used_bytes) > 1.5) {
      text +=
          "* Peak: the server once used more than one and a half times the memory it uses now; the allocator may "
          "keep some of it.\n";
    }
    if (byte_ratio(use.active_bytes, use.used_bytes) > 1.1) {
      text += "* Fragmentation: pages that are in use hold more than a tenth of free space.\n";
    }
    if (text.empty()) text = "Nothing is wrong with this server's memory.\n";
  }
  call.reply().verbatim("txt", text);
  return Outcome::kDone;
}

Outcome malloc_stats(Call& call) {
  call.reply().verbatim("txt", allocator_statistics());
  return Outcome::kDone;
}

Outcome purge(Call& call) {
  purge_memory();
  call.reply().ok();
  return Outcome::kDone;
}

Outcome help(Call& call) {
  return reply_help(call, "MEMORY",
                    {
                        "DOCTOR",
                        "    What the figures say, in words.",
                        "MALLOC-STATS",
                        "    The allocator's own statistics.",
                        "PURGE",
                        "    Gives memory back that holds nothing.",
                        "STATS",
                        "    What the memory is used for.",
                        "USAGE <key> [SAMPLES <count>]",
                        "    Bytes of memory that the key takes while it is in memory.",
                    });
}

constexpr std::string_view kGatherTips = "nondeterministic_output request_policy:all_shards response_policy:special";

// Replies one row: the node's maxmemory (0 unless it endangers data), its policy, the bytes of all keys, the bytes
// of those that the policy cannot evict, and whether all keys have been measured. The sizes then err high.
Outcome rdb_usage(Call& call) {
  const auto& catalog = dynamic_cast<const KeyCatalog&>(*call.eval().usage());
  const bool evicts = catalog.enabled() && catalog.options().endangers_data();
  resp::Writer& reply = call.reply();
  reply.array(1);
  reply.array(5);
  reply.integer(evicts ? static_cast<int64_t>(catalog.options().max_bytes) : 0);
  reply.bulk(catalog.options().policy.name);
  reply.integer(static_cast<int64_t>(catalog.live_bytes() + catalog.unindexed().uncertain_bytes()));
  reply.integer(static_cast<int64_t>(catalog.pinned_bytes() + catalog.unindexed().uncertain_pinned_bytes()));
  reply.integer(!evicts || catalog.complete() ? 1 : 0);
  return Outcome::kDone;
}

constexpr CommandDefaults kDefaults = {.group = "server", .complexity = "O(1)"};

constexpr CommandSpec kSubcommands[] = {
    {.name = "doctor",
     .arity = 2,
     .run = memory_doctor,
     .since = "4.0.0",
     .summary = "Says whether something is wrong with the memory",
     .tips = kGatherTips},
    {.name = "help",
     .arity = 2,
     .flags = kLoading | kStale,
     .run = help,
     .since = "4.0.0",
     .summary = "Lists the subcommands"},
    {.name = "malloc-stats",
     .arity = 2,
     .run = malloc_stats,
     .since = "4.0.0",
     .complexity = "Depends on how much memory is allocated",
     .summary = "Replies the allocator's own statistics",
     .tips = kGatherTips},
    {.name = "purge",
     .arity = 2,
     .run = purge,
     .since = "4.0.0",
     .complexity = "Depends on how much memory is allocated",
     .summary = "Gives memory back that holds nothing",
     .tips = "request_policy:all_shards response_policy:all_succeeded"},
    {.name = "stats",
     .arity = 2,
     .run = stats,
     .since = "4.0.0",
     .summary = "Replies what the memory is used for",
     .tips = kGatherTips},
    {.name = "usage",
     .arity = -3,
     .flags = kReadonly,
     .keys = {2, 2, 1},
     .scope = Scope::kShard,
     .run = usage,
     .key_use = "RO",
     .since = "4.0.0",
     .complexity = "O(1); O(N) the first time for a collection that is read from disk",
     .summary = "Replies the bytes of memory that a key takes while it is in memory",
     .syntax = "<key:key> [SAMPLES <count:integer>]"},
};

constexpr CommandSpec kCommands[] = {
    {.name = "memory",
     .arity = -2,
     .since = "4.0.0",
     .complexity = "Depends on the subcommand",
     .summary = "What the memory is used for",
     .subcommands = kSubcommands},
    {.name = "rdb.usage",
     .arity = 1,
     .flags = kAdmin | kNoscript | kNoMulti,
     .scope = Scope::kEveryShard,
     .run = rdb_usage,
     .since = "capstan",
     .summary = "Internal to capstan-admin: reports the memory limit and the size of every shard",
     .join = Join::kConcat},
};

}  // namespace

CommandFamily memory_commands() { return {kCommands, kDefaults}; }

}  // namespace capstan
