// The arguments and the output of init. init/cluster_directory.h does the work.
#include <absl/strings/ascii.h>

#include "base/slot.h"
#include "cluster/net/address.h"
#include "tools/commands/common/subcommand.h"
#include "tools/init/cluster_directory.h"
#include "tools/init/config_texts.h"
#include "tools/init/host.h"

namespace capstan::tools {
namespace {

struct InitArguments {
  std::string directory;
  std::vector<std::string> hosts;
  std::string added;
  std::string removed;
  bool rotates_secret = false;
  std::string renewed;
  std::string previous;
  init::ClusterOptions cluster;
  init::CertificateOptions certificates;
};

template <auto kParse>
std::string check_init_host(const std::string& text) try {
  constexpr size_t kLongest = 512;
  if (text.size() > kLongest) return "a host is too long";
  kParse(text);
  return "";
} catch (const std::runtime_error& error) {
  return '"' + printable(text) + "\": " + error.what();
}

Report init_report(const std::filesystem::path& directory, const init::NodeList& nodes, const std::string& next_steps) {
  Json rows = Json::array();
  for (const cluster::Node& node : nodes) {
    rows.push_back({{"name", node.name},
                    {"address", cluster::host_and_port(node.host, node.port)},
                    {"zone", node.zone.empty() ? Json() : Json(node.zone)},
                    {"https", init::http_address(node)},
                    {"folder", (directory / node.name).string()}});
  }
  return {true,
          {{"nodes", rows}},
          table(rows, {"name", "address", "zone", "https", "folder"}) +
              (nodes.empty() ? "" : "Copy each folder to its machine, and run there as root:\n") + next_steps};
}

Report update_report(const std::string& directory, const init::Update& update, const std::string& next_steps) {
  Report report = init_report(directory, update.nodes, next_steps);
  report.fields["changed"] = update.changed;
  report.fields["skipped"] = update.skipped;
  std::string text;
  for (const std::string& name : update.changed) text += "Changed " + name + ".\n";
  report.text = text + (text.empty() ? "" : "\n") + report.text;
  for (const std::string& name : update.skipped)
    report.text += "Warning: " + name + " is unchanged, because init does not recognise its list of nodes.\n";
  return report;
}

Report run_init(const InitArguments& arguments) {
  const std::string& directory = arguments.directory;
  const std::string install = "  install -o capstan -g capstan -m 600 FOLDER/";
  const std::string start = install + "* /etc/capstan/\n  systemctl enable capstan && systemctl restart capstan\n";
  if (!arguments.renewed.empty()) {
    return init_report(directory, init::renew_certificates(directory, arguments.renewed, arguments.certificates),
                       install + "node.* /etc/capstan/\n  systemctl reload capstan\nFrom now on, use " +
                           printable(directory) + " in place of " + printable(arguments.renewed) + ".\n");
  }
  if (arguments.rotates_secret) {
    return update_report(directory, init::rotate_secret(directory),
                         install +
                             "cluster-secret /etc/capstan/\n  systemctl reload capstan\n"
                             "Then check with `capstan-admin status --production --wait 60`.\n");
  }
  const std::string lists =
      "Install the changed files of admin/ and prometheus/ again. No running node needs a change.\n";
  if (!arguments.added.empty()) {
    const cluster::Node host = init::parse_host(arguments.added);
    return update_report(directory,
                         init::add_host(directory, host, arguments.cluster.order, arguments.certificates.days),
                         start + lists);
  }
  if (!arguments.removed.empty()) {
    const init::Update update = init::remove_node(directory, arguments.removed);
    return update_report(directory, update,
                         "The node's folder is now " + update.set_aside + ", which you may delete.\n" + lists);
  }
  init::NodeList hosts(arguments.hosts.size());
  std::ranges::transform(arguments.hosts, hosts.begin(), init::parse_host);
  return init_report(
      directory, init::create_cluster(directory, arguments.previous, hosts, arguments.cluster, arguments.certificates),
      start + "Keep " + printable(directory) +
          " safe and off the nodes: it has the keys of the CA and of the backups.\nIts folder admin is "
          "for /etc/capstan on the machine that takes the backups.\n");
}

// These issue no certificate, and so take none of the other options.
void define_init_edits(CLI::App& command, InitArguments& arguments) {
  CLI::Option* const remove =
      command.add_option("--remove", arguments.removed, "The name of a node that has left the cluster")
          ->check([](const std::string& name) -> std::string {
            return cluster::is_name(name) ? "" : "expected a node's name";
          });
  CLI::Option* const rotate =
      command.add_flag("--rotate-secret", arguments.rotates_secret, "Give all folders a new cluster secret")
          ->excludes(remove);
  for (CLI::Option* const option : {remove, rotate})
    option->excludes("hosts", "--add", "--renew", "--order", "--days", "--shared-name");
}

}  // namespace

Action define_init(CLI::App& command) {
  const auto arguments = std::make_shared<InitArguments>();
  command
      .add_option("--dir", arguments->directory,
                  "The directory to create; with --add, --remove or --rotate-secret, the existing one")
      ->required()
      ->check([](const std::string& path) -> std::string { return path.empty() ? "must not be empty" : ""; });
  CLI::Option* const hosts =
      command.add_option("hosts", arguments->hosts, "Three or more of [NAME=]HOST[:PORT][@ZONE]; two with --voter-dc")
          ->check(check_init_host<init::parse_host>);
  command.add_option("--shards", arguments->cluster.shards, "The initial number of shards")
      ->check(CLI::Range(1, int{kSlots}))
      ->capture_default_str()
      ->needs(hosts);
  command.add_option("--voter-dc", arguments->cluster.voter_dc, "For two sites: the data centre that votes")
      ->needs(hosts);
  command.add_option("--sentinel", arguments->cluster.master_name, "Serve Sentinel clients, under this master's name")
      ->check([](const std::string& name) -> std::string {
        const bool is_valid = !name.empty() && std::ranges::all_of(name, absl::ascii_isgraph);
        return is_valid ? "" : "expected a name of printable ASCII characters, without spaces";
      })
      ->needs(hosts);
  command.add_option("--secrets-from", arguments->previous, "Keep the CA, passwords and backup key of this directory")
      ->check(CLI::ExistingDirectory)
      ->needs(hosts);
  command.add_option("--days", arguments->certificates.days, "How long the nodes' certificates are valid")
      ->check(CLI::Range(1, 3650))
      ->capture_default_str();
  CLI::Option* const add = command.add_option("--add", arguments->added, "A host that joins the running cluster");
  add->check(check_init_host<init::parse_host>)->excludes(hosts);
  CLI::Option* const order =
      command
          .add_option("--order", arguments->cluster.order,
                      "The nodes' pipeline-order. Prefer a client per level; key is for a shared pipelining connection")
          ->check(CLI::IsMember({"connection", "key", "strong", "shard"}));
  command.add_option("--renew", arguments->renewed, "Copy this directory, with new certificates from its CA")
      ->check(CLI::ExistingDirectory)
      ->excludes(hosts, add, order);
  command
      .add_option("--shared-name", arguments->certificates.shared_names,
                  "A further DNS name or address for all certificates, such as a load balancer's; may be repeated")
      ->allow_extra_args(false)
      ->check(check_init_host<init::parse_shared_name>)
      ->excludes(add);
  define_init_edits(command, *arguments);
  command.callback([arguments] {
    const bool is_new =
        (arguments->added + arguments->removed + arguments->renewed).empty() && !arguments->rotates_secret;
    if (is_new && arguments->hosts.size() < cluster::kDefaultReplicas && arguments->cluster.voter_dc.empty())
      throw CLI::ValidationError(
          "init needs three or more hosts, so that one may fail, or else --voter-dc, --add, --remove, --renew or "
          "--rotate-secret");
  });
  return [arguments](const GlobalOptions&) { return run_init(*arguments); };
}

}  // namespace capstan::tools
