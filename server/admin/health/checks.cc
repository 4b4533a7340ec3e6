#include "server/admin/health/checks.h"

#include <absl/strings/escaping.h>
#include <absl/strings/str_cat.h>
#include <absl/strings/str_join.h>
#include <absl/strings/str_replace.h>
#include <absl/time/time.h>

#include <algorithm>

#include "server/admin/node_report.h"
#include "server/config/tls_contexts.h"

namespace capstan::health {
namespace {

using absl::StrCat;
using Role = backup::TargetState::Role;

void add_finding(Findings& findings, const std::string& subject, std::string message,
                 std::optional<ShardId> shard = {}) {
  Finding& finding = findings[subject];
  finding.message = std::move(message);
  finding.may_be_stale = false;
  if (shard) finding.shards.insert(*shard);
}

std::string minute_text(int64_t unix_s) {
  return absl::FormatTime("%Y-%m-%d %H:%M UTC", absl::FromUnixSeconds(unix_s), absl::UTCTimeZone());
}

// The message continues "node n1 ".
void report_own(const NodeReport& report, Findings& findings, const std::string& message,
                std::optional<ShardId> shard = {}) {
  add_finding(findings, report.name,
              (report.topology.clustered() ? "node " + report.name + ' ' : "the node ") + message, shard);
}

// For state that all replicas of a shard have.
void report_replicated(const ShardReport& replica, Findings& findings, const std::string& subject,
                       std::string message) {
  Finding& finding = findings[subject];
  finding.message = std::move(message);
  finding.may_be_stale &= !replica.leads;
}

bool has_leader(const NodeReport& report, const ShardStatus& shard) {
  const Topology::Member* const leader = report.topology.leader(shard);
  return shard.leads || (leader != nullptr && !leader->failing);
}

// ---- nodes and links

void find_refused_links(const NodeReport& report, Findings& findings) {
  for (const auto& [node, why] : report.refusals)
    add_finding(findings, node,
                StrCat("node ", node, " answers, but its handshake with ", report.name, " fails (", why, ")"));
}

void find_unfinished_rotation(const NodeReport& report, Findings& findings) {
  if (!report.secret_error.empty()) {
    report_own(report, findings, "has kept its old cluster secret: " + report.secret_error);
  } else if (!report.awaited_for_secret.empty()) {
    report_own(report, findings,
               "still accepts the old cluster secret, and waits for " + absl::StrJoin(report.awaited_for_secret, ", "));
  }
}

void find_down_nodes(const NodeReport& report, Findings& findings) {
  for (const Topology::Member& member : report.topology.members()) {
    if (member.failing) add_finding(findings, member.node->name, "node " + member.node->name + " has failed");
  }
}

void find_relayed_links(const NodeReport& report, Findings& findings) {
  for (const auto& [node, relay] : report.relays) {
    const std::string pair = std::min(node, report.name) + " and " + std::max(node, report.name);
    add_finding(findings, pair, StrCat("nodes ", pair, " reach each other only through ", relay));
  }
}

void find_clock_skew(const NodeReport& report, Findings& findings) {
  for (const auto& [node, lead_ms] : report.clock_leads) {
    if (lead_ms <= report.settings->max_clock_skew_ms) continue;
    add_finding(findings, node,
                StrCat("the clock of node ", node, " is ", lead_ms, " ms ahead of that of ", report.name));
  }
}

void find_policy_mismatch(const NodeReport& report, Findings& findings) {
  if (report.nodes_with_other_policies.empty()) return;
  add_finding(findings, "",
              "the resolve rules of " + report.name + " differ from those of " + report.nodes_with_other_policies);
}

// ---- replication

void find_missing_leaders(const NodeReport& report, Findings& findings) {
  for (const ShardStatus& shard : report.topology.shards()) {
    if (!has_leader(report, shard)) add_finding(findings, "", "{shards} {has} no leader", shard.id);
  }
}

void find_lagging_replicas(const NodeReport& report, Findings& findings) {
  constexpr int64_t kNotableSyncMs = 100;
  const std::string cause = report.disk.slowest_sync_ms >= kNotableSyncMs
                                ? StrCat(", with syncs of ", report.disk.slowest_sync_ms, " ms")
                                : "";
  for (const ShardStatus& shard : report.topology.shards()) {
    if (shard.catching_up && has_leader(report, shard))
      report_own(report, findings, "is catching up in {shards}" + cause, shard.id);
  }
}

void find_diverged_replicas(const NodeReport& report, Findings& findings) {
  for (const ShardStatus& shard : report.topology.shards()) {
    if (shard.leads && shard.repair.has_unresolved_buckets)
      add_finding(findings, "", "the replicas of {shards} differ, and no majority agrees", shard.id);
  }
}

// With a leader, weak writes settle within moments.
void find_unsettled_writes(const NodeReport& report, Findings& findings) {
  const uint64_t half_limit = report.settings->backlog_limit / report.topology.slot_table().size() / 2;
  for (const ShardStatus& shard : report.topology.shards()) {
    if (shard.backlog_bytes > (has_leader(report, shard) ? half_limit : 0))
      report_own(report, findings, "has weak writes in {shards} that no majority has confirmed", shard.id);
  }
}

void find_delayed_expiry(const NodeReport& report, Findings& findings) {
  for (const ShardStatus& shard : report.topology.shards()) {
    if (!shard.expiry_awaits_site) continue;
    report_own(
        report, findings,
        StrCat(
            "keeps expired keys in {shards} that an absent data centre may have renewed, for up to renewal-timeout (",
            report.settings->renewal_timeout_ms, " ms)"),
        shard.id);
  }
}

void find_hints(const NodeReport& report, Findings& findings) {
  for (const ShardStatus& shard : report.topology.shards()) {
    if (shard.quorums.hints > 0) report_own(report, findings, "has undelivered hints for {shards}", shard.id);
  }
}

void find_too_few_replicas(const NodeReport& report, Findings& findings) {
  for (const ShardReport& replica : report.replicas()) {
    if (replica.lacks_min_replicas)
      report_own(report, findings, "takes no writes in {shards}, because of its min-replicas-to-write", replica.id);
  }
}

// With `sloppy yes`, hints on other nodes count towards the W of a weak write.
bool exceeds_replicas(const NodeReport& report, const BasicConsistency& level, size_t replicas) {
  const auto exceeds = [](const Quorum& quorum, size_t most) {
    return quorum.kind == Quorum::Kind::kNumber && quorum.number > most;
  };
  const bool counts_hints = report.map && report.settings->sloppy && level.level != Level::kStrong;
  return exceeds(level.read, replicas) || exceeds(level.write, counts_hints ? report.map->nodes.size() : replicas);
}

// Names the first setting whose quorum needs more replicas, or returns nothing.
std::string impossible_quorum(const NodeReport& report, size_t replicas) {
  const Settings& settings = *report.settings;
  BasicConsistency defaults{Level::kEventual};
  defaults.write = settings.eventual_write_quorum;
  defaults.read = settings.eventual_read_quorum;
  if (report.map && exceeds_replicas(report, defaults, replicas)) return "a default EVENTUAL quorum";
  if (exceeds_replicas(report, settings.levels.fallback(), replicas)) return "a default level with a quorum";
  for (const LevelPolicy::Rule& rule : settings.levels.patterns()) {
    if (exceeds_replicas(report, rule.consistency, replicas)) return "a consistency rule with a quorum";
  }
  for (const auto& [user, level] : report.login_levels) {
    if (exceeds_replicas(report, level, replicas)) return "the login " + absl::CHexEscape(user) + " with a quorum";
  }
  return {};
}

void find_impossible_quorums(const NodeReport& report, Findings& findings) {
  std::map<size_t, std::vector<ShardId>> by_replicas;
  if (report.map) {
    for (const auto& [id, shard] : report.map->shards) by_replicas[shard.replicas.size()].push_back(id);
  } else if (!report.settings->cluster) {
    for (const ShardReport& replica : report.replicas()) by_replicas[1].push_back(replica.id);
  }
  for (const auto& [replicas, shards] : by_replicas) {
    const std::string setting = impossible_quorum(report, replicas);
    if (setting.empty()) continue;
    for (const ShardId id : shards)
      report_own(report, findings, "has " + setting + " above the replicas of {shards}", id);
  }
}

void find_small_groups(const NodeReport& report, Findings& findings) {
  constexpr int kFewestTolerantVoters = 3;
  if (!report.map) return;
  for (const auto& [id, shard] : report.map->shards) {
    if (std::min(std::ranges::count_if(shard.replicas, &cluster::PlacedReplica::voter),
                 std::ranges::count_if(shard.target, &cluster::PlacedReplica::voter)) < kFewestTolerantVoters)
      add_finding(findings, "", "{shards} {has} fewer than three voters, so one failure stops STRONG commands", id);
  }
}

// A node needs room for the copy that it receives, and the source of a split or merge needs room in its journal.
void find_moves_without_space(const NodeReport& report, Findings& findings) {
  const bool is_full = report.any_worker.is_disk_full;
  if (!is_full && !report.any_worker.is_in_reserve) return;
  const auto add = [&](const std::string& kind, ShardId shard, std::string_view remedy) {
    const std::string subject = kind + " on " + report.name;
    add_finding(findings, subject,
                "the " + kind + " of {shards} lacks disk space" + (report.map ? " on node " + report.name : ""), shard);
    findings[subject].remedy = remedy;
  };
  const auto holds = [&report](ShardId id) {
    return !report.map || (report.map->shards.contains(id) && report.map->shards.at(id).find(report.name));
  };
  if (const auto& transfer = report.transfer; transfer && transfer->phase != cluster::TransferPhase::kAcquired &&
                                              transfer->phase != cluster::TransferPhase::kErasing &&
                                              (holds(transfer->target) || (is_full && holds(transfer->source)))) {
    // The copy of a merge is among the target's own keys, so deleting it takes records in the journal.
    const bool can_delete = !transfer->merges || !report.has_full_journal();
    if (transfer->phase != cluster::TransferPhase::kCancelling) {
      add(transfer->merges ? "merge" : "split", transfer->source,
          can_delete ? "Enlarge the volume, or run CAPSTAN CANCEL, which deletes the copy."
                     : "Enlarge the volume, or remove other programs' files from it. CAPSTAN CANCEL is accepted, but "
                       "deleting the copy needs room in the journal.");
    } else if (!can_delete) {
      add("cancellation of the merge", transfer->source,
          "Enlarge the volume, or remove other programs' files from it. The cancellation then ends by itself.");
    }
  }
  if (!report.map) return;
  for (const auto& [id, shard] : report.map->shards) {
    if (!shard.at_target() && cluster::replica_on(shard.target, report.name))
      add("move", id, "Enlarge the volume, or move the replica to another node. CAPSTAN REBALANCE takes a move back.");
  }
}

// Each phase needs all participants, and a split or merge needs all nodes until its slots have moved.
void find_blocked_moves(const NodeReport& report, Findings& findings) {
  find_moves_without_space(report, findings);
  if (!report.map) return;
  const std::optional<cluster::SlotTransfer>& transfer = report.map->layout.transfer;
  for (const Topology::Member& member : report.topology.members()) {
    const std::string& name = member.node->name;
    if (!member.failing) continue;
    for (const auto& [id, shard] : report.map->shards) {
      const bool moves = !shard.at_target() && (shard.find(name) || cluster::replica_on(shard.target, name));
      if (moves || (transfer && transfer->source == id && transfer->phase <= cluster::TransferPhase::kAcquired))
        add_finding(findings, name, "a move, split or merge of {shards} waits for node " + name, id);
    }
  }
}

void find_doubtful_transactions(const NodeReport& report, Findings& findings) {
  constexpr uint64_t kLongestNormalMs = 10'000;
  if (report.figures["oldest_in_doubt_seconds"] > kLongestNormalMs)
    report_own(report, findings, "keeps keys locked for a transaction that has been in doubt for over 10 s");
}

// ---- backups, standbys and imports

void find_incomplete_restores(const NodeReport& report, Findings& findings) {
  for (const ShardReport& replica : report.replicas()) {
    if (replica.feed.loading || replica.control.target.role == Role::kRestore)
      report_replicated(replica, findings, "", "a restore or a standby's copy is incomplete");
  }
}

void find_unfinished_imports(const NodeReport& report, Findings& findings) {
  std::map<std::string, rdb::UnfinishedImport> by_source;
  for (const ShardReport& replica : report.replicas()) {
    for (const rdb::UnfinishedImport& of_shard : replica.imports) {
      rdb::UnfinishedImport& all = by_source.emplace(of_shard.source, of_shard).first->second;
      all.merge(of_shard);
      report_replicated(replica, findings, all.source, all.describe());
    }
  }
}

void find_lag(const NodeReport& report, Findings& findings, const char* what, int64_t backup::FeedStats::*lag_ms) {
  int64_t longest_ms = 0;
  for (const ShardReport& replica : report.replicas()) {
    longest_ms = std::max(longest_ms, replica.feed.*lag_ms);
    if (replica.feed.*lag_ms > report.settings->health.max_lag_s * 1000)
      report_replicated(replica, findings, "", StrCat(what, " is ", longest_ms / 1000, " s behind"));
  }
}

void find_archive_lag(const NodeReport& report, Findings& findings) {
  find_lag(report, findings, "the archive", &backup::FeedStats::archive_lag_ms);
}

// Without any backup, the age counts from the node's start, so that a new cluster has time for its first one.
void find_overdue_backup(const NodeReport& report, Findings& findings) {
  const int64_t limit_ms = report.settings->health.max_backup_age_s * 1000;
  auto replicas = report.replicas();
  const auto replica = std::ranges::find(replicas, 0, &ShardReport::id);
  const auto is_catching_up = [](const ShardStatus& shard) { return shard.id == 0 && shard.catching_up; };
  if (limit_ms == 0 || replica == replicas.end() || std::ranges::any_of(report.topology.shards(), is_catching_up))
    return;
  const int64_t last_ms = replica->feed.last_backup_ms;
  if ((last_ms == 0 ? report.uptime_ms : report.now_ms - last_ms) <= limit_ms) return;
  if (last_ms == 0) return add_finding(findings, "", "no complete backup is known");
  report_replicated(*replica, findings, "", "the last complete backup is from " + minute_text(last_ms / 1000));
}

void find_export_lag(const NodeReport& report, Findings& findings) {
  find_lag(report, findings, "an export", &backup::FeedStats::export_lag_ms);
}

void find_standby_lag(const NodeReport& report, Findings& findings) {
  find_lag(report, findings, "this standby", &backup::FeedStats::standby_lag_ms);
  for (const ShardReport& replica : report.replicas()) {
    if (replica.feed.standby && !replica.feed.loading && replica.control.target.cursors.empty())
      report_replicated(replica, findings, "",
                        "this cluster refuses writes: an export has fenced it, or it is a standby that has no copy of "
                        "a source yet");
  }
}

// ---- resources

void find_damage(const NodeReport& report, Findings& findings) {
  for (const ShardReport& replica : report.replicas()) {
    if (replica.stats.figures["lmdb_damaged_shards"] != 0)
      report_own(report, findings, "has damaged data in {shards}", replica.id);
  }
}

void find_missing_files(const NodeReport& report, Findings& findings) {
  if (report.any_worker.lacks_files) report_own(report, findings, "runs on files that were deleted or moved");
}

std::string disk_usage_text(const NodeReport& report) {
  uint64_t data = 0, reusable = 0, feed = 0;
  std::set<std::string> readers;
  const uint64_t journal = report.figures["aof_current_size"];
  for (const ShardReport& replica : report.replicas()) {
    data += replica.stats.file_bytes;
    reusable += replica.stats.reusable_bytes;
    feed += replica.feed.buffer_bytes;
    for (const backup::Subscriber& reader : replica.control.subscribers) {
      if (reader.expires_ms > report.now_ms) readers.insert('"' + absl::CHexEscape(reader.name.substr(0, 64)) + '"');
    }
  }
  const uint64_t other = report.disk.used_bytes - std::min(report.disk.used_bytes, data + journal + feed);
  return StrCat("; in MiB: data files ", data >> 20, " (", reusable >> 20, " reusable), journal ", journal >> 20,
                ", change feed ", feed >> 20, readers.empty() ? "" : " (kept for " + absl::StrJoin(readers, ", ") + ")",
                ", other files ", other >> 20);
}

// Whether each shard of this node has another leader, and keeps a majority without this node.
bool is_replaceable(const NodeReport& report) {
  return report.map && std::ranges::all_of(report.topology.shards(), [&report](const ShardStatus& shard) {
           const auto placed = report.map->shards.find(shard.id);
           if (placed == report.map->shards.end() || !placed->second.find(report.name)) return true;
           const auto is_other_voter = [&report](const auto& each) { return each.voter && each.node != report.name; };
           return !shard.leads && has_leader(report, shard) &&
                  std::ranges::count_if(placed->second.replicas, is_other_voter) >= 2;
         });
}

// A deletion is a write too, so a full journal cannot take it.
void report_disk(const NodeReport& report, Findings& findings, const std::string& message) {
  report_own(report, findings, message + disk_usage_text(report));
  if (!report.has_full_journal()) return;
  findings[report.name].remedy =
      is_replaceable(report)
          ? "Enlarge the volume, or remove other programs' files from it. Or, if the others have no problem and their "
            "data would fit, stop this node, empty its directory and start it again. Until then no deletion reaches it."
          : "Enlarge the volume, or remove other programs' files from it. Until then the node takes no deletion. Never "
            "delete journal segments.";
}

void find_full_disk(const NodeReport& report, Findings& findings) {
  if (report.any_worker.is_disk_full) {
    report_disk(report, findings, "cannot write to its disk");
  } else if (report.any_worker.is_in_reserve) {
    report_disk(report, findings, "cannot write to its disk, except to delete");
  }
}

void find_slow_disk(const NodeReport& report, Findings& findings) {
  if (report.disk.slowest_sync_ms > report.settings->health.max_sync_ms)
    report_own(report, findings, StrCat("has waited ", report.disk.slowest_sync_ms, " ms for a sync of its disk"));
}

void find_saturated_disk(const NodeReport& report, Findings& findings) {
  if (report.are_reads_queued) report_own(report, findings, "needs more keys from its disk than the disk can read");
  for (const ShardReport& replica : report.replicas()) {
    if (replica.lacks_credit)
      report_own(report, findings, "flushes {shards} more slowly than writes arrive", replica.id);
  }
}

void find_low_disk(const NodeReport& report, Findings& findings) {
  const uint64_t size = report.disk.size_bytes();
  if (size == 0) return;
  const auto percent = static_cast<uint64_t>(100.0L * report.disk.free_bytes / size);
  if (percent < report.settings->health.min_free_disk_percent)
    report_disk(report, findings,
                StrCat("has ", percent, " % of its disk free: ", report.disk.free_bytes >> 20, " MiB"));
}

void find_reached_maxmemory(const NodeReport& report, Findings& findings) {
  for (const ShardReport& replica : report.replicas()) {
    if (replica.is_out_of_memory)
      report_own(report, findings, "is at maxmemory, and has nothing to evict in {shards}", replica.id);
  }
}

void find_low_memory(const NodeReport& report, Findings& findings) {
  const uint64_t limit = report.settings->machine_memory;
  if (limit != 0 && report.figures["used_memory"] > limit / 10 * 9)
    report_own(report, findings,
               StrCat("uses ", report.figures["used_memory"] >> 20, " of ", limit >> 20, " MiB of memory"));
}

void find_many_connections(const NodeReport& report, Findings& findings) {
  const uint64_t limit = report.settings->max_clients;
  if (report.figures["connected_clients"] * 10 > limit * 9)
    report_own(report, findings, StrCat("uses ", report.figures["connected_clients"], " of ", limit, " connections"));
}

// Every shard stores every script.
void find_many_scripts(const NodeReport& report, Findings& findings) {
  constexpr uint64_t kManyScripts = 10'000;
  for (const ShardReport& replica : report.replicas()) {
    if (replica.scripts > kManyScripts)
      report_replicated(replica, findings, "", StrCat("over ", kManyScripts, " scripts are stored"));
  }
}

void find_overload(const NodeReport& report, Findings& findings) {
  if (report.any_worker.is_overloaded) report_own(report, findings, "answers writes with OVERLOADED");
}

// ---- configuration

void find_pause(const NodeReport& report, Findings& findings) {
  if (report.any_worker.is_paused) report_own(report, findings, "holds commands after CLIENT PAUSE");
}

void find_unconfirmed_limits(const NodeReport& report, Findings& findings) {
  for (const ShardReport& replica : report.replicas()) {
    const auto add = [&](const std::string& directive) {
      add_finding(findings, directive, directive + " is not enforced on an earlier release's data in {shards}",
                  replica.id);
    };
    if (replica.stats.figures["maxmemory_unconfirmed_shards"] != 0) add("maxmemory");
    if (replica.stats.min_replicas_unconfirmed != 0) add("min-replicas-to-write");
  }
}

template <bool has_expired>
void find_certificates(const NodeReport& report, Findings& findings) {
  constexpr int64_t kSecondsPerDay = 86'400;
  if (!report.settings->tls_contexts) return;
  const std::set<cluster::CertificateExpiry> expiries = report.settings->tls_contexts->expiries();
  if (expiries.empty()) return;
  const auto first = expiries.begin();
  const int64_t left_s = first->time_s - report.now_ms / 1000;
  if ((left_s < 0) != has_expired || left_s >= report.settings->health.min_certificate_days * kSecondsPerDay) return;
  report_own(report, findings,
             StrCat("uses the certificate ", first->subject,
                    has_expired ? ", which expired at " : ", which expires at ", minute_text(first->time_s)));
}

constexpr std::string_view kCertificateRemedy = "Replace the certificate's file, and send the server SIGHUP.";
constexpr std::string_view kDiskRemedy =
    "Enlarge the volume, or release what takes the space. Change feed: let its readers catch up, or end them with "
    "capstan-admin changes --stop or archive --stop. Data files: delete keys, and run CAPSTAN COMPACT. A split or "
    "merge waits for space until CAPSTAN CANCEL. Never delete journal segments.";

constexpr Severity kCritical = Severity::kCritical;
constexpr Severity kWarning = Severity::kWarning;

// Name, severity, detection, meaning and remedy.
constexpr Check kChecks[] = {
    {"link-refused", kCritical, find_refused_links,
     "A node answers, but handshakes with it have failed for 2 s, for example because it has another [cluster "
     "secret](docs/reference/security.md#rotating-the-cluster-secret) or certificate. The node also counts as down.",
     "Do not remove the node. Give both nodes the same cluster secret and name, and check their TLS settings and "
     "addresses."},
    {"node-down", kCritical, find_down_nodes,
     "A node [has failed](docs/reference/recovery.md#failures), or does not answer.",
     "Start the node, or check its network, TLS settings and log. Only if it is gone for good, run capstan-admin leave "
     "NODE --force."},
    {"no-leader", kCritical, find_missing_leaders,
     "A node reaches no leader of a shard. STRONG commands on that shard fail there until a "
     "[majority](docs/guide/recovery.md#a-lost-majority) of its replicas is back.",
     "Bring back a majority of the replicas; a new cluster needs all its nodes once. If they are lost, see "
     "docs/guide/recovery.md#a-lost-majority."},
    {"restore-incomplete", kCritical, find_incomplete_restores,
     "A [restore](docs/reference/backup.md#restore) or a standby's first copy is running, or was interrupted.",
     "Wait for capstan-admin restore or standby, or run it again if it has stopped. CAPSTAN PROMOTE FORCE accepts the "
     "data as they are."},
    {"import-unfinished", kCritical, find_unfinished_imports,
     "An [import](docs/reference/migration.md#interrupted-imports) is running or was interrupted, or a forced "
     "promotion needs `import --finish`.",
     "Wait for capstan-admin import. If it has stopped, run it again, or keep its data with import --finish."},
    {"data-damaged", kCritical, find_damage,
     "A replica has [damaged keys](docs/reference/recovery.md#damaged-keys), which answer `CORRUPT`.",
     "Check the disk. Other replicas repair the keys; if none has them, restore a backup or see "
     "docs/reference/recovery.md#damaged-keys."},
    {"data-files-missing", kCritical, find_missing_files,
     "A data file or the journal's folder was deleted or moved while the node runs. The node stops when it needs a new "
     "journal segment in that folder.",
     "Move the files back if you can. Otherwise run capstan-admin export before the node stops, and see "
     "docs/guide/recovery.md#replacing-a-nodes-data."},
    {"replicas-diverged", kCritical, find_diverged_replicas,
     "The leader's last [comparison of the replicas](docs/reference/storage.md#repair-and-anti-entropy) found a "
     "difference, and no majority of them agrees on the content.",
     "Check the disks and logs, and take a backup. Then capstan-admin repair --force keeps the most common content."},
    {"disk-full", kCritical, find_full_disk,
     "A node [cannot write](docs/guide/recovery.md#a-full-disk) its journal or data files, or has only its "
     "`disk-reserve` left. The message says what takes the space.",
     kDiskRemedy},
    {"maxmemory-reached", kCritical, find_reached_maxmemory,
     "Writes answer `OOM`, because the [eviction policy](docs/reference/caching.md) finds nothing to evict.",
     "Delete keys, raise maxmemory, or choose an allkeys policy."},
    {"too-few-replicas", kCritical, find_too_few_replicas,
     "A replica refuses writes, because it reaches fewer other replicas than its "
     "[`min-replicas-to-write`](docs/reference/consistency.md#a-minimum-of-replicas).",
     "Bring back the replicas, or lower min-replicas-to-write."},
    {"quorum-impossible", kCritical, find_impossible_quorums,
     "A [quorum](docs/reference/consistency.md#quorums) asks for more replicas than a shard has. It is a default "
     "quorum, or that of a login or of a `consistency` rule.",
     "Add replicas, or lower the quorum: see ACL LIST and CONFIG GET consistency eventual-*-quorum."},
    {"overloaded", kCritical, find_overload,
     "A write was answered with [`OVERLOADED`](docs/reference/errors.md) in the last 10 s.",
     "Write more slowly, use a faster disk, or reconnect the node to its peers."},
    {"transaction-in-doubt", kCritical, find_doubtful_transactions,
     "A transaction has kept keys locked [without a decision](docs/reference/transactions.md#transactions-in-doubt) "
     "for 10 s.",
     "CAPSTAN TRANSACTIONS names the shard that has the decision. Bring back a majority of its replicas."},
    {"clients-paused", kCritical, find_pause,
     "`CLIENT PAUSE` has lasted for `health-max-lag`. After `CLIENT PAUSE ALL` the node cannot answer you, so only its "
     "log and the other nodes show the problem.",
     "Run CLIENT UNPAUSE on the node. After CLIENT PAUSE ALL, restart it.", true},
    {"certificate-expired", kCritical, find_certificates<true>,
     "A node's [certificate](docs/reference/security.md#tls) or one of its issuers has expired, so new connections "
     "fail.",
     kCertificateRemedy},
    {"replica-catching-up", kWarning, find_lagging_replicas,
     "A replica is over 3 s behind, is in a state transfer, or does not vote yet.",
     "Stop no other node until it has caught up. If that does not end, check its disk and network."},
    {"writes-unsettled", kWarning, find_unsettled_writes,
     "A replica has a [backlog](docs/reference/recovery.md#hints-and-backlogs) of EVENTUAL or LOCAL writes that no "
     "majority has confirmed. Either its shard has no leader, or the backlog has used half of its limit.",
     "Reconnect the node to a majority. Do not delete its data: it may hold the only copy of these writes."},
    {"expiry-delayed", kWarning, find_delayed_expiry,
     "A leader [keeps expired keys](docs/reference/conflicts.md#expiry) for up to `renewal-timeout`, because an absent "
     "data centre may have renewed their TTLs.",
     "Bring that data centre back. If its nodes are down and not just cut off, CAPSTAN CONFIG SET renewal-timeout 0 "
     "removes the keys and sends their `expired` events now."},
    {"hints-undelivered", kWarning, find_hints,
     "A node has stored writes for unreachable replicas, called "
     "[hints](docs/reference/recovery.md#hints-and-backlogs), for `health-max-lag`.",
     "Bring back the replicas that CAPSTAN HINTS names. Do not delete this node's data until then.", true},
    {"no-fault-tolerance", kWarning, find_small_groups,
     "A shard of a cluster has fewer than three voters, or will have after a move. One failure then stops its STRONG "
     "commands.",
     "Add nodes until there are three. If `replicas` is lower, run CAPSTAN CONFIG SET replicas 3. Only nodes in "
     "`voter-dcs` vote, if that is set."},
    {"move-blocked", kWarning, find_blocked_moves,
     "A [move](docs/reference/cluster.md#moves), split or merge needs a node that has failed, or lacks disk space.",
     "Start the node, or remove it with capstan-admin leave NODE --force. CAPSTAN CANCEL ends a split or merge."},
    {"link-relayed", kWarning, find_relayed_links,
     "Two nodes reach each other only through a third node, which serves as their "
     "[relay](docs/reference/cluster.md#relays).",
     "Repair the network between the two nodes."},
    {"secret-rotation-unfinished", kWarning, find_unfinished_rotation,
     "After a reload, a node still accepts the [old cluster "
     "secret](docs/reference/security.md#rotating-the-cluster-secret), or could not read the new one.",
     "Install the same cluster-secret file on every node, and reload them."},
    {"clock-skew", kWarning, find_clock_skew,
     "The [clocks](docs/reference/recovery.md#a-wrong-clock) of two nodes differ by more than `max-clock-skew`.",
     "Synchronise the clocks: TTLs and last-write-wins depend on them."},
    {"resolve-rules-differ", kWarning, find_policy_mismatch,
     "Nodes have different [`resolve` rules](docs/reference/conflicts.md), so they may read different values.",
     "Give all nodes the same rules, for example with CAPSTAN CONFIG SET resolve."},
    {"limit-not-enforced", kWarning, find_unconfirmed_limits,
     "After an upgrade, `maxmemory` or `min-replicas-to-write` has no effect until you [confirm "
     "it](docs/reference/upgrading.md#limits-that-need-a-confirmation).",
     "Confirm it with maxmemory-evict-old-data or min-replicas-enforce-old-data, or remove the limit."},
    {"backup-overdue", kWarning, find_overdue_backup,
     "The [last complete backup](docs/reference/backup.md#monitoring) is older than `health-max-backup-age`. Without "
     "any backup, the age counts from the node's start. `capstan-admin init` and the Kubernetes files set this limit "
     "to 26 hours.",
     "Check the schedule and the log of capstan-admin backup, and run it now. If no backups are wanted, set "
     "health-max-backup-age 0."},
    {"archive-lagging", kWarning, find_archive_lag,
     "The [archive](docs/reference/backup.md#monitoring) is more than `health-max-lag` behind. That limit must be "
     "longer than the archiver's `--interval`.",
     "Start capstan-admin archive, or check its storage. If the archive is no longer wanted, run archive --stop."},
    {"standby-lagging", kWarning, find_standby_lag,
     "This cluster is a [standby](docs/reference/standby.md) that is more than `health-max-lag` behind its source, or "
     "that has not been linked to a source since `CAPSTAN DEMOTE` or `export --fence`. The source does not report this "
     "problem.",
     "For a standby, start capstan-admin standby, or check its source. To make this cluster writable, also after "
     "export --fence, send CAPSTAN PROMOTE."},
    {"export-lagging", kWarning, find_export_lag,
     "The target of a [live export](docs/reference/export.md#lag-and-cost) is more than `health-max-lag` behind.",
     "Start capstan-admin export --follow, or check its target. If it is no longer wanted, run export --abort."},
    {"disk-low", kWarning, find_low_disk, "Less than `health-min-free-disk` of the volume is free, by default 10 %.",
     kDiskRemedy},
    {"disk-slow", kWarning, find_slow_disk,
     "A [sync](docs/reference/storage.md#slow-disks) has taken longer than `health-max-sync-time`, or hangs.",
     "Check the device and its other users, give it more IOPS, or replace the node."},
    {"disk-saturated", kWarning, find_saturated_disk,
     "The disk limits the node's throughput: for several seconds, reads of keys have queued up, or [writes have waited "
     "for flushes](docs/reference/storage.md#overload). The guide has rules for [sizing](docs/guide/sizing.md).",
     "Add memory until the keys in use fit, give the volume more IOPS and throughput, or add nodes and shards. See "
     "docs/guide/sizing.md."},
    {"memory-low", kWarning, find_low_memory,
     "A node has allocated 90 % of the memory of its machine or control group.",
     "Lower cache-memory, or add memory. CLIENT LIST shows large buffers."},
    {"connections-near-limit", kWarning, find_many_connections, "Over 90 % of `maxclients` are connected.",
     "Raise maxclients, or close idle connections."},
    {"many-scripts", kWarning, find_many_scripts,
     "Over 10,000 [scripts](docs/reference/scripting.md) are stored. They stay until `SCRIPT FLUSH`.",
     "Pass varying values to EVAL as arguments, not in the script's text. Then run SCRIPT FLUSH."},
    {"certificate-expiring", kWarning, find_certificates<false>,
     "A [certificate](docs/reference/security.md#renewing-certificates) expires within `health-min-certificate-days`, "
     "by default 14.",
     kCertificateRemedy},
};

}  // namespace

std::string Finding::text() const {
  constexpr size_t kMostListed = 8;
  if (shards.empty()) return message;
  const auto end = std::next(shards.begin(), static_cast<ptrdiff_t>(std::min(shards.size(), kMostListed)));
  std::string list = (shards.size() == 1 ? "shard " : "shards ") + absl::StrJoin(shards.begin(), end, ", ");
  if (shards.size() > kMostListed) list += StrCat(" and ", shards.size() - kMostListed, " more");
  return absl::StrReplaceAll(message, {{"{shards}", list}, {"{has}", shards.size() == 1 ? "has" : "have"}});
}

std::span<const Check> checks() { return kChecks; }

const Check& node_down_check() { return *std::ranges::find(kChecks, "node-down", &Check::name); }

}  // namespace capstan::health
