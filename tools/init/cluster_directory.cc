#include "tools/init/cluster_directory.h"

#include <absl/cleanup/cleanup.h>
#include <absl/strings/str_join.h>
#include <fcntl.h>
#include <re2/re2.h>
#include <sys/file.h>
#include <unistd.h>

#include <algorithm>
#include <optional>

#include "base/text_file.h"
#include "tools/backup/s3_signature.h"
#include "tools/init/authority.h"
#include "tools/init/config_texts.h"
#include "tools/init/host.h"
#include "tools/init/new_directory.h"
#include "tools/init/node_lists.h"

namespace capstan::tools::init {
namespace {

namespace fs = std::filesystem;

constexpr char kPrometheusPassword[] = "prometheus/capstan-password";
constexpr char kPrometheusTargets[] = "prometheus/capstan-nodes.yml";
constexpr char kSharedNames[] = "shared-names";
constexpr char kMasterName[] = "sentinel-master";
constexpr char kSentinelPassword[] = "sentinel-password";
constexpr const char* kSecrets[] = {"password", "cluster-secret", "backup.key", kPrometheusPassword};

std::string read_required(const fs::path& path) {
  const Result<std::string> text = read_text_file(path);
  if (!text) throw std::runtime_error(text.error().message);
  if (trim_spaces(*text).empty()) throw std::runtime_error(path.string() + " is empty");
  return *text;
}

Files read_shared_files(const fs::path& directory) {
  Files files;
  for (const char* name : {"ca.crt", "ca.key"}) files[name] = read_required(directory / name);
  for (const char* name : kSecrets) files[name] = read_required(directory / name);
  if (!exists(directory / kMasterName)) return files;
  for (const char* name : {kMasterName, kSentinelPassword}) files[name] = read_required(directory / name);
  return files;
}

Files new_shared_files() {
  const PemPair authority = Authority::create();
  Files files{{"ca.crt", authority.certificate}, {"ca.key", authority.key}};
  for (const char* name : kSecrets) files[name] = random_secret() + "\n";
  return files;
}

// Returns the lines of the directory's list and `options.shared_names`, each once.
std::vector<std::string> all_shared_names(const fs::path& directory, const CertificateOptions& options) {
  constexpr size_t kMaxNames = 100;
  const fs::path path = directory / kSharedNames;
  const bool has_list = !directory.empty() && exists(symlink_status(path));
  const Result<std::string> text = has_list ? read_text_file(path) : std::string();
  if (!text) throw std::runtime_error(text.error().message);
  std::vector<std::string> names;
  const auto add = [&names](const std::string& line) {
    if (line.empty()) return;
    if (std::string name = parse_shared_name(line); std::ranges::count(names, name) == 0) names.push_back(name);
    if (names.size() > kMaxNames) throw std::runtime_error("a cluster has at most 100 shared names");
  };
  try {
    std::ranges::for_each(visible_lines(*text), add);
  } catch (const std::runtime_error& error) {
    throw std::runtime_error(path.string() + ": " + error.what());
  }
  std::ranges::for_each(options.shared_names, add);
  return names;
}

// Returns nullopt for a folder of the user's: one without a certificate and a cluster, or a copy of a node's folder.
std::optional<cluster::Node> read_node(const fs::path& folder) {
  const std::string path = folder / "capstan.conf";
  static const RE2 membership(R"((?i)cluster\s+((?:me|node|join)\s.*))");
  std::vector<std::string> lines;
  for (const std::string& line : visible_lines(read_required(path))) {
    if (std::string rest; RE2::FullMatch(line, membership, &rest)) lines.push_back(rest);
  }
  if (lines.empty() && !exists(folder / "node.crt")) return std::nullopt;
  const Result<cluster::Nodes> nodes = cluster::parse_nodes(lines);
  if (!nodes) throw std::runtime_error(path + ": " + nodes.error().message);
  const bool has_own_name = nodes->me == folder.filename().string();
  if (!has_own_name && !lines.empty() && exists(folder.parent_path() / nodes->me / "capstan.conf")) return std::nullopt;
  if (!has_own_name || nodes->self().host.empty())
    throw std::runtime_error(path + " needs `cluster me` and `cluster node` lines with the name of its folder");
  return nodes->self();
}

NodeList read_nodes(const fs::path& directory) {
  NodeList nodes;
  for (const fs::directory_entry& entry : fs::directory_iterator(directory)) {
    std::error_code broken_link;
    if (entry.path().filename().string().starts_with('.') || !entry.is_directory(broken_link)) continue;
    if (!exists(entry.path() / "capstan.conf") && !exists(entry.path() / "node.crt")) continue;
    if (const std::optional<cluster::Node> node = read_node(entry.path())) nodes.push_back(*node);
  }
  if (nodes.empty()) throw std::runtime_error(directory.string() + " has no folder of a node");
  std::ranges::sort(nodes, {}, &cluster::Node::name);
  return nodes;
}

// Returns the value of a one-word directive, or an empty string if the node's file lacks it.
std::string read_directive(const fs::path& folder, const std::string& name) {
  const RE2 directive("(?i)" + name + R"(\s+["']?(\w+)["']?)");
  std::string last;
  for (const std::string& line : visible_lines(read_required(folder / "capstan.conf"))) {
    if (std::string value; RE2::FullMatch(line, directive, &value)) last = value;
  }
  return last;
}

void put_folder(Files& all, const fs::path& folder, const Files& files) {
  for (const auto& [name, text] : files) all[folder / name] = text;
}

// Issues the certificates of one directory.
class Issuer {
 public:
  // `directory` is the existing one, if there is any.
  Issuer(const Files& shared, const fs::path& directory, const CertificateOptions& options)
      : authority_(PemPair{shared.at("ca.crt"), shared.at("ca.key")}),
        shared_names_(all_shared_names(directory, options)),
        days_(options.days) {}

  std::vector<std::string> hosts_of(const cluster::Node& node) const {
    std::vector<std::string> hosts{node.host};
    std::ranges::remove_copy(shared_names_, std::back_inserter(hosts), node.host);
    return hosts;
  }

  Files certificate_files(const cluster::Node& node) const {
    const PemPair issued = authority_.issue(node.name, hosts_of(node), days_);
    return {{"node.crt", issued.certificate}, {"node.key", issued.key}};
  }

  void put_shared_names(Files& files) const {
    if (!shared_names_.empty()) files[kSharedNames] = absl::StrJoin(shared_names_, "\n") + "\n";
  }

 private:
  Authority authority_;
  std::vector<std::string> shared_names_;
  int days_;
};

Files node_files(const Files& shared, const Issuer& issuer, const cluster::Node& node, std::string cluster_lines) {
  if (node.name == "prometheus" || node.name == "admin" || node.name == kSharedNames || node.name == kMasterName ||
      node.name == kSentinelPassword || shared.contains(node.name))
    throw std::runtime_error("a node cannot be called " + node.name + ", because init writes a file of that name");
  const std::string_view password = trim_spaces(shared.at("password"));
  if (password.find_first_of("\r\n") != std::string_view::npos) throw std::runtime_error("password has several lines");
  if (shared.contains(kMasterName))
    cluster_lines +=
        sentinel_lines(node, trim_spaces(shared.at(kMasterName)), trim_spaces(shared.at(kSentinelPassword)));
  Files files = issuer.certificate_files(node);
  for (const char* name : {"ca.crt", "password", "cluster-secret"}) files[name] = shared.at(name);
  files["capstan.conf"] = server_config(node, issuer.hosts_of(node), cluster_lines,
                                        backup::sha256_hex(trim_spaces(shared.at(kPrometheusPassword))));
  files["admin.conf"] = admin_config({&node, 1}, password);
  return files;
}

// Two runs at once would lose each other's edits. File systems without locks get none.
auto lock_directory(const fs::path& directory) {
  const int descriptor = ::open(directory.c_str(), O_DIRECTORY | O_CLOEXEC);
  if (descriptor >= 0) ::flock(descriptor, LOCK_EX);
  return absl::MakeCleanup([descriptor] { ::close(descriptor); });
}

// Returns the new texts of the files that list nodes, and names them in `update`. A file that the user has deleted
// stays deleted.
Files edit_node_lists(const fs::path& directory, const NodeChange& change, Update& update) {
  Files files;
  const auto edit = [&](const std::string& name, const auto& edited) {
    if (!exists(directory / name)) return;
    const std::string before = read_required(directory / name);
    const std::optional<std::string> after = edited(before, change);
    if (after == before) return;
    (after ? update.changed : update.skipped).push_back(name);
    if (after) files[name] = *after;
  };
  edit("admin/admin.conf", edit_admin_config);
  // Release 0.4 wrote the targets into the main file.
  edit(exists(directory / kPrometheusTargets) ? kPrometheusTargets : "prometheus/prometheus.yml",
       edit_prometheus_targets);
  for (const cluster::Node& node : change.others) {
    edit(node.name + "/capstan.conf", [&node](const std::string& text, const NodeChange& each) {
      return edit_server_config(text, node.name, each);
    });
  }
  return files;
}

// Otherwise a new file would have no effect on the node.
void require_secret_file(const fs::path& folder) {
  static const RE2 directive(R"((?i)cluster-secret-file\s+["']?(.*/)?cluster-secret["']?)");
  const fs::path path = folder / "capstan.conf";
  if (std::ranges::none_of(visible_lines(read_required(path)),
                           [](const std::string& line) { return RE2::FullMatch(line, directive); }))
    throw std::runtime_error(path.string() + " lacks the line `cluster-secret-file /etc/capstan/cluster-secret`");
}

}  // namespace

NodeList create_cluster(const fs::path& directory, const fs::path& previous, const NodeList& hosts,
                        const ClusterOptions& cluster, const CertificateOptions& options) {
  NodeList nodes;
  for (const cluster::Node& host : hosts) append_node(nodes, host);
  Files files = previous.empty() ? new_shared_files() : read_shared_files(previous);
  const Issuer issuer(files, previous, options);
  issuer.put_shared_names(files);
  if (!cluster.master_name.empty()) {
    files[kMasterName] = cluster.master_name + "\n";
    files.try_emplace(kSentinelPassword, random_secret() + "\n");
  }
  if (files.contains(kMasterName) && cluster.shards > 1)
    throw std::runtime_error("Sentinel clients need a cluster with one shard");
  files["cluster-secret"] = random_secret() + "\n";  // keeps out a surviving node of the previous cluster
  files["admin/ca.crt"] = files["prometheus/capstan-ca.crt"] = files.at("ca.crt");
  files["admin/backup.key"] = files.at("backup.key");
  files["admin/admin.conf"] = admin_config(nodes, trim_spaces(files.at("password"))) + "key-file backup.key\n";
  files["prometheus/prometheus.yml"] = prometheus_config();
  files[kPrometheusTargets] = prometheus_targets(nodes);
  const std::string lines = bootstrap_lines(nodes, cluster.shards) + site_lines(nodes, cluster.voter_dc) +
                            scope_lines("cluster") + order_lines(cluster.order);
  for (const cluster::Node& node : nodes) put_folder(files, node.name, node_files(files, issuer, node, lines));
  write_new_directory(directory, files);
  return nodes;
}

Update add_host(const fs::path& directory, const cluster::Node& host, const std::string& order, int days) {
  const auto lock = lock_directory(directory);
  const Files shared = read_shared_files(directory);
  const Issuer issuer(shared, directory, {days, {}});
  const NodeList members = read_nodes(directory);
  NodeList nodes = members;
  append_node(nodes, host);
  const cluster::Node& added = nodes.back();
  const fs::path first = directory / members.front().name;
  std::string lines = join_lines(added, members) + scope_lines(read_directive(first, "command-scope")) +
                      order_lines(order.empty() ? read_directive(first, "pipeline-order") : order);
  for (const std::string name : {"eventual-read-quorum", "eventual-write-quorum"}) {
    if (const std::string value = read_directive(first, name); !value.empty()) lines += name + " " + value + "\n";
  }
  const Files folder = node_files(shared, issuer, added, lines);
  Update update{{added}, {}, {}};
  replace_files(directory, edit_node_lists(directory, {added, true, members}, update),
                [&] { write_new_directory(directory / added.name, folder); });
  return update;
}

Update remove_node(const fs::path& directory, const std::string& name) {
  const auto lock = lock_directory(directory);
  NodeList others = read_nodes(directory);
  const auto found = std::ranges::find(others, name, &cluster::Node::name);
  if (found == others.end()) throw std::runtime_error(directory.string() + " has no folder of a node called " + name);
  const cluster::Node removed = std::move(*found);
  others.erase(found);
  if (others.size() < 2)
    throw std::runtime_error("add a node first: a sole node would create a new cluster after losing its disk");
  Update update{{}, {}, {}, ".removed-" + name};
  for (int number = 2; exists(symlink_status(directory / update.set_aside)); ++number)
    update.set_aside = ".removed-" + name + "-" + std::to_string(number);
  replace_files(directory, edit_node_lists(directory, {removed, false, others}, update),
                [&] { rename_folder(directory / name, directory / update.set_aside); });
  return update;
}

Update rotate_secret(const fs::path& directory) {
  const auto lock = lock_directory(directory);
  Update update{read_nodes(directory), {"cluster-secret"}, {}};
  for (const cluster::Node& node : update.nodes) {
    require_secret_file(directory / node.name);
    update.changed.push_back(node.name + "/cluster-secret");
  }
  const std::string secret = random_secret() + "\n";
  Files files;
  for (const std::string& name : update.changed) files[name] = secret;
  replace_files(directory, files, [] {});
  return update;
}

NodeList renew_certificates(const fs::path& directory, const fs::path& previous, const CertificateOptions& options) {
  const Files shared = read_shared_files(previous);
  const Issuer issuer(shared, previous, options);
  NodeList nodes = read_nodes(previous);
  Files replaced;
  if (!options.shared_names.empty()) issuer.put_shared_names(replaced);
  for (const cluster::Node& node : nodes) {
    put_folder(replaced, node.name, issuer.certificate_files(node));
    // The user may have added other CAs to the node's copy.
    const Result<std::string> trusted = read_text_file(previous / node.name / "ca.crt");
    if (!trusted || trusted->find(trim_spaces(shared.at("ca.crt"))) == std::string::npos)
      put_folder(replaced, node.name, {{"ca.crt", shared.at("ca.crt")}});
  }
  write_new_directory(directory, replaced, previous);
  return nodes;
}

}  // namespace capstan::tools::init
