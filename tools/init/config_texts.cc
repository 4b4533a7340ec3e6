#include "tools/init/config_texts.h"

#include <absl/strings/escaping.h>
#include <absl/strings/substitute.h>

#include <map>

#include "cluster/net/address.h"
#include "tools/init/host.h"

namespace capstan::tools::init {
namespace {

constexpr char kServerConfig[] = R"(# `man capstan.conf` explains every directive. Check your changes with:
#     capstan-server --check-config /etc/capstan/capstan.conf

dir /var/lib/capstan
logfile /var/log/capstan/capstan.log

# All ports use TLS: for clients, for Redis Cluster clients, and for HTTP with the console and the metrics.
$0
port 0
tls-port $1
tls-redirect-port $2
tls-http-port $3
tls-cluster yes
tls-cert-file /etc/capstan/node.crt
tls-key-file /etc/capstan/node.key
tls-ca-cert-file /etc/capstan/ca.crt

# Clients log in with a password, and need no certificate.
tls-auth-clients no
requirepass-file /etc/capstan/password
user prometheus on #$4 +capstan|metrics

# Reports a problem after 26 hours without a complete backup.
health-max-backup-age 93600

cluster-secret-file /etc/capstan/cluster-secret
cluster me $5
$6)";

constexpr char kSentinelLines[] = R"(
# For Sentinel clients. The password opens only this port, which gives no access to data.
tls-sentinel-port $0
sentinel monitor $1 $2 $3 2
sentinel sentinel-pass $4
)";

constexpr char kAdminConfig[] = R"(# Default options of capstan-admin. Paths start at this file's directory.
nodes$0
tls yes
cacert ca.crt
pass $1
)";

constexpr char kPrometheusConfig[] = R"(global:
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - /usr/share/capstan/prometheus/alerts.yml

scrape_configs:
  # The dashboards and the alerts select this job name.
  - job_name: capstan
    scheme: https
    tls_config: {ca_file: capstan-ca.crt}
    basic_auth: {username: prometheus, password_file: capstan-password}
    file_sd_configs:
      - {files: [capstan-nodes.yml], refresh_interval: 15s}
)";

std::string node_line(const cluster::Node& node) {
  return "cluster node " + node.name + " " + cluster::host_and_port(node.host, node.port) +
         (node.zone.empty() ? "" : " zone " + node.zone) + "\n";
}

std::string quoted_word(std::string_view word) { return '"' + absl::CHexEscape(std::string(word)) + '"'; }

}  // namespace

std::string bootstrap_lines(std::span<const cluster::Node> nodes, int shards) {
  std::string text;
  for (const cluster::Node& node : nodes) text += node_line(node);
  return text + "\n# The number at the first start. Afterwards leave it, and use `capstan-admin reshard`.\nshards " +
         std::to_string(shards) + "\n";
}

std::string site_lines(std::span<const cluster::Node> nodes, const std::string& voter_dc) {
  if (voter_dc.empty()) return "";
  std::map<std::string_view, uint32_t> sizes;
  for (const cluster::Node& node : nodes) ++sizes[node.data_centre()];
  if (sizes.size() < 2 || sizes.contains("") || !sizes.contains(voter_dc))
    throw std::runtime_error("--voter-dc needs a zone for every host, and must name one of two or more data centres");
  std::string text = "\n# The placement at the first start. Afterwards use CAPSTAN CONFIG SET.\ncluster replicas";
  for (const auto& [name, size] : sizes)
    text += " " + std::string(name) + " " + std::to_string(std::min<uint32_t>(size, cluster::kDefaultReplicas));
  return text + "\ncluster voter-dcs " + voter_dc + "\n\n# EVENTUAL waits only for its own site.\n" +
         "eventual-read-quorum LOCAL_QUORUM\neventual-write-quorum LOCAL_QUORUM\n";
}

std::string join_lines(const cluster::Node& node, std::span<const cluster::Node> members) {
  std::string text = node_line(node);
  for (const cluster::Node& member : members) text += join_line(member) + "\n";
  return text;
}

std::string join_line(const cluster::Node& member) {
  return absl::Substitute("cluster join $0 cluster-port $1", cluster::host_and_port(member.host, member.port),
                          member.cluster_port);
}

std::string order_lines(const std::string& order) {
  return "\n# Give each consistency level its own client, with a login: ACL SETUSER NAME ... consistency=local\n"
         "# Use `key` only if levels must share a pipelining connection, which then keeps less of its order.\n" +
         (order.empty() ? "# pipeline-order key" : "pipeline-order " + order) + "\n";
}

std::string scope_lines(const std::string& scope) {
  if (scope.empty()) return "";
  return "\n# With `cluster`, CONFIG SET and CLIENT LIST, KILL and PAUSE cover all nodes.\ncommand-scope " + scope +
         "\n";
}

std::string sentinel_lines(const cluster::Node& node, std::string_view master_name, std::string_view password) {
  const int port = node.port + kSentinelPortOffset;
  if (port > UINT16_MAX) throw std::runtime_error("with a sentinel port, a node's port must be at most 45535");
  return absl::Substitute(kSentinelLines, port, quoted_word(master_name), node.host, node.port, quoted_word(password));
}

// A name is not bound, because Debian resolves a machine's own name to 127.0.1.1.
std::string server_config(const cluster::Node& node, std::span<const std::string> hosts,
                          const std::string& cluster_lines, const std::string& prometheus_hash) {
  std::string listening = "bind " + (cluster::is_ip_address(node.host) ? node.host : "* -::*");
  std::string dns_names;
  for (const std::string& host : hosts) {
    if (!cluster::is_ip_address(host)) dns_names += " " + host;
  }
  if (!dns_names.empty()) listening += "\nhttp-allowed-hosts" + dns_names;
  return absl::Substitute(kServerConfig, listening, node.port, node.port + kRedirectPortOffset,
                          node.port + kHttpPortOffset, prometheus_hash, node.name, cluster_lines);
}

std::string admin_config(std::span<const cluster::Node> nodes, std::string_view password) {
  std::string addresses;
  for (const cluster::Node& node : nodes) addresses += " " + cluster::host_and_port(node.host, node.port);
  return absl::Substitute(kAdminConfig, addresses, std::string(password));
}

std::string prometheus_config() { return kPrometheusConfig; }

std::string prometheus_targets(std::span<const cluster::Node> nodes) {
  std::string text = "- targets:\n";
  for (const cluster::Node& node : nodes) text += "    - \"" + http_address(node) + "\"\n";
  return text;
}

std::string http_address(const cluster::Node& node) {
  return cluster::host_and_port(node.host, static_cast<uint16_t>(node.port + kHttpPortOffset));
}

}  // namespace capstan::tools::init
