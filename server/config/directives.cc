// Directives that mean something here.
#include "server/config/directives.h"

#include "base/slot.h"
#include "base/text.h"
#include "cluster/net/address.h"
#include "quorum/model/record.h"
#include "resp/number.h"
#include "server/acl/users.h"
#include "server/config/client_memory_limits.h"
#include "server/config/directive_rows.h"
#include "server/config/invalid_setting.h"
#include "server/config/value_text.h"
#include "server/eval/event.h"
#include "server/scripting/lua_resolver.h"

namespace capstan {
namespace {

using Words = std::span<const std::string_view>;

constexpr std::string_view kWrongCount = "wrong number of arguments";

std::vector<std::string> split(std::string_view value) {
  return split_words(value).value_or(std::vector<std::string>());
}

// ---- bind

Result<std::string> parse_bind(Words words, const std::string&) {
  if (words.empty()) return wrong(kWrongCount);
  return join_words(words);
}

void store_bind(Settings& settings, std::string_view value) { settings.bind = split(value); }

Result<std::string> parse_announced_host(Words words, const std::string&) {
  if (words.size() != 1) return wrong(kWrongCount);
  std::string host(words[0]);
  if (!host.empty() && !cluster::is_host(host)) return wrong("argument must be an IP address or a host name");
  return host;
}

// ---- client-output-buffer-limit: classes that are not named keep their limits

constexpr std::string_view kLimitClasses[] = {"normal", "slave", "pubsub"};

std::optional<size_t> limit_class(std::string_view word) {
  if (same_word(word, "replica")) word = "slave";
  for (size_t i = 0; i < std::size(kLimitClasses); ++i) {
    if (same_word(word, kLimitClasses[i])) return i;
  }
  return std::nullopt;
}

Result<std::string> parse_output_limits(Words words, const std::string& old) {
  if (words.empty() || words.size() % 4 != 0) {
    return wrong("Wrong number of arguments in buffer limit configuration.");
  }
  std::vector<std::string> limits = split(old);
  for (size_t i = 0; i < words.size(); i += 4) {
    const std::optional<size_t> of = limit_class(words[i]);
    if (!of) return wrong("Invalid client class specified in buffer limit configuration.");
    const std::optional<uint64_t> hard = parse_memory(words[i + 1]);
    const std::optional<uint64_t> soft = parse_memory(words[i + 2]);
    const std::optional<int64_t> seconds = resp::parse_integer(words[i + 3]);
    if (!hard || !soft || !seconds || *seconds < 0) {
      return wrong("Error in hard, soft or soft_seconds setting in buffer limit configuration.");
    }
    limits[*of * 4 + 1] = std::to_string(*hard);
    limits[*of * 4 + 2] = std::to_string(*soft);
    limits[*of * 4 + 3] = std::to_string(*seconds);
  }
  return join_words(views_of(limits));
}

void store_output_limits(Settings& settings, std::string_view value) {
  const std::vector<std::string> limits = split(value);
  const auto limit = [&limits](size_t of) {
    return OutputLimit{number_of<uint64_t>(limits[of * 4 + 1]), number_of<uint64_t>(limits[of * 4 + 2]),
                       number_of<int64_t>(limits[of * 4 + 3])};
  };
  settings.output_limit_normal = limit(0);
  settings.output_limit_pubsub = limit(2);
}

// ---- lists of rules: consistency, resolve, rename-command. In the text of a value a word ";" stands between two.

std::vector<std::vector<std::string>> rules_of(std::string_view value) {
  std::vector<std::vector<std::string>> rules;
  bool begins = true;
  for (std::string& word : split(value)) {
    if (word == ";") {
      begins = true;
      continue;
    }
    if (begins) rules.emplace_back();
    begins = false;
    rules.back().push_back(std::move(word));
  }
  return rules;
}

// `check` sees the words of one rule.
template <typename Check>
Result<std::string> parse_rules(Words words, const std::string& old, Check check) {
  const std::vector<std::vector<std::string>> rules = rules_of(join_words(words));
  std::string value = old;
  if (rules.empty()) return wrong(kWrongCount);
  for (const std::vector<std::string>& rule : rules) {
    const Result<> checked = check(Words(views_of(rule)));
    if (!checked) return checked.error();
    value += (value.empty() ? "" : " ; ") + join_words(views_of(rule));
  }
  return value;
}

Result<std::string> parse_consistency_rules(Words words, const std::string& old) {
  if (words.empty() || (words.size() == 1 && words[0].empty())) return std::string("strong");  // clears the rules
  return parse_rules(words, old, [](Words rule) -> Result<> {
    LevelPolicy policy;
    Result<> added = policy.add(rule);
    if (added) return added;
    const std::string& message = added.error().message;  // ready to be replied; here it follows another text
    return wrong(message.starts_with("ERR ") ? message.substr(4) : message);
  });
}

void store_consistency_rules(Settings& settings, std::string_view value) {
  settings.levels = LevelPolicy();
  for (const std::vector<std::string>& rule : rules_of(value)) {
    CHECK(settings.levels.add(views_of(rule)).ok());
  }
}

Result<std::string> parse_default_quorum(Words words, const std::string&) {
  if (words.size() != 1) return wrong(kWrongCount);
  const std::optional<Quorum> quorum = parse_quorum(words[0]);
  if (!quorum) return wrong("argument must be a number from 1, QUORUM, ALL, LOCAL_QUORUM or EACH_QUORUM");
  return quorum_text(*quorum);
}

// The lines are read together (make_settings).
Result<std::string> parse_cluster(Words words, const std::string& old) {
  return parse_rules(words, old, [](Words) -> Result<> { return {}; });
}

void store_cluster(Settings& settings, std::string_view value) {
  settings.cluster_lines.clear();
  for (const std::vector<std::string>& rule : rules_of(value)) {
    settings.cluster_lines.push_back(join_words(views_of(rule)));
  }
}

Result<std::string> parse_resolutions(Words words, const std::string& old) {
  if (words.empty()) return std::string();
  return parse_rules(words, old, [](Words rule) -> Result<> {
    if (rule.size() >= 2 && parse_policy(rule[1]) == Policy::kLua)
      return rule.size() == 3 ? check_lua_resolver(rule[2]) : wrong("the policy lua needs one script");
    if (rule.size() != 2) return wrong("a pattern and a policy are needed");
    const std::optional<Policy> policy = parse_policy(rule[1]);
    if (!policy) return wrong("the policy must be one of the following: lww, max, min, union, concat, lua, manual");
    return {};
  });
}

void store_resolutions(Settings& settings, std::string_view value) {
  settings.resolutions.clear();
  for (const std::vector<std::string>& rule : rules_of(value)) {
    settings.resolutions.push_back(
        {rule[0], parse_policy(rule[1]).value(), rule.size() == 3 ? rule[2] : "", run_lua_resolver});
  }
}

Result<std::string> parse_renaming(Words words, const std::string& old) {
  return parse_rules(words, old, [](Words rule) -> Result<> {
    if (rule.size() != 2) return wrong(kWrongCount);
    return {};
  });
}

void store_renamings(Settings& settings, std::string_view value) {
  settings.renamed_commands.clear();
  for (const std::vector<std::string>& rule : rules_of(value)) {
    settings.renamed_commands.emplace_back(rule[0], rule[1]);
  }
}

void store_sentinel(Settings& settings, std::string_view value) {
  settings.sentinel = {};
  for (const std::vector<std::string>& rule : rules_of(value)) CHECK(settings.sentinel.add(views_of(rule)).ok());
}

Result<std::string> parse_sentinel(Words words, const std::string& old) {
  if (words.empty()) return wrong("there is no sentinel mode. " + std::string(kSentinelAdvice));
  Settings so_far;
  store_sentinel(so_far, old);
  return parse_rules(words, old, [&so_far](Words rule) { return so_far.sentinel.add(rule); });
}

Result<std::string> parse_user_lines(Words words, const std::string& old) {
  return parse_rules(words, old, [](Words line) -> Result<> {
    const Result<acl::UserSnapshot> user = acl::parse_user(line[0], line.subspan(1), false);
    return user ? Result<>() : user.error();
  });
}

// ---- maxmemory-patterns

// An empty list could mean all keys or none, and the first would delete data.
Result<std::string> parse_eviction_patterns(Words words, const std::string&) {
  if (words.empty() || std::ranges::contains(words, ""))
    return wrong("a pattern is needed; * lets the policy evict any key");
  if (words.size() > 1 && std::ranges::contains(words, kAllKeysPattern))
    return wrong("* matches all keys, so it must stand alone");
  if (std::ranges::contains(words, ";")) return wrong("separate the patterns with spaces only");
  return join_words(words);
}

void store_eviction_patterns(Settings& settings, std::string_view value) {
  settings.eviction.patterns.clear();
  if (value == kAllKeysPattern) return;
  for (std::string& pattern : split(value)) settings.eviction.patterns.push_back({std::move(pattern)});
}

// ---- HTTP and tracing

Result<std::string> parse_host_patterns(Words words, const std::string&) {
  return words.size() == 1 && words[0].empty() ? std::string() : lower(join_words(words));
}

Result<std::string> parse_ratio(Words words, const std::string&) {
  if (words.size() != 1) return wrong(kWrongCount);
  const std::optional<double> ratio = resp::parse_double(words[0]);
  if (!ratio || !(*ratio >= 0 && *ratio <= 1)) return wrong("argument must be a number from 0 to 1");
  return std::string(words[0]);
}

// ---- notify-keyspace-events

Result<std::string> parse_events(Words words, const std::string&) {
  if (words.size() != 1) return wrong(kWrongCount);
  // A zero byte ends the word, as in Redis.
  const std::optional<uint32_t> flags = parse_event_flags(words[0].substr(0, words[0].find('\0')));
  if (!flags) return wrong("Invalid event class character. Use 'Ag$lshzxeKEtmdn'.");
  return event_letters(*flags);
}

void store_events(Settings& settings, std::string_view value) {
  settings.notify_events = parse_event_flags(value).value();
}

// With "auto", the two limits keep their different defaults.
void store_script_time_limit(Settings& settings, std::string_view value) {
  if (value != "auto") settings.script_time_limit_ms = settings.script_blocking_limit_ms = number_of<int64_t>(value);
}

// Clients expect a number from CONFIG GET.
std::string show_script_time_limit(const std::string& value) {
  return value == "auto" ? std::to_string(Settings().script_time_limit_ms) : value;
}

// Redis leaves out n beside A, although it counts.
std::string show_events(const std::string& value) {
  std::string shown = value;
  if (shown.starts_with('A')) std::erase(shown, 'n');
  return shown;
}

// ---- the rest

Fsync fsync_of(std::string_view value) {
  return value == "always" ? Fsync::kAlways : value == "no" ? Fsync::kNo : Fsync::kEverySecond;
}

// "nothing" came with Redis 7.2. The error is that of 7.0, which does not list it.
Result<std::string> parse_log_level(Words words, const std::string& old) {
  if (words.size() == 1 && same_word(words[0], "nothing")) return lower(words[0]);
  return parse_value(choice("loglevel", "", "debug verbose notice warning"), words, old, false);
}

// A forgotten unit must not make thousands of shards.
Result<std::string> parse_split_size(Words words, const std::string& old) {
  constexpr uint64_t kLeastBytes = 1 << 20;
  Result<std::string> value = parse_value(memory("shard-split-size", "", 0, kMaxLong), words, old, false);
  if (value && *value != "0" && number_of<uint64_t>(*value) < kLeastBytes)
    return wrong("argument must be 0, or at least 1mb");
  return value;
}

// A number of bytes, or -1. Unlike Valkey, it takes a unit too.
Result<std::string> parse_size_threshold(Words words, const std::string& old) {
  Result<std::string> bytes = parse_value(memory("threshold", "", 0, kMaxLong), words, old, false);
  return bytes ? bytes : parse_value(integer("threshold", "", -1, kMaxLong), words, old, false);
}

ReportedPrimary primary_of(std::string_view value) {
  if (value == "auto") return ReportedPrimary::kAuto;
  return value == "self" ? ReportedPrimary::kSelf : ReportedPrimary::kLeader;
}

LogLevel log_level_of(std::string_view value) {
  if (value == "debug") return LogLevel::kDebug;
  if (value == "verbose") return LogLevel::kVerbose;
  if (value == "nothing") return LogLevel::kNothing;
  return value == "warning" ? LogLevel::kWarning : LogLevel::kNotice;
}

using S = Settings;
using V = std::string_view;
constexpr uint32_t kFixed = kAtStartOnly;

constexpr Directive kDirectives[] = {
    choice("acl-pubsub-default", "resetchannels", "allchannels resetchannels",
           [](S& s, V v) { s.acl_all_channels = v == "allchannels"; }),
    with(text("acl-recovery-password", "", [](S& s, V v) { s.acl_recovery_password = v; }), kFixed | kHidden | kSecret),
    with(text("aclfile", "", [](S& s, V v) { s.acl_file = v; }), kFixed),
    integer("acllog-max-len", "128", 0, kMaxLong, [](S& s, V v) { s.acl_log_max_len = number_of<uint64_t>(v); }),
    integer("anti-entropy-interval", "60000", 0, kMaxInt,
            [](S& s, V v) { s.anti_entropy_interval_ms = number_of<int64_t>(v); }),
    choice("appendfsync", "everysec", "everysec always no", [](S& s, V v) { s.append_fsync = fsync_of(v); }),
    memory("backlog-limit", "4294967296", 1 << 20, kMaxLong,
           [](S& s, V v) { s.backlog_limit = number_of<uint64_t>(v); }),
    with(own("bind", "* -::*", parse_bind, store_bind), kListed | kFixedValue),
    integer("bulk-threshold", "8192", 0, kMaxInt, [](S& s, V v) { s.bulk_threshold = number_of<uint32_t>(v); }),
    {.name = "cache-memory",
     .kind = ValueKind::kAutoMemory,
     .initial = "auto",
     .low = 1 << 20,
     .high = kMaxLong,
     .store = [](S& s, V v) { s.cache_memory = number_of<uint64_t>(v); }},
    with(own("client-output-buffer-limit", "normal 0 0 0 slave 268435456 67108864 60 pubsub 33554432 8388608 60",
             parse_output_limits, store_output_limits),
         kListed),
    memory("client-query-buffer-limit", "1073741824", 1 << 20, kMaxLong,
           [](S& s, V v) { s.query_buffer_limit = number_of<uint64_t>(v); }),
    text("availability-zone", "", [](S& s, V v) { s.availability_zone = v.substr(0, v.find_first_of("\r\n")); }),
    with(own("cluster", "", parse_cluster, store_cluster), kFixed | kHidden | kListed | kRepeated),
    integer("cluster-announce-bus-port", "0", 0, 65535,
            [](S& s, V v) { s.announce_bus_port = number_of<uint16_t>(v); }),
    own("cluster-announce-hostname", "", parse_announced_host, [](S& s, V v) { s.announce_hostname = v; }),
    own("cluster-announce-ip", "", parse_announced_host, [](S& s, V v) { s.announce_ip = v; }),
    integer("cluster-announce-port", "0", 0, 65535, [](S& s, V v) { s.announce_port = number_of<uint16_t>(v); }),
    with(integer("cluster-port", "0", 0, 65535, [](S& s, V v) { s.cluster_port = number_of<uint16_t>(v); }), kFixed),
    with(integer("cluster-announce-redirect-port", "0", 0, 65535,
                 [](S& s, V v) { s.announce_redirect_port = number_of<uint16_t>(v); }),
         kFixed),
    with(yes_no("cluster-hold-upgrade", "no", [](S& s, V v) { s.holds_upgrade = v == "yes"; }), kFixed),
    with(yes_no("cluster-require-secret", "yes", [](S& s, V v) { s.cluster_requires_secret = v == "yes"; }), kFixed),
    choice("command-scope", "cluster", "node cluster", [](S& s, V v) { s.commands_cover_cluster = v == "cluster"; }),
    also_named(yes_no("cluster-replica-no-failover", "no", [](S& s, V v) { s.leads_last |= v == "yes"; }),
               "cluster-slave-no-failover"),
    integer("commandlog-large-reply-max-len", "128", 0, kMaxLong,
            [](S& s, V v) { s.large_reply_log.max_entries = number_of<uint64_t>(v); }),
    integer("commandlog-large-request-max-len", "128", 0, kMaxLong,
            [](S& s, V v) { s.large_request_log.max_entries = number_of<uint64_t>(v); }),
    own("commandlog-reply-larger-than", "1048576", parse_size_threshold,
        [](S& s, V v) { s.large_reply_log.threshold = number_of<int64_t>(v); }),
    own("commandlog-request-larger-than", "1048576", parse_size_threshold,
        [](S& s, V v) { s.large_request_log.threshold = number_of<int64_t>(v); }),
    with(own("consistency", "strong", parse_consistency_rules, store_consistency_rules),
         kListed | kRepeated | kByPattern),
    with(yes_no("daemonize", "no", [](S& s, V v) { s.daemonize = v == "yes"; }), kFixed),
    with(text("dir", "data", [](S& s, V v) { s.directory = v; }), kProtected),
    {.name = "dirty-memory",
     .kind = ValueKind::kAutoMemory,
     .initial = "auto",
     .low = 1 << 16,
     .high = kMaxLong,
     .store = [](S& s, V v) { s.dirty_memory = number_of<uint64_t>(v); }},
    with(choice("enable-debug-command", "no", "no yes local",
                [](S& s, V v) {
                  s.debug_access = v == "yes" ? Access::kYes : v == "local" ? Access::kLocal : Access::kNo;
                }),
         kFixed),
    with(integer("election-timeout", "150", 20, 60'000,
                 [](S& s, V v) { s.election_timeout_ms = number_of<int64_t>(v); }),
         kFixed),
    own("eventual-read-quorum", "QUORUM", parse_default_quorum,
        [](S& s, V v) { s.eventual_read_quorum = parse_quorum(v).value(); }),
    own("eventual-write-quorum", "QUORUM", parse_default_quorum,
        [](S& s, V v) { s.eventual_write_quorum = parse_quorum(v).value(); }),
    integer("health-max-backup-age", "0", 0, kMaxInt,
            [](S& s, V v) { s.health.max_backup_age_s = number_of<int64_t>(v); }),
    integer("health-max-lag", "60", 1, kMaxInt, [](S& s, V v) { s.health.max_lag_s = number_of<int64_t>(v); }),
    integer("health-max-sync-time", "2000", 1, kMaxInt,
            [](S& s, V v) { s.health.max_sync_ms = number_of<int64_t>(v); }),
    integer("health-min-certificate-days", "14", 0, 3650,
            [](S& s, V v) { s.health.min_certificate_days = number_of<int64_t>(v); }),
    integer("health-min-free-disk", "10", 0, 100,
            [](S& s, V v) { s.health.min_free_disk_percent = number_of<uint64_t>(v); }),
    with(integer("heartbeat", "20", 1, 10'000, [](S& s, V v) { s.heartbeat_ms = number_of<int64_t>(v); }), kFixed),
    yes_no("hide-user-data-from-log", "no", [](S& s, V v) { s.hides_keys_in_log = v == "yes"; }),
    memory("hint-limit", "1073741824", 0, kMaxLong, [](S& s, V v) { s.hint_limit = number_of<uint64_t>(v); }),
    integer("hot-key-sampling", "100", 0, 1'000'000, [](S& s, V v) { s.hot_key_sampling = number_of<uint32_t>(v); }),
    with(own("http-allowed-hosts", "", parse_host_patterns, [](S& s, V v) { s.http_allowed_hosts = split(v); }),
         kListed),
    memory("http-max-body-size", "8388608", 1024, 1 << 29,
           [](S& s, V v) { s.http_max_body_bytes = number_of<uint64_t>(v); }),
    with(integer("http-port", "0", 0, 65535, [](S& s, V v) { s.http_port = number_of<uint16_t>(v); }), kFixed),
    integer("http-timeout", "30", 1, kMaxInt, [](S& s, V v) { s.http_timeout_s = number_of<int64_t>(v); }),
    with(integer("io-threads", "", 1, 128, [](S& s, V v) { s.io_threads = number_of<unsigned>(v); }), kFixed),
    with(choice("journal-damage", "stop", "stop truncate",
                [](S& s, V v) {
                  s.journal_damage =
                      v == "truncate" ? lmdb_store::JournalDamage::kTruncate : lmdb_store::JournalDamage::kStop;
                }),
         kFixed | kOneStart),
    yes_no("jemalloc-bg-thread", "yes", [](S& s, V v) { s.background_purge = v == "yes"; }),
    memory("disk-reserve", "67108864", 0, kMaxLong, [](S& s, V v) { s.disk_reserve = number_of<uint64_t>(v); }),
    with(memory("journal-limit", "4294967296", 1 << 20, kMaxLong,
                [](S& s, V v) { s.journal_limit = number_of<uint64_t>(v); }),
         kFixed),
    with(memory("journal-min-segment-size", "1048576", 1 << 20, 1 << 30,
                [](S& s, V v) { s.journal_min_segment_bytes = number_of<uint64_t>(v) >> 12 << 12; }),
         kFixed),
    with(memory("journal-segment-size", "67108864", 1 << 20, 1 << 30,
                [](S& s, V v) { s.journal_segment_bytes = number_of<uint64_t>(v) >> 12 << 12; }),
         kFixed),
    integer("latency-monitor-threshold", "0", 0, kMaxLong,
            [](S& s, V v) { s.latency_threshold_ms = number_of<int64_t>(v); }),
    with(integer("lease-duration", "75", 1, 200, [](S& s, V v) { s.lease_ms = number_of<int64_t>(v); }), kFixed),
    yes_no("follower-reads", "yes", [](S& s, V v) { s.follower_reads = v == "yes"; }),
    with(yes_no("lease-reads", "yes", [](S& s, V v) { s.lease_reads = v == "yes"; }), kFixed),
    integer("lfu-decay-time", "1", 0, kMaxInt,
            [](S& s, V v) { s.eviction.lfu_decay_minutes = number_of<uint32_t>(v); }),
    integer("lfu-log-factor", "10", 0, kMaxInt, [](S& s, V v) { s.eviction.lfu_log_factor = number_of<uint32_t>(v); }),
    with(choice("log-format", "text", "text json legacy",
                [](S& s, V v) { s.log_format = v == "json" ? LogFormat::kJson : LogFormat::kText; }),
         kFixed),
    with(text("logfile", "", [](S& s, V v) { s.log_file = v; }), kFixed),
    own("loglevel", "notice", parse_log_level, [](S& s, V v) { s.log_level = log_level_of(v); }),
    with(integer("max-clock-skew", "500", 0, kMaxInt, [](S& s, V v) { s.max_clock_skew_ms = number_of<int64_t>(v); }),
         kFixed),
    integer("maxclients", "10000", 1, UINT32_MAX, [](S& s, V v) { s.max_clients = number_of<uint32_t>(v); }),
    memory("maxmemory", "0", 0, UINT64_MAX, [](S& s, V v) { s.eviction.max_bytes = number_of<uint64_t>(v); }),
    own("maxmemory-clients", "auto", parse_client_memory, [](S& s, V v) { s.max_client_memory = v; }),
    yes_no("maxmemory-evict-old-data", "no", [](S& s, V v) { s.eviction.evicts_old_data = v == "yes"; }),
    with(own("maxmemory-patterns", kAllKeysPattern, parse_eviction_patterns, store_eviction_patterns), kListed),
    choice("maxmemory-policy", "noeviction",
           "volatile-lru volatile-lfu volatile-random volatile-ttl allkeys-lru allkeys-lfu allkeys-random noeviction",
           [](S& s, V v) { s.eviction.set_policy(v); }),
    integer("maxmemory-samples", "5", 1, kMaxInt, [](S& s, V v) { s.eviction.samples = number_of<uint32_t>(v); }),
    yes_no("min-replicas-enforce-old-data", "no", [](S& s, V v) { s.min_replicas.enforces_on_old_data = v == "yes"; }),
    also_named(integer("min-replicas-max-lag", "10", 0, kMaxInt,
                       [](S& s, V v) { s.min_replicas.max_lag_s = number_of<int64_t>(v); }),
               "min-slaves-max-lag"),
    also_named(integer("min-replicas-to-write", "0", 0, kMaxInt,
                       [](S& s, V v) { s.min_replicas.replicas = number_of<uint32_t>(v); }),
               "min-slaves-to-write"),
    shown_as(own("notify-keyspace-events", "", parse_events, store_events), show_events),
    integer("once-ttl", "600000", 1000, kMaxInt, [](S& s, V v) { s.once_ttl_ms = number_of<uint32_t>(v); }),
    integer("overload-timeout", "10000", 0, kMaxInt, [](S& s, V v) { s.overload_timeout_ms = number_of<int64_t>(v); }),
    with(text("pidfile", "", [](S& s, V v) { s.pid_file = v; }), kFixed),
    choice("pipeline-order", "connection", "connection key strong shard",
           [](S& s, V v) { s.pipeline_order = parse_pipeline_order(v).value(); }),
    with(integer("port", "6379", 0, 65535, [](S& s, V v) { s.port = number_of<uint16_t>(v); }), kFixedValue),
    yes_no("protected-mode", "yes", [](S& s, V v) { s.protected_mode = v == "yes"; }),
    memory("proto-inline-max-size", "65536", 1024, 1 << 30,
           [](S& s, V v) { s.proto_inline_max_bytes = number_of<uint64_t>(v); }),
    memory("proto-max-bulk-len", "67108864", 1 << 20, static_cast<int64_t>(kMaxValueBytes),
           [](S& s, V v) { s.proto_max_bulk_bytes = number_of<uint64_t>(v); }),
    with(integer("read-threads", "8", 1, 64, [](S& s, V v) { s.read_threads = number_of<unsigned>(v); }), kFixed),
    with(integer("redirect-port", "0", 0, 65535, [](S& s, V v) { s.redirect_port = number_of<uint16_t>(v); }), kFixed),
    with(own("rename-command", "", parse_renaming, store_renamings), kFixed | kHidden | kRepeated),
    integer("renewal-timeout", "86400000", 0, kMaxInt, [](S& s, V v) { s.renewal_timeout_ms = number_of<int64_t>(v); }),
    also_named(integer("replica-priority", "100", 0, kMaxInt, [](S& s, V v) { s.leads_last |= v == "0"; }),
               "slave-priority"),
    choice("reported-primary", "auto", "auto self leader", [](S& s, V v) { s.reported_primary = primary_of(v); }),
    with(text("requirepass", "", [](S& s, V v) { s.require_pass = v; }), kSecret),
    with(own("resolve", "", parse_resolutions, store_resolutions), kListed | kRepeated | kByPattern),
    // It has no effect, but stays shared, because the map of an upgraded cluster may hold it.
    yes_no("retry-safe-errors", "no", [](S&, V) {}),
    memory("script-memory-limit", "536870912", 4 << 20, 1 << 30,
           [](S& s, V v) { s.script_memory_limit = number_of<uint64_t>(v); }),
    {.name = "script-time-limit",
     .kind = ValueKind::kAutoInteger,
     .initial = "auto",
     .low = 100,
     .high = kMaxInt,
     .store = store_script_time_limit,
     .show = show_script_time_limit},
    with(own("sentinel", "", parse_sentinel, store_sentinel), kFixed | kHidden | kListed | kRepeated),
    with(integer("sentinel-port", "0", 0, 65535, [](S& s, V v) { s.sentinel_port = number_of<uint16_t>(v); }), kFixed),
    integer("scrub-interval", "86400000", 1, kMaxLong, [](S& s, V v) { s.scrub_interval_ms = number_of<int64_t>(v); }),
    memory("scrub-rate", "8388608", 0, kMaxLong, [](S& s, V v) { s.scrub_rate = number_of<uint64_t>(v); }),
    own("shard-split-size", "0", parse_split_size, [](S& s, V v) { s.shard_split_size = number_of<uint64_t>(v); }),
    with(integer("shards", "1", 1, kSlots, [](S& s, V v) { s.shards = number_of<uint32_t>(v); }), kFixed),
    yes_no("cluster-relay", "yes", [](S& s, V v) { s.cluster_relay = v == "yes"; }),
    yes_no("sloppy", "yes", [](S& s, V v) { s.sloppy = v == "yes"; }),
    also_named(integer("slowlog-log-slower-than", "10000", -1, kMaxLong,
                       [](S& s, V v) { s.slow_log.threshold = number_of<int64_t>(v); }),
               "commandlog-execution-slower-than"),
    also_named(integer("slowlog-max-len", "128", 0, kMaxLong,
                       [](S& s, V v) { s.slow_log.max_entries = number_of<uint64_t>(v); }),
               "commandlog-slow-execution-max-len"),
    with(integer("stall-timeout", "3000", 0, 600'000, [](S& s, V v) { s.stall_timeout_ms = number_of<int64_t>(v); }),
         kFixed),
    integer("strong-timeout", "5000", 0, kMaxInt, [](S& s, V v) { s.strong_timeout_ms = number_of<int64_t>(v); }),
    with(choice("supervised", "no", "upstart systemd auto no",
                [](S& s, V v) { s.supervised = v == "systemd" || v == "auto"; }),
         kFixed),
    with(yes_no("syslog-enabled", "no", [](S& s, V v) { s.syslog.enabled = v == "yes"; }), kFixed),
    with(choice("syslog-facility", "local0", "user local0 local1 local2 local3 local4 local5 local6 local7",
                [](S& s, V v) { s.syslog.facility = v; }),
         kFixed),
    with(text("syslog-ident", "redis", [](S& s, V v) { s.syslog.ident = v; }), kFixed),
    with(integer("tcp-backlog", "511", 0, kMaxInt, [](S& s, V v) { s.tcp_backlog = number_of<int>(v); }), kFixed),
    integer("tcp-keepalive", "300", 0, kMaxInt, [](S& s, V v) { s.tcp_keepalive_s = number_of<int>(v); }),
    integer("timeout", "0", 0, kMaxInt, [](S& s, V v) { s.timeout_s = number_of<int64_t>(v); }),
    with(text("trace-endpoint", "", [](S& s, V v) { s.trace_endpoint = v; }), kFixed),
    with(choice("trace-format", "otlp", "otlp zipkin", [](S& s, V v) { s.trace_as_zipkin = v == "zipkin"; }), kFixed),
    own("trace-sample-ratio", "0.001", parse_ratio,
        [](S& s, V v) { s.trace_sample_ratio = resp::parse_double(v).value(); }),
    integer("tracking-table-max-keys", "1000000", 0, kMaxLong,
            [](S& s, V v) { s.tracking_table_max_keys = number_of<uint64_t>(v); }),
    with(text("unixsocket", "", [](S& s, V v) { s.unix_socket = v; }), kFixed),
    with(text("unixsocketgroup", "", [](S& s, V v) { s.unix_socket_group = v; }), kFixed),
    with({.name = "unixsocketperm",
          .kind = ValueKind::kOctal,
          .initial = "0",
          .high = 0777,
          .store = [](S& s, V v) { s.unix_socket_mode = number_of<mode_t>(v, 8); }},
         kFixed),
    with(own("user", "", parse_user_lines, [](S& s, V v) { s.user_lines = rules_of(v); }),
         kFixed | kHidden | kListed | kRepeated),
};

}  // namespace

bool Directive::is_shared() const {
  // These describe one machine, its addresses or its log.
  constexpr std::string_view kOwn[] = {
      "availability-zone",  "cache-memory",           "dirty-memory", "disk-reserve",
      "http-allowed-hosts", "jemalloc-bg-thread",     "loglevel",     "maxclients",
      "maxmemory-clients",  "protected-mode",         "scrub-rate",   "cluster-replica-no-failover",
      "replica-priority",   "hide-user-data-from-log"};
  return !means_nothing() && (flags & (kAtStartOnly | kProtected | kFixedValue | kHidden | kSecret)) == 0 &&
         !name.starts_with("tls-") && !name.starts_with("cluster-announce-") && !std::ranges::contains(kOwn, name);
}

std::string override_rules(const std::string& value, const std::string& added) {
  using Rule = std::vector<std::string>;
  // The default level has no pattern, and its last rule wins anyway.
  const auto has_pattern = [](const Rule& rule) {
    return rule.size() >= 2 && (parse_level(rule[1]) || parse_policy(rule[1]));
  };
  std::vector<Rule> rules = rules_of(value);
  for (Rule& rule : rules_of(added)) {
    const auto earlier = std::find_if(rules.begin(), rules.end(), [&](const Rule& other) {
      return has_pattern(rule) && has_pattern(other) && other[0] == rule[0];
    });
    (earlier != rules.end() ? *earlier : rules.emplace_back()) = std::move(rule);
  }
  std::string text;
  for (const Rule& rule : rules) text += (text.empty() ? "" : " ; ") + join_words(views_of(rule));
  return text;
}

std::span<const Directive> own_directives() { return kDirectives; }

}  // namespace capstan
