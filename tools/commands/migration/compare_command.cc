// capstan-admin compare: lists the differences between a cluster and another server.
#include "tools/commands/common/subcommand.h"
#include "tools/compare/comparison.h"

namespace capstan::tools {
namespace {

struct CompareArguments {
  std::string address;
  ConnectionOptions other;
  TlsArguments other_tls;
  uint64_t rate = 50'000;
  compare::Rules rules;
  compare::Options options;
};

Json difference_row(const Json& database, const Json& key, const compare::Difference& found, bool is_changing) {
  return {{"database", database}, {"key", key},           {"difference", found.kind}, {"at", found.at},
          {"here", found.here},   {"there", found.there}, {"changing", is_changing}};
}

Report comparison_report(const compare::Outcome& outcome) {
  Json rows = Json::array();
  size_t changing = 0;
  for (const auto& [name, finding] : outcome.findings) {
    const bool is_changing = finding.has_changed[compare::kHere] && finding.has_changed[compare::kThere];
    changing += is_changing;
    rows.push_back(difference_row(name.first, name.second, finding.difference, is_changing));
  }
  for (const compare::Difference& found : outcome.libraries)
    rows.push_back(difference_row(nullptr, nullptr, found, false));
  std::vector<std::string> columns{"database", "key", "difference", "at", "here", "there"};
  if (changing > 0) columns.emplace_back("changing");
  std::string text = table(rows, columns) + "Compared " + std::to_string(outcome.keys) + " keys";
  if (outcome.ignored_keys > 0) text += " and ignored " + std::to_string(outcome.ignored_keys);
  text += ": " + (rows.empty() ? "no" : std::to_string(rows.size())) +
          (rows.size() == 1 ? " difference.\n" : " differences.\n");
  if (!outcome.is_complete) text += "There are more: the comparison stopped at --max-differences.\n";
  if (changing > 0)
    text += std::to_string(changing) + " of these keys kept changing on both servers. Compare again without writers.\n";
  if (outcome.postponed_ttls > 0)
    text += std::to_string(outcome.postponed_ttls) +
            " keys have TTLs that are postponed for now; the cut-over restores them.\n";
  return {rows.empty(),
          {{"keys", outcome.keys},
           {"ignored", outcome.ignored_keys},
           {"postponed-ttls", outcome.postponed_ttls},
           {"complete", outcome.is_complete},
           {"differences", rows}},
          text};
}

Report run_comparison(const GlobalOptions& options, const CompareArguments& arguments) {
  ConnectionOptions other = arguments.other.at(arguments.address);
  other.timeout_s = options.server.timeout_s;
  other.tls = arguments.other_tls.load();
  compare::ServerPair servers(options.server, other, arguments.rules, arguments.rate);
  ProgressBar bar(!options.json);
  const auto progress = [&bar](double fraction, const char* phase) { bar.show(fraction, phase); };
  return comparison_report(compare::compare_servers(servers, arguments.options, progress));
}

}  // namespace

Action define_compare(CLI::App& command) {
  const auto arguments = std::make_shared<CompareArguments>();
  command.add_option("--with", arguments->address, "HOST:PORT of a Redis, Valkey or other Capstan")
      ->required()
      ->check(check_host_and_port);
  command.add_option("--with-user", arguments->other.user, "Its user name");
  command.add_option("--with-pass", arguments->other.password, "Its password")->envname("REDIS_COMPARE_AUTH");
  arguments->other_tls.define(command, "--with-");
  const auto add_number = [&command](const char* name, auto& value, int least, int most, const char* help) {
    command.add_option(name, value, help)->check(CLI::Range(least, most))->capture_default_str();
  };
  compare::Options& scope = arguments->options;
  add_number("--rate", arguments->rate, 0, INT_MAX, "Keys per second, where each KiB counts as a key too; 0: no limit");
  add_number("--recheck", scope.recheck_s, 0, 86'400, "Seconds for which a difference must last");
  add_number("--max-differences", scope.max_differences, 1, 1'000'000, "Stop after so many different keys");
  add_number("--ttl-tolerance", arguments->rules.ttl_tolerance_ms, 0, INT_MAX,
             "Milliseconds by which expiry times may differ");
  command.add_option("--ignore", scope.ignored, "Leave out the keys that match this pattern; may be repeated")
      ->allow_extra_args(false);
  command.add_flag("--subset", scope.subset, "Compare only the keys and libraries that the other server has");
  command.add_flag("--strict", arguments->rules.strict,
                   "Also compare the state of consumer groups that Redis does not replicate");
  return [arguments](const GlobalOptions& options) { return run_comparison(options, *arguments); };
}

}  // namespace capstan::tools
