// What the server can be told: one immutable snapshot of all directives the runtime reads. Names and defaults are
// redis.conf's (7.0) where Redis has the directive. A change at run time makes a new snapshot (Node::publish); every
// worker goes on with its old one until it takes the new one over between two commands.
#pragma once

#include <sys/types.h>

#include <cstdint>
#include <memory>
#include <optional>
#include <string>
#include <utility>
#include <vector>

#include "cluster/map/nodes.h"
#include "cluster/net/peer_certificate.h"
#include "cluster/net/tls_context.h"
#include "formats/protocol/resolve_rule.h"
#include "lmdb-store/journal/journal_recovery.h"
#include "server/config/eviction_options.h"
#include "server/config/file_secret.h"
#include "server/config/listener.h"
#include "server/config/min_replicas_options.h"
#include "server/config/sentinel_options.h"
#include "server/memory/request_limit.h"
#include "server/process/log.h"
#include "server/stats/command_log.h"
#include "server/table/level.h"

namespace capstan {

struct TlsContexts;

enum class Fsync : uint8_t { kAlways, kEverySecond, kNo };
// Who may use a command that does harm in wrong hands; kLocal: clients of this machine.
enum class Access : uint8_t { kNo, kYes, kLocal };

// Which nodes tell valkey-glide and StackExchange.Redis that they are the primary.
enum class ReportedPrimary : uint8_t { kAuto, kSelf, kLeader };

// client-output-buffer-limit of one class of clients; 0: no limit.
struct OutputLimit {
  uint64_t hard_bytes = 0;
  uint64_t soft_bytes = 0;
  int64_t soft_seconds = 0;
};

// maxmemory-clients: bounds on the memory of all connections together.
struct ClientMemoryLimits {
  uint64_t stalled_bytes = UINT64_MAX;  // above it, stalled clients are closed
  uint64_t shared_bytes = UINT64_MAX;   // above it, not counting the largest client, active ones are closed too
  uint64_t hard_bytes = UINT64_MAX;     // the same with the largest client
};

// Of one of the logs of COMMANDLOG.
struct CommandLogLimits {
  int64_t threshold = -1;  // negative: nothing is logged
  uint64_t max_entries = 128;
};

// The thresholds of the health checks.
struct HealthLimits {
  int64_t max_backup_age_s = 0;  // 0: no backups are expected
  int64_t max_lag_s = 60;
  int64_t max_sync_ms = 2000;
  int64_t min_certificate_days = 14;
  uint64_t min_free_disk_percent = 10;
};

struct Settings {
  // --- fixed at start
  std::vector<std::string> bind = {"*", "-::*"};  // "-": not being able to bind it is no error; "*", "::*": any
  uint16_t port = 6379;                           // 0: no TCP
  int tcp_backlog = 511;
  std::string unix_socket;  // empty: none
  mode_t unix_socket_mode = 0;
  std::string unix_socket_group;  // empty: that of the process
  uint16_t redirect_port = 0;     // 0: none
  uint16_t sentinel_port = 0;     // 0: none
  uint16_t announce_redirect_port = 0;
  uint16_t tls_port = 0;
  uint16_t tls_redirect_port = 0;
  uint16_t tls_sentinel_port = 0;
  uint16_t tls_http_port = 0;
  SentinelOptions sentinel;
  uint16_t http_port = 0;      // 0: no HTTP
  std::string trace_endpoint;  // the collector's URL; empty: no tracing
  bool trace_as_zipkin = false;
  std::string directory = "data";
  unsigned io_threads = 1;
  uint32_t shards = 1;
  uint64_t backlog_limit = 4ull << 30;
  int64_t renewal_timeout_ms = 86'400'000;
  uint64_t disk_reserve = 64 << 20;
  uint64_t journal_limit = 4ull << 30;
  uint64_t journal_min_segment_bytes = 1ull << 20;
  uint64_t journal_segment_bytes = 64ull << 20;
  lmdb_store::JournalDamage journal_damage = lmdb_store::JournalDamage::kStop;
  unsigned read_threads = 8;
  LogFormat log_format = LogFormat::kText;
  SyslogOptions syslog;
  bool daemonize = false;
  bool supervised = false;                                            // by systemd: it is told when the server is ready
  std::string pid_file;                                               // empty: none
  std::string log_file;                                               // empty: standard output
  Access debug_access = Access::kNo;                                  // enable-debug-command
  std::vector<std::pair<std::string, std::string>> renamed_commands;  // to "": the command is taken away
  std::vector<FileSecret> padded_passwords;                           // from files with white space around the password
  std::vector<size_t> secrets_from_files;                    // directive numbers; CONFIG REWRITE leaves them alone
  std::string config_file;                                   // absolute; empty: none
  ResolveRules resolutions;                                  // `resolve …` directives, first match wins
  std::vector<std::string> cluster_lines;                    // the words of the `cluster …` directives
  std::optional<cluster::Nodes> cluster;                     // with the map's nodes; nullopt: a single node
  std::optional<std::vector<std::string>> forced_survivors;  // --force-new-cluster, and the nodes it names
  bool tls_cluster = false;                                  // the nodes talk to each other over TLS
  bool cluster_requires_secret = true;                       // if the cluster port listens beyond loopback
  bool holds_upgrade = false;
  bool is_command_scope_unset = false;  // the cluster map supplies its default
  uint16_t cluster_port = 0;            // to listen on; 0: as in the list of nodes
  int64_t heartbeat_ms = 20;
  int64_t election_timeout_ms = 150;  // the shorter; the longer is twice as long
  int64_t stall_timeout_ms = 3000;
  int64_t lease_ms = 75;
  bool lease_reads = true;
  bool follower_reads = true;

  // --- ACL
  std::vector<std::vector<std::string>> user_lines;  // each a name and its rules
  std::string acl_file;                              // empty: none
  std::string acl_recovery_password;                 // empty: no recovery user
  bool acl_all_channels = false;                     // acl-pubsub-default
  uint64_t acl_log_max_len = 128;

  // --- may change at run time
  Fsync append_fsync = Fsync::kEverySecond;
  uint64_t cache_memory = 0;  // bytes of rows in memory, of all shards together; 0: the keyspace's own default
  uint64_t dirty_memory = 0;  // of these, bytes of changed rows from which a flush starts; 0: the same
  bool background_purge = true;
  uint64_t machine_memory = 0;  // bytes that the process may use; 0: not known
  RequestLimit request_limit;   // follows from it
  EvictionOptions eviction;
  MinReplicasOptions min_replicas;
  uint64_t tracking_table_max_keys = 1'000'000;  // 0: no limit
  LogLevel log_level = LogLevel::kNotice;
  bool hides_keys_in_log = false;  // hide-user-data-from-log
  uint32_t max_clients = 10000;
  bool commands_cover_cluster = false;  // command-scope
  int64_t timeout_s = 0;                // of idle clients; 0: never
  int tcp_keepalive_s = 300;
  // cluster-announce-*; empty or 0: as in the list of nodes
  std::string announce_ip;
  std::string announce_hostname;
  uint16_t announce_port = 0;
  uint16_t announce_bus_port = 0;
  uint16_t announce_tls_port = 0;
  uint16_t announce_tls_redirect_port = 0;
  std::string availability_zone;
  bool leads_last = false;  // replica-priority 0, or cluster-replica-no-failover
  cluster::TlsOptions tls;
  std::shared_ptr<const TlsContexts> tls_contexts;  // set by load_tls() before the node starts
  bool tls_replication = false;
  cluster::CertificateField tls_user_field = cluster::CertificateField::kNone;  // tls-auth-clients-user
  int64_t tls_reload_interval_ms = 0;                                           // 0: only on request
  int64_t tls_handshake_timeout_ms = 10'000;
  bool protected_mode = true;
  std::string require_pass;
  std::vector<std::string> http_allowed_hosts;  // glob patterns, in lower case
  uint64_t http_max_body_bytes = 8 << 20;
  int64_t http_timeout_s = 30;
  double trace_sample_ratio = 0.001;
  HealthLimits health;
  uint32_t hot_key_sampling = 100;  // on a busy worker, one command in so many is sampled; 0: none
  uint64_t proto_max_bulk_bytes = 64ull << 20;
  uint64_t proto_inline_max_bytes = 64 << 10;
  uint64_t query_buffer_limit = 1ull << 30;
  ReportedPrimary reported_primary = ReportedPrimary::kAuto;
  std::string max_client_memory = "auto";  // or bytes, or a percentage of maxmemory
  ClientMemoryLimits client_memory;        // what that means on this machine
  OutputLimit output_limit_normal;
  OutputLimit output_limit_pubsub = {32 << 20, 8 << 20, 60};
  int64_t script_time_limit_ms = 15000;
  int64_t script_blocking_limit_ms = 5000;  // of a script that cannot pause
  uint64_t script_memory_limit = 512ull << 20;
  CommandLogLimits slow_log = {10000};             // microseconds
  CommandLogLimits large_request_log = {1 << 20};  // bytes
  CommandLogLimits large_reply_log = {1 << 20};
  int64_t latency_threshold_ms = 0;  // 0: no latency monitor
  uint32_t notify_events = 0;        // notify-keyspace-events (event.h)
  int64_t anti_entropy_interval_ms = 60'000;
  int64_t scrub_interval_ms = 86'400'000;
  uint64_t scrub_rate = 8 << 20;  // bytes per second
  int64_t max_clock_skew_ms = 500;
  int64_t strong_timeout_ms = 5000;  // how long a STRONG command waits for a leader, and for its answer
  uint32_t once_ttl_ms = 600'000;
  int64_t overload_timeout_ms = 10000;  // after which a parked write is answered -OVERLOADED
  PipelineOrder pipeline_order = PipelineOrder::kConnection;
  uint32_t bulk_threshold = 8192;  // elements; 0: commands never work in slices
  Quorum eventual_write_quorum = {Quorum::Kind::kQuorum};
  Quorum eventual_read_quorum = {Quorum::Kind::kQuorum};
  bool cluster_relay = true;         // links between two nodes may go through a third
  bool sloppy = true;                // fallback nodes store hints, which count towards W
  uint64_t hint_limit = 1ull << 30;  // bytes, of all shards together
  uint64_t shard_split_size = 0;     // bytes; 0: shards are not split automatically
  LevelPolicy levels;                // `consistency …` directives

  // What CONFIG GET shows, by directive_number(); empty in settings that no configuration made.
  std::vector<std::string> values;

  bool has_tls_port() const { return (tls_port | tls_redirect_port | tls_sentinel_port | tls_http_port) != 0; }
  const CommandLogLimits& command_log(CommandLogKind kind) const {
    if (kind == CommandLogKind::kSlow) return slow_log;
    return kind == CommandLogKind::kLargeRequest ? large_request_log : large_reply_log;
  }
  // The port that identifies the node.
  uint16_t main_port() const { return port != 0 ? port : tls_port; }
  // The zone by which clients choose a near node. It may be empty.
  std::string reported_zone() const {
    const cluster::Node* const self = cluster ? cluster->find(cluster->me) : nullptr;
    return availability_zone.empty() && self != nullptr ? self->zone : availability_zone;
  }
  // The name under which SENTINEL reports the master.
  std::string master_name() const {
    if (!sentinel.master_name.empty()) return sentinel.master_name;
    return cluster ? cluster->cluster_name : cluster::Nodes().cluster_name;
  }
};

using SettingsSnapshot = std::shared_ptr<const Settings>;

}  // namespace capstan
