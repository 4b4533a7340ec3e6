#include "server/admin/health/setup.h"

#include <absl/strings/str_cat.h>
#include <linux/magic.h>
#include <sys/resource.h>
#include <sys/vfs.h>

#include <algorithm>

#include "base/version.h"
#include "cluster/net/address.h"
#include "server/admin/health/problems.h"
#include "server/admin/node_report.h"
#include "server/config/cluster_port.h"
#include "server/process/platform.h"

namespace capstan::health {
namespace {

// Nodes with the same message share one entry.
void report_setup(Findings& findings, const std::string& message) { findings[message] = {message, {}, false}; }

// ---- the machine

void find_file_system(const NodeReport& report, Findings& findings, const std::map<uint32_t, const char*>& names) {
  struct statfs status {};
  if (::statfs(report.settings->directory.c_str(), &status) != 0) return;
  if (const auto found = names.find(static_cast<uint32_t>(status.f_type)); found != names.end())
    report_setup(findings, absl::StrCat("the data directory is on ", found->second));
}

void find_volatile_storage(const NodeReport& report, Findings& findings) {
  find_file_system(report, findings,
                   {{TMPFS_MAGIC, "tmpfs, which a reboot empties"},
                    {RAMFS_MAGIC, "ramfs, which a reboot empties"},
                    {OVERLAYFS_SUPER_MAGIC, "an overlay file system, which is deleted with its container"}});
}

void find_network_storage(const NodeReport& report, Findings& findings) {
  constexpr uint32_t kCifs = 0xff534d42, kSmb2 = 0xfe534d42, kCeph = 0x00c36400;  // older headers lack them
  find_file_system(report, findings,
                   {{NFS_SUPER_MAGIC, "NFS"}, {kCifs, "SMB"}, {kSmb2, "SMB"}, {kCeph, "CephFS"}, {V9FS_MAGIC, "9P"}});
}

// The server raises its soft limit by itself.
void find_low_file_limit(const NodeReport&, Findings& findings) {
  rlimit limit{};
  if (getrlimit(RLIMIT_NOFILE, &limit) == 0 && limit.rlim_max < Settings().max_clients)
    report_setup(findings, absl::StrCat("the server may open only ", limit.rlim_max, " files and connections"));
}

void find_single_node(const NodeReport& report, Findings& findings) {
  if (!report.settings->cluster) report_setup(findings, "this node has the only copy of the data");
}

void find_unsynced_journal(const NodeReport& report, Findings& findings) {
  if (report.settings->append_fsync == Fsync::kNo)
    report_setup(
        findings,
        "with appendfsync no, a power failure can lose many acknowledged writes, except a cluster's STRONG ones");
}

// Finds the shards that lose their majority with `nodes`, which are in `place`. A single voter that is indispensable is
// the problem no-fault-tolerance.
Finding find_shared_fate(const std::string& place, const std::set<std::string>& nodes, const cluster::ClusterMap& map) {
  Finding finding{place + " has so many replicas of {shards} that its failure leaves no majority", {}, false};
  for (const auto& [id, shard] : map.shards) {
    const auto here = std::ranges::count_if(
        shard.replicas, [&](const cluster::PlacedReplica& each) { return each.voter && nodes.contains(each.node); });
    if (here > 1 && 2 * here >= std::ranges::count_if(shard.replicas, &cluster::PlacedReplica::voter))
      finding.shards.insert(id);
  }
  return finding;
}

// Among fewer than three zones, one always has half of the voters.
void find_zone_majority(const NodeReport& report, Findings& findings) {
  if (!report.map) return;
  for (const bool with_racks : {false, true}) {
    std::map<std::string, std::set<std::string>> zones;
    for (const cluster::Node& node : report.map->nodes) {
      if (!node.zone.empty()) zones[with_racks ? node.zone : std::string(node.data_centre())].insert(node.name);
    }
    for (const auto& [zone, nodes] : zones) {
      const Finding finding = find_shared_fate("zone " + zone, nodes, *report.map);
      if (zones.size() >= 3 && !finding.shards.empty()) findings[zone] = finding;
    }
  }
}

// ---- access

bool serves_other_machines(const NodeReport& report) {
  return !binds_only_loopback(*report.settings) && !(report.settings->protected_mode && report.is_default_user_open);
}

bool has_plain_port(const Settings& settings) {
  return (settings.port | settings.redirect_port | settings.sentinel_port | settings.http_port) != 0;
}

bool has_nodes_off_loopback(const Settings& settings) {
  const auto is_remote = [](const cluster::Node& node) {
    return !node.removed && !cluster::is_loopback_host(node.host);
  };
  return settings.cluster && std::ranges::any_of(settings.cluster->all, is_remote);
}

void find_missing_password(const NodeReport& report, Findings& findings) {
  const Settings& settings = *report.settings;
  const bool admits_anyone =
      has_plain_port(settings) ||
      (settings.has_tls_port() && settings.tls.client_certificate != cluster::ClientCertificate::kRequired);
  if (report.is_any_user_open && serves_other_machines(report) && admits_anyone)
    report_setup(findings, "clients on other machines need no password");
}

void find_missing_secret(const NodeReport& report, Findings& findings) {
  if (is_cluster_port_open(*report.settings))
    report_setup(findings, "other machines can join the cluster without a secret");
}

void find_plain_clients(const NodeReport& report, Findings& findings) {
  if (serves_other_machines(report) && has_plain_port(*report.settings))
    report_setup(findings, "clients on other machines can connect without TLS");
}

void find_plain_links(const NodeReport& report, Findings& findings) {
  if (has_nodes_off_loopback(*report.settings) && !report.settings->tls_cluster)
    report_setup(findings, "the traffic between nodes is not encrypted");
}

void find_temporary_access(const NodeReport& report, Findings& findings) {
  const Settings& settings = *report.settings;
  if (!settings.acl_recovery_password.empty()) report_setup(findings, "acl-recovery-password is set");
  if (report.has_previous_secret && report.awaited_for_secret.empty())
    report_setup(findings, "the previous cluster secret is still accepted");
}

constexpr Check kSetupChecks[] = {
    {"volatile-storage", Severity::kWarning, find_volatile_storage,
     "`dir` is on tmpfs, ramfs or a container's overlay file system.", "Put dir on a disk or a persistent volume."},
    {"network-storage", Severity::kWarning, find_network_storage, "`dir` is on NFS, SMB, CephFS or 9P.",
     "Put dir on a block device with ext4 or XFS. LMDB's locks and memory maps need a local file system."},
    {"file-limit-low", Severity::kWarning, find_low_file_limit, "The server may open fewer than 10,000 files.",
     "Raise LimitNOFILE or ulimit -Hn to 65536."},
    {"single-node", Severity::kWarning, find_single_node,
     "The node is not in a cluster, so it has the only copy of the data.",
     "Run a cluster of three nodes; see docs/guide/production.md."},
    {"zone-majority", Severity::kWarning, find_zone_majority,
     "The cluster has three or more data centres or zones, but a shard would lose its majority with one of them.",
     "Spread the voters over three zones: check replicas and voter-dcs, and run CAPSTAN REBALANCE."},
    {"no-fsync", Severity::kWarning, find_unsynced_journal, "`appendfsync` is `no`.",
     "Set appendfsync to everysec or always."},
    {"no-password", Severity::kWarning, find_missing_password,
     "Clients on other machines can log in as some user with neither a password nor a certificate.",
     "Give a password to each user that ACL LIST shows with nopass, or turn it off."},
    {"no-cluster-secret", Severity::kWarning, find_missing_secret,
     "The node runs with `cluster-require-secret no`, and its cluster port listens beyond loopback without a secret.",
     "Give all nodes a cluster secret; docs/reference/security.md#the-cluster-secret shows how to do that "
     "without downtime."},
    {"plain-client-port", Severity::kWarning, find_plain_clients, "Clients on other machines can connect without TLS.",
     "Move the clients to the TLS ports, and set the plain ports to 0."},
    {"plain-cluster-port", Severity::kWarning, find_plain_links,
     "Nodes connect to each other beyond loopback, without `tls-cluster`.",
     "Stop all nodes, and start them with certificates and tls-cluster yes."},
    {"temporary-access", Severity::kWarning, find_temporary_access,
     "`acl-recovery-password` or the previous cluster secret is still set.",
     "When the recovery or rotation is complete, remove the directive and restart the node."},
};

// No node can find it alone.
constexpr Check kSharedMachine{"shared-machine", Severity::kWarning, nullptr,
                               "Several voters of a shard run on one kernel, and the other voters are no majority. "
                               "Containers on one machine count, but virtual machines on one host are not detected.",
                               "Run each node on its own machine, or give the nodes of each machine their own zone."};

}  // namespace

std::vector<Check> setup_checks() {
  std::vector<Check> all{kSharedMachine};
  all.insert(all.end(), std::begin(kSetupChecks), std::end(kSetupChecks));
  return all;
}

// Containers share the boot id of their machine, whatever their names and addresses are.
Rows setup_rows(const NodeReport& report) {
  Rows rows{Row().set("version", kCapstanVersion).set("machine", current_platform().boot_identity())};
  for (const Check& check : kSetupChecks) {
    Findings findings;
    check.find(report, findings);
    for (const auto& [subject, finding] : findings) rows.push_back(problem_row(check, subject, finding, 0));
  }
  return rows;
}

Rows merge_setup(const Rows& reported, const cluster::MapSnapshot& map) {
  Rows problems;
  std::map<std::string, std::set<std::string>> machines;
  for (const Row& row : reported) {
    if (!row.text("problem").empty()) problems.push_back(row);
    if (map && !row.text("machine").empty()) machines[row.text("machine")].insert(row.text("node"));
  }
  for (const auto& [machine, nodes] : machines) {
    const Finding finding = find_shared_fate("one machine", nodes, *map);
    if (finding.shards.empty()) continue;
    for (const std::string& node : nodes)
      problems.push_back(problem_row(kSharedMachine, machine, finding, 0).set("node", node));
  }
  Rows entries = merge_problems(problems, false);
  for (Row& entry : entries) entry.erase("age-seconds");
  return entries;
}

std::map<std::string, std::string> node_versions(const Rows& reported) {
  std::map<std::string, std::string> versions;
  for (const Row& row : reported) {
    if (!row.text("version").empty()) versions[row.text("node")] = row.text("version");
  }
  return versions;
}

}  // namespace capstan::health
