// Directives of Redis and Valkey that have no effect here. They have the types, limits and defaults of those servers,
// so that their configuration files can be used as they are.
//
// A directive is ignored only if it tunes something that Capstan lacks, or if Capstan is on its safe side anyway. A
// value that asks for a protection, an address or another result is refused.
#include "base/text.h"
#include "resp/number.h"
#include "server/config/directive_rows.h"
#include "server/config/invalid_setting.h"
#include "server/config/value_text.h"

namespace capstan {
namespace {

Result<std::string> any_words(std::span<const std::string_view> words, const std::string&) { return join_words(words); }

// As in Redis, one empty word stands for none.
bool is_empty_list(std::span<const std::string_view> words) {
  return words.empty() || (words.size() == 1 && words[0].empty());
}

Result<std::string> master_address(std::span<const std::string_view> words, const std::string&) {
  const bool is_no_one = words.size() == 2 && same_word(words[0], "no") && same_word(words[1], "one");
  return is_no_one || is_empty_list(words) ? std::string() : join_words(words);
}

Result<std::string> shutdown_flags(std::span<const std::string_view> words, const std::string& old) {
  if (words.empty()) return wrong("wrong number of arguments");
  constexpr Directive kFlag = choice("", "", "default save nosave now force safe failover");
  for (const std::string_view& word : words) {
    if (Result<std::string> flag = parse_value(kFlag, {&word, 1}, old, false); !flag) return flag;
  }
  return lower(join_words(words));
}

// Pairs of numbers: seconds, changes.
Result<std::string> save_points(std::span<const std::string_view> words, const std::string& old) {
  if (is_empty_list(words)) return std::string();
  if (words.size() % 2 != 0) return wrong("Invalid save parameters");
  for (size_t i = 0; i < words.size(); ++i) {
    const std::optional<int64_t> number = resp::parse_integer(words[i]);
    if (!number || *number < (i % 2 == 0 ? 1 : 0)) return wrong("Invalid save parameters");
  }
  return old.empty() ? join_words(words) : old + " " + join_words(words);
}

// The journal is always written: what `appendonly no` asks for is not to be had.
Result<std::string> append_only(std::span<const std::string_view> words, const std::string& old) {
  Result<std::string> wanted = parse_value(yes_no("", ""), words, old, false);
  if (!wanted) return wanted;
  if (*wanted == "no" && old.empty()) {
    return wrong("the journal is always written; appendfsync says when it is synced");
  }
  return std::string("yes");
}

constexpr std::string_view kAnnounceHost = "Set cluster-announce-hostname to the address that clients use.";
constexpr std::string_view kAnnouncePort = "Set cluster-announce-port to the port that clients use.";
constexpr std::string_view kHarmlessShutdownFlags = "default save nosave now force failover";
constexpr std::string_view kSafeShutdown =
    "A signal always stops the node. Use SHUTDOWN SAFE, or ask capstan-admin safe-to-stop first.";
constexpr std::string_view kStreamLimits = "Set the limit for each stream with XCFGSET.";

constexpr Directive kRefusingDirectives[] = {
    default_only(text("bind-source-addr", ""), "Choose the source address in the system's routing table."),
    default_only(text("cluster-announce-client-ipv4", ""), kAnnounceHost),
    default_only(text("cluster-announce-client-ipv6", ""), kAnnounceHost),
    default_only(integer("cluster-announce-client-port", "0", 0, 65535), kAnnouncePort),
    default_only(integer("cluster-announce-client-tls-port", "0", 0, 65535),
                 "Set cluster-announce-tls-port to the port that clients use."),
    default_only(with(yes_no("cluster-enabled", "no"), kAtStartOnly),
                 "Form a cluster with capstan-admin init, and give Redis Cluster clients a redirect-port."),
    default_or("hostname", choice("cluster-preferred-endpoint-type", "ip", "ip hostname unknown-endpoint"),
               kAnnounceHost),
    default_only(yes_no("import-mode", "no"),
                 "Load data with capstan-admin import, which holds TTLs and checks for eviction."),
    default_only(with(own("loadmodule", "", any_words), kAtStartOnly | kHidden),
                 "Capstan loads no modules, so remove the line. JSON and Bloom filters are built in."),
    default_or("c posix c.utf-8 c.utf8", text("locale-collate", ""),
               "SORT ALPHA and scripts compare bytes, so sort by a locale in the client."),
    default_only(also_named(yes_no("lua-enable-deprecated-api", "no"), "lua-enable-insecure-api"),
                 "Remove getfenv, setfenv and newproxy from your scripts."),
    default_only(choice("oom-score-adj", "no", "no yes relative absolute"),
                 "Set the score outside the server, as with OOMScoreAdjust in systemd."),
    default_only(integer("rdma-port", "0", 0, 65535), "Clients connect over TCP or a Unix socket."),
    default_only(also_named(text("replica-announce-ip", ""), "slave-announce-ip"), kAnnounceHost),
    default_only(also_named(integer("replica-announce-port", "0", 0, 65535), "slave-announce-port"), kAnnouncePort),
    default_only(yes_no("replica-announced", "yes"),
                 "Clients are told of every node. To keep leaders off this one, set replica-priority 0."),
    default_only(also_named(yes_no("replica-serve-stale-data", "yes"), "slave-serve-stale-data"),
                 "Remove the line: STRONG reads, the default, are never stale. Reads at a weaker level may be."),
    default_only(with(also_named(own("replicaof", "", master_address), "slaveof"), kAtStartOnly | kListed),
                 "Form a cluster with capstan-admin init, or follow a Redis server with capstan-admin import."),
    default_or(kHarmlessShutdownFlags, with(own("shutdown-on-sigint", "default", shutdown_flags), kListed),
               kSafeShutdown),
    default_or(kHarmlessShutdownFlags, with(own("shutdown-on-sigterm", "default", shutdown_flags), kListed),
               kSafeShutdown),
    default_only(with(integer("socket-mark-id", "0", 0, 4294967295), kAtStartOnly),
                 "Let the firewall match the node's ports, user or control group."),
    default_only(integer("stream-idmp-duration", "100", 1, kMaxLong), kStreamLimits),
    default_only(integer("stream-idmp-maxsize", "100", 1, kMaxLong), kStreamLimits),
};

constexpr Directive kIgnoredDirectives[] = {
    integer("active-defrag-cycle-max", "25", 1, 99),
    integer("active-defrag-cycle-min", "1", 1, 99),
    memory("active-defrag-ignore-bytes", "104857600", 1, kMaxLong),
    integer("active-defrag-max-scan-fields", "1000", 1, kMaxLong),
    integer("active-defrag-threshold-lower", "10", 0, 1000),
    integer("active-defrag-threshold-upper", "100", 0, 1000),
    integer("active-expire-effort", "1", 1, 10),
    yes_no("activedefrag", "no"),
    yes_no("activerehashing", "yes"),
    with(yes_no("always-show-logo", "no"), kAtStartOnly),
    yes_no("aof-disable-auto-gc", "no"),
    yes_no("aof-load-truncated", "yes"),
    yes_no("aof-rewrite-incremental-fsync", "yes"),
    yes_no("aof-timestamp-enabled", "no"),
    yes_no("aof-use-rdb-preamble", "yes"),
    with(text("aof_rewrite_cpulist", ""), kAtStartOnly),
    with(text("appenddirname", "appendonlydir"), kAtStartOnly),
    with(text("appendfilename", "appendonly.aof"), kAtStartOnly),
    memory("auto-aof-rewrite-min-size", "67108864", 0, kMaxLong),
    integer("auto-aof-rewrite-percentage", "100", 0, kMaxInt),
    with(text("bgsave_cpulist", ""), kAtStartOnly),
    with(text("bio_cpulist", ""), kAtStartOnly),
    also_named(integer("busy-reply-threshold", "5000", 0, kMaxLong), "lua-time-limit"),
    yes_no("cluster-allow-pubsubshard-when-down", "yes"),
    yes_no("cluster-allow-reads-when-down", "no"),
    yes_no("cluster-allow-replica-migration", "yes"),
    with(text("cluster-config-file", "nodes.conf"), kAtStartOnly),
    memory("cluster-link-sendbuf-limit", "0", 0, UINT64_MAX),
    integer("cluster-migration-barrier", "1", 0, kMaxInt),
    integer("cluster-node-timeout", "15000", 0, kMaxLong),
    also_named(integer("cluster-replica-validity-factor", "10", 0, kMaxInt), "cluster-slave-validity-factor"),
    yes_no("cluster-require-full-coverage", "yes"),
    yes_no("crash-log-enabled", "yes"),
    yes_no("crash-memcheck-enabled", "yes"),
    with(text("dbfilename", "dump.rdb"), kProtected),
    with(yes_no("disable-thp", "yes"), kAtStartOnly),
    yes_no("dynamic-hz", "yes"),
    with(choice("enable-module-command", "no", "no yes local"), kAtStartOnly),
    with(choice("enable-protected-configs", "no", "no yes local"), kAtStartOnly),
    also_named(integer("hash-max-listpack-entries", "512", 0, kMaxLong), "hash-max-ziplist-entries"),
    also_named(memory("hash-max-listpack-value", "64", 0, kMaxLong), "hash-max-ziplist-value"),
    memory("hll-sparse-max-bytes", "3000", 0, kMaxLong),
    integer("hz", "10", 0, kMaxInt),
    text("ignore-warnings", ""),
    with(yes_no("io-threads-do-reads", "no"), kAtStartOnly),
    yes_no("latency-tracking", "yes"),
    yes_no("lazyfree-lazy-eviction", "no"),
    yes_no("lazyfree-lazy-expire", "no"),
    yes_no("lazyfree-lazy-server-del", "no"),
    yes_no("lazyfree-lazy-user-del", "no"),
    yes_no("lazyfree-lazy-user-flush", "no"),
    integer("list-compress-depth", "0", 0, kMaxInt),
    also_named(integer("list-max-listpack-size", "-2", kMinInt, kMaxInt), "list-max-ziplist-size"),
    with(text("masterauth", ""), kSecret),
    text("masteruser", ""),
    integer("maxmemory-eviction-tenacity", "10", 0, 100),
    yes_no("no-appendfsync-on-rewrite", "no"),
    text("proc-title-template", "{title} {listen-addr} {server-mode}"),
    choice("propagation-error-behavior", "ignore", "ignore panic panic-on-replicas"),
    yes_no("rdb-del-sync-files", "no"),
    yes_no("rdb-save-incremental-fsync", "yes"),
    with(yes_no("rdbchecksum", "yes"), kAtStartOnly),
    yes_no("rdbcompression", "yes"),
    memory("repl-backlog-size", "1048576", 1, kMaxLong),
    integer("repl-backlog-ttl", "3600", 0, kMaxLong),
    yes_no("repl-disable-tcp-nodelay", "no"),
    choice("repl-diskless-load", "disabled", "disabled on-empty-db swapdb flushdb flush-before-load"),
    yes_no("repl-diskless-sync", "yes"),
    integer("repl-diskless-sync-delay", "5", 0, kMaxInt),
    integer("repl-diskless-sync-max-replicas", "0", 0, kMaxInt),
    also_named(integer("repl-ping-replica-period", "10", 1, kMaxInt), "repl-ping-slave-period"),
    integer("repl-timeout", "60", 1, kMaxInt),
    yes_no("replica-ignore-disk-write-errors", "no"),
    also_named(yes_no("replica-ignore-maxmemory", "yes"), "slave-ignore-maxmemory"),
    also_named(yes_no("replica-lazy-flush", "no"), "slave-lazy-flush"),
    also_named(yes_no("replica-read-only", "yes"), "slave-read-only"),
    choice("sanitize-dump-payload", "no", "no yes clients"),
    with(text("server_cpulist", ""), kAtStartOnly),
    integer("set-max-intset-entries", "512", 0, kMaxLong),
    with(yes_no("set-proc-title", "yes"), kAtStartOnly),
    integer("shutdown-timeout", "10", 0, kMaxInt),
    yes_no("stop-writes-on-bgsave-error", "yes"),
    memory("stream-node-max-bytes", "4096", 0, kMaxLong),
    integer("stream-node-max-entries", "100", 0, kMaxLong),
    also_named(integer("zset-max-listpack-entries", "128", 0, kMaxLong), "zset-max-ziplist-entries"),
    also_named(memory("zset-max-listpack-value", "64", 0, kMaxLong), "zset-max-ziplist-value"),
    with(own("appendonly", "yes", append_only), kRepeated),
    with(integer("databases", "16", 1, kUserDatabases), kAtStartOnly),
    with(own("latency-tracking-info-percentiles", "50 99 99.9", any_words), kListed),
    with(own("oom-score-adj-values", "0 200 800", any_words), kListed),
    with(own("save", "", save_points), kListed | kRepeated),

    // Redis 7.2 to 8 and Valkey
    integer("active-defrag-cycle-us", "500", -1, kMaxLong),
    memory("aof-load-corrupt-tail-max-size", "0", 0, kMaxLong),
    text("aof-rewrite-cpulist", ""),
    integer("array-slice-size", "4096", -1, kMaxLong),
    integer("array-sparse-kmax", "10", -1, kMaxLong),
    integer("array-sparse-kmin", "5", -1, kMaxLong),
    text("bgsave-cpulist", ""),
    text("bio-cpulist", ""),
    text("cluster-announce-human-nodename", ""),
    integer("cluster-blacklist-ttl", "60", -1, kMaxLong),
    integer("cluster-compatibility-sample-ratio", "0", -1, kMaxLong),
    text("cluster-config-save-behavior", "sync"),
    integer("cluster-databases", "1", -1, kMaxLong),
    integer("cluster-manual-failover-timeout", "5000", -1, kMaxLong),
    memory("cluster-slot-migration-handoff-max-lag-bytes", "1048576", 0, kMaxLong),
    integer("cluster-slot-migration-log-max-len", "1000", -1, kMaxLong),
    integer("cluster-slot-migration-write-pause-timeout", "10000", -1, kMaxLong),
    with(own("cluster-slot-stats-enabled", "no", any_words), kListed),
    yes_no("dual-channel-replication-enabled", "no"),
    yes_no("extended-redis-compatibility", "no"),
    text("hash-seed", ""),
    yes_no("key-memory-histograms", "no"),
    text("log-timestamp-format", "legacy"),
    integer("lookahead", "16", -1, kMaxLong),
    integer("max-new-connections-per-cycle", "10", -1, kMaxLong),
    integer("max-new-tls-connections-per-cycle", "1", -1, kMaxLong),
    yes_no("mptcp", "no"),
    integer("prefetch-batch-max-size", "16", -1, kMaxLong),
    with(text("primaryauth", ""), kSecret),
    text("primaryuser", ""),
    text("rdb-version-check", "strict"),
    with(own("rdma-bind", "", any_words), kListed),
    integer("rdma-completion-vector", "-1", -1, kMaxLong),
    memory("rdma-rx-size", "1048576", 0, kMaxLong),
    yes_no("repl-mptcp", "no"),
    memory("replica-full-sync-buffer-limit", "0", 0, kMaxLong),
    text("server-cpulist", ""),
    integer("set-max-listpack-entries", "128", -1, kMaxLong),
    memory("set-max-listpack-value", "64", 0, kMaxLong),
    text("slot-migration-max-failover-repl-bytes", "0"),
    integer("slowlog-entry-max-argc", "32", -1, kMaxLong),
    integer("slowlog-entry-max-string-len", "128", -1, kMaxLong),
    yes_no("vset-force-single-threaded-execution", "no"),

    // Redis and Valkey leave these out of CONFIG GET *.
    integer("cluster-message-gossip-perc", "10", 0, 100),
    integer("cluster-ping-interval", "0", 0, kMaxLong),
    integer("cluster-slot-migration-max-archived-tasks", "32", 0, kMaxLong),
    integer("cluster-slot-migration-sync-buffer-drain-timeout", "60000", 0, kMaxLong),
    text("debug-context", ""),
    yes_no("enable-debug-assert", "no"),
    yes_no("io-threads-always-active", "no"),
    integer("key-load-delay", "0", kMinInt, kMaxInt),
    yes_no("lazyexpire-nested-arbitrary-keys", "yes"),
    integer("loading-process-events-interval-bytes", "524288", 1024, kMaxInt),
    integer("min-io-threads-avoid-copy-reply", "7", 0, kMaxInt),
    memory("min-string-size-avoid-copy-reply", "16384", 0, kMaxInt),
    memory("min-string-size-avoid-copy-reply-threaded", "65536", 0, kMaxInt),
    integer("rdb-key-save-delay", "0", kMinInt, kMaxInt),
    yes_no("repl-rdb-channel", "yes"),
    yes_no("use-exit-on-panic", "no"),
    integer("watchdog-period", "0", 0, kMaxInt),

    // They ignore these too, and accept them only at the start.
    with(text("events-per-io-thread", ""), kAtStartOnly | kHidden),
    with(text("list-max-ziplist-entries", ""), kAtStartOnly | kHidden),
    with(text("list-max-ziplist-value", ""), kAtStartOnly | kHidden),
    with(text("lua-replicate-commands", ""), kAtStartOnly | kHidden),
};

}  // namespace

std::span<const Directive> ignored_directives() { return kIgnoredDirectives; }
std::span<const Directive> refusing_directives() { return kRefusingDirectives; }

}  // namespace capstan
