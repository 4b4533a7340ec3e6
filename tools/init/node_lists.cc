#include "tools/init/node_lists.h"

#include <absl/strings/str_join.h>
#include <absl/strings/str_split.h>
#include <re2/re2.h>

#include <algorithm>

#include "cluster/net/address.h"
#include "tools/init/config_texts.h"

namespace capstan::tools::init {
namespace {

// Each keeps its CR, if it has one.
using Lines = std::vector<std::string>;

Lines split_lines(const std::string& text) { return absl::StrSplit(text, '\n'); }

// Empty unless the whole line matches.
std::string captured(const std::string& line, const RE2& pattern) {
  std::string part;
  RE2::FullMatch(line, pattern, &part);
  return part;
}

std::string client_address(const cluster::Node& node) { return cluster::host_and_port(node.host, node.port); }

// Matches the address as a word of its own, with its surroundings in two groups.
std::string address_pattern(const std::string& address) {
  return R"((^|[\s,"'\[]))" + RE2::QuoteMeta(address) + R"(($|[\s,"'\]]))";
}

bool names_address(const std::string& line, const std::string& address) {
  static const RE2 comment(R"((^|\s)#.*)");
  std::string code = line;
  RE2::Replace(&code, comment, "");
  return RE2::PartialMatch(code, RE2(address_pattern(address)));
}

}  // namespace

// The founders' `cluster node` lines must agree, so they get no further node. Once one founder has left, the others
// become nodes that join.
std::string edit_server_config(const std::string& text, const std::string& self, const NodeChange& change) {
  static const RE2 node_directive(R"((?i)\s*cluster\s+node\s+["']?([^\s"']+).*)");
  static const RE2 join_directive(R"((?i)\s*cluster\s+join\s+["']?([^\s"']+).*)");
  const auto founder = [](const std::string& line) { return captured(line, node_directive); };
  const auto seed = [](const std::string& line) { return captured(line, join_directive); };
  Lines lines = split_lines(text);
  const bool loses_founder = !change.is_added && std::ranges::contains(lines, change.node.name, founder);
  if (!loses_founder && std::ranges::count(lines, "", seed) == std::ssize(lines)) return text;
  std::erase_if(lines, [&](const std::string& line) {
    if (loses_founder && !founder(line).empty()) return founder(line) != self;
    return !change.is_added && seed(line) == client_address(change.node);
  });
  std::vector<cluster::Node> members = change.others;
  if (change.is_added) members.push_back(change.node);
  for (const cluster::Node& member : members) {
    if (member.name == self || std::ranges::contains(lines, client_address(member), seed)) continue;
    const auto last = std::find_if(lines.rbegin(), lines.rend(), [&](const std::string& line) {
      return !founder(line).empty() || !seed(line).empty();
    });
    const bool has_cr = last != lines.rend() && last->ends_with('\r');
    lines.insert(last.base(), join_line(member) + (has_cr ? "\r" : ""));
  }
  return absl::StrJoin(lines, "\n");
}

// The last `nodes` line counts.
std::optional<std::string> edit_admin_config(const std::string& text, const NodeChange& change) {
  static const RE2 nodes_option(R"(\s*nodes\s+(.*\S)\s*)");
  Lines lines = split_lines(text);
  const auto line = std::find_if(lines.rbegin(), lines.rend(),
                                 [](const std::string& each) { return RE2::FullMatch(each, nodes_option); });
  if (line == lines.rend()) return std::nullopt;
  const std::string list = captured(*line, nodes_option);
  Lines addresses = absl::StrSplit(list, absl::ByAnyChar(", \t"), absl::SkipEmpty());
  const auto is_listed = [&](const cluster::Node& node) {
    return std::ranges::contains(addresses, client_address(node));
  };
  if (is_listed(change.node) == change.is_added) return text;
  if (change.is_added && std::ranges::none_of(change.others, is_listed)) return std::nullopt;
  if (std::erase(addresses, client_address(change.node)) == 0) addresses.push_back(client_address(change.node));
  if (addresses.empty()) std::ranges::transform(change.others, std::back_inserter(addresses), client_address);
  line->replace(line->rfind(list), list.size(), absl::StrJoin(addresses, " "));
  return absl::StrJoin(lines, "\n");
}

std::optional<std::string> edit_prometheus_targets(const std::string& text, const NodeChange& change) {
  static const RE2 target(R"(\s*-\s+["']?([^\s"']+)["']?(?:\s+#.*)?\s*)");
  const std::string address = http_address(change.node);
  const auto names_node = [&address](const std::string& line) { return names_address(line, address); };
  Lines lines = split_lines(text);
  if (!change.is_added) std::erase_if(lines, [&](const auto& line) { return captured(line, target) == address; });
  if (std::ranges::any_of(lines, names_node) == change.is_added) return absl::StrJoin(lines, "\n");
  const auto last = std::find_if(lines.rbegin(), lines.rend(), [&](const std::string& line) {
    return std::ranges::contains(change.others, captured(line, target), http_address);
  });
  if (!change.is_added || last == lines.rend()) return std::nullopt;
  std::string added = last->substr(0, last->find('-')) + "- \"" + address + (last->ends_with('\r') ? "\"\r" : "\"");
  lines.insert(last.base(), std::move(added));
  return absl::StrJoin(lines, "\n");
}

}  // namespace capstan::tools::init
