#include "server/tools/init/cluster_directory.h"

#include <re2/re2.h>

#include <algorithm>

#include "base/text_file.h"
#include "server/tools/backup/s3_signature.h"
#include "server/tools/init/authority.h"
#include "server/tools/init/config_texts.h"
#include "server/tools/init/host.h"
#include "server/tools/init/new_directory.h"

namespace capstan::tools::init {
namespace {

namespace fs = std::filesystem;

constexpr char kPrometheusPassword[] = "prometheus/capstan-password";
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
  return files;
}

Files new_shared_files() {
  const PemPair authority = Authority::create();
  Files files{{"ca.crt", authority.certificate}, {"ca.key", authority.key}};
  for (const char* name : kSecrets) files[name] = random_secret() + "\n";
  return files;
}

cluster::Node read_node(const fs::path& folder) {
  const std::string path = folder / "capstan.conf";
  const RE2 membership(R"((?i)cluster\s+((?:me|node|join)\s.*))");
  std::vector<std::string> lines;
  for (const std::string& line : visible_lines(read_required(path))) {
    if (std::string rest; RE2::FullMatch(line, membership, &rest)) lines.push_back(rest);
  }
  const Result<cluster::Nodes> nodes = cluster::parse_nodes(lines);
  if (!nodes) throw std::runtime_error(path + ": " + nodes.error().message);
  if (nodes->me != folder.filename().string() || nodes->self().host.empty())
    throw std::runtime_error(path + " needs `cluster me` and `cluster node` lines with the name of its folder");
  return nodes->self();
}

NodeList read_nodes(const fs::path& directory) {
  NodeList nodes;
  for (const fs::directory_entry& entry : fs::directory_iterator(directory)) {
    if (!entry.path().filename().string().starts_with('.') && exists(entry.path() / "capstan.conf"))
      nodes.push_back(read_node(entry.path()));
  }
  if (nodes.empty()) throw std::runtime_error(directory.string() + " has no folder of a node");
  std::ranges::sort(nodes, {}, &cluster::Node::name);
  return nodes;
}

Files read_folder(const fs::path& folder) {
  Files files;
  for (const fs::directory_entry& entry : fs::directory_iterator(folder)) {
    if (!entry.is_regular_file()) continue;
    const Result<std::string> text = read_text_file(entry.path());
    if (!text) throw std::runtime_error(text.error().message);
    files[entry.path().filename()] = *text;
  }
  return files;
}

void put_folder(Files& all, const fs::path& folder, const Files& files) {
  for (const auto& [name, text] : files) all[folder / name] = text;
}

Files certificate_files(const Files& shared, const cluster::Node& node, int days) {
  const PemPair issued = Authority(PemPair{shared.at("ca.crt"), shared.at("ca.key")}).issue(node, days);
  return {{"ca.crt", shared.at("ca.crt")}, {"node.crt", issued.certificate}, {"node.key", issued.key}};
}

Files node_files(const Files& shared, const cluster::Node& node, const std::string& membership, int days) {
  if (node.name == "prometheus" || node.name == "admin" || shared.contains(node.name))
    throw std::runtime_error("a node cannot be called " + node.name + ", because init writes a file of that name");
  const std::string_view password = trim_spaces(shared.at("password"));
  if (password.find_first_of("\r\n") != std::string_view::npos) throw std::runtime_error("password has several lines");
  Files files = certificate_files(shared, node, days);
  for (const char* name : {"password", "cluster-secret"}) files[name] = shared.at(name);
  files["capstan.conf"] =
      server_config(node, membership, backup::sha256_hex(trim_spaces(shared.at(kPrometheusPassword))));
  files["admin.conf"] = admin_config({&node, 1}, password);
  return files;
}

}  // namespace

NodeList create_cluster(const fs::path& directory, const fs::path& previous, const NodeList& hosts, int shards,
                        int days) {
  NodeList nodes;
  for (const cluster::Node& host : hosts) append_node(nodes, host);
  Files files = previous.empty() ? new_shared_files() : read_shared_files(previous);
  files["cluster-secret"] = random_secret() + "\n";  // keeps out a surviving node of the previous cluster
  files["admin/ca.crt"] = files["prometheus/capstan-ca.crt"] = files.at("ca.crt");
  files["admin/backup.key"] = files.at("backup.key");
  files["admin/admin.conf"] = admin_config(nodes, trim_spaces(files.at("password"))) + "key-file backup.key\n";
  files["prometheus/prometheus.yml"] = prometheus_config(nodes);
  const std::string membership = bootstrap_lines(nodes, shards);
  for (const cluster::Node& node : nodes) put_folder(files, node.name, node_files(files, node, membership, days));
  write_new_directory(directory, files);
  return nodes;
}

NodeList add_host(const fs::path& directory, const cluster::Node& host, int days) {
  const Files shared = read_shared_files(directory);
  const NodeList members = read_nodes(directory);
  NodeList nodes = members;
  append_node(nodes, host);
  const cluster::Node& added = nodes.back();
  write_new_directory(directory / added.name, node_files(shared, added, join_lines(added, members), days));
  return {added};
}

NodeList renew_certificates(const fs::path& directory, const fs::path& previous, int days) {
  Files files = read_shared_files(previous);
  NodeList nodes = read_nodes(previous);
  for (const char* name : {"admin", "prometheus"}) put_folder(files, name, read_folder(previous / name));
  for (const cluster::Node& node : nodes) {
    put_folder(files, node.name, read_folder(previous / node.name));
    put_folder(files, node.name, certificate_files(files, node, days));
  }
  write_new_directory(directory, files);
  return nodes;
}

}  // namespace capstan::tools::init
