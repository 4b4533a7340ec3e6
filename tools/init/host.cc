#include "tools/init/host.h"

#include <absl/strings/ascii.h>
#include <absl/strings/match.h>
#include <arpa/inet.h>
#include <re2/re2.h>

#include <algorithm>
#include <array>
#include <cstdlib>
#include <optional>
#include <stdexcept>

#include "base/number_text.h"
#include "cluster/net/address.h"

namespace capstan::tools::init {
namespace {

std::optional<std::string> canonical_address(const std::string& host) {
  const int family = host.contains(':') ? AF_INET6 : AF_INET;
  in6_addr bytes{};
  char text[INET6_ADDRSTRLEN];
  if (inet_pton(family, host.c_str(), &bytes) != 1) return std::nullopt;
  return inet_ntop(family, &bytes, text, sizeof text);
}

// Resolvers take names such as 10.1 and 0x7f000001 for addresses.
bool is_dns_name(const std::string& name) {
  static const RE2 labels("([a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?[.])+");
  static const RE2 numeric("(.*[.])?([0-9]+|0x[0-9a-f]*)");
  return cluster::is_host(name) && RE2::FullMatch(name + ".", labels) && !RE2::FullMatch(name, numeric);
}

// Precondition: the address is canonical.
void require_connectable(const std::string& address) {
  static const RE2 special(R"((0|22[4-9]|23[0-9])\..*|255\.255\.255\.255|::|(fe[89ab].|ff[0-9a-f]{2}):.*)");
  if (RE2::FullMatch(address, special))
    throw std::runtime_error("no one can connect to a wildcard, link-local, multicast or broadcast address");
  if (address.starts_with("::ffff:") && address.contains('.'))
    throw std::runtime_error("give the IPv4 address without ::ffff:");
}

// HOST@ZONE has the form of ssh's USER@HOST, so only the names tell them apart.
bool is_login_name(const std::string& text) {
  constexpr std::string_view kUsualLogins[] = {"root",   "admin",  "administrator", "user",     "deploy",    "ansible",
                                               "debian", "ubuntu", "centos",        "ec2-user", "azureuser", "vagrant"};
  const char* const own = std::getenv("USER");
  return std::ranges::contains(kUsualLogins, absl::AsciiStrToLower(text)) || (own != nullptr && text == own);
}

// Removes the zone from the text.
std::string take_zone(std::string& text) {
  const size_t at = text.find('@');
  if (at == std::string::npos) return "";
  std::string zone = text.substr(at + 1);
  text.erase(at);
  if (!cluster::is_zone(zone) || zone.contains('.'))
    throw std::runtime_error("give the host without a user; @ comes before a zone such as dc1 or dc1/rack2");
  if (is_login_name(text))
    throw std::runtime_error("give the host without a user; for a host of that name, write " + text + ":6379@" + zone);
  return zone;
}

std::string canonical_host(const std::string& text) {
  const bool has_brackets = text.starts_with('[') && text.ends_with(']');
  if (const auto address = canonical_address(has_brackets ? text.substr(1, text.size() - 2) : text)) {
    require_connectable(*address);
    return *address;
  }
  std::string name = absl::AsciiStrToLower(text);
  if (!is_dns_name(name)) throw std::runtime_error("the host is neither an IP address nor a DNS name");
  return name;
}

// Removes the port from the text.
uint16_t take_port(std::string& text) {
  constexpr uint16_t kDefaultPort = 6379;
  constexpr int kLowest = 1024;  // the service has no privileges
  const size_t colon = text.rfind(':');
  if (colon == std::string::npos || (text.find(':') != colon && text[colon - 1] != ']')) return kDefaultPort;
  const int64_t port = parse_integer(text.substr(colon + 1)).value_or(0);
  if (port < kLowest || port > UINT16_MAX - cluster::kClusterPortOffset)
    throw std::runtime_error("the port must be from 1024 to 55535");
  text.erase(colon);
  return static_cast<uint16_t>(port);
}

std::array<int, 4> ports_of(const cluster::Node& node) {
  return {node.port, node.port + kRedirectPortOffset, node.port + kHttpPortOffset, node.cluster_port};
}

std::string next_name(const std::vector<cluster::Node>& nodes) {
  static const RE2 numbered("n([0-9]{1,9})");
  size_t highest = nodes.size();
  for (const cluster::Node& node : nodes) {
    if (size_t number = 0; RE2::FullMatch(node.name, numbered, &number)) highest = std::max(highest, number);
  }
  return "n" + std::to_string(highest + 1);
}

}  // namespace

cluster::Node parse_host(std::string text) {
  if (text.contains("://")) throw std::runtime_error("give the host without a scheme");
  if (text.contains(',')) throw std::runtime_error("separate the hosts with spaces");
  cluster::Node node;
  if (const size_t equals = text.find('='); equals != std::string::npos) {
    node.name = text.substr(0, equals);
    if (!cluster::is_name(node.name) || !absl::ascii_isalnum(static_cast<unsigned char>(node.name[0])))
      throw std::runtime_error("a name has up to 64 letters, digits, '.', '_' or '-', and a letter or digit first");
    text.erase(0, equals + 1);
  }
  node.zone = take_zone(text);
  node.port = take_port(text);
  node.cluster_port = static_cast<uint16_t>(node.port + cluster::kClusterPortOffset);
  node.host = canonical_host(text);
  return node;
}

std::string parse_shared_name(const std::string& text) try {
  return canonical_host(text);
} catch (const std::runtime_error& error) {
  throw std::runtime_error(std::string(error.what()) + "; a shared name has no port, zone or wildcard");
}

void append_node(std::vector<cluster::Node>& nodes, cluster::Node node) {
  if (nodes.size() >= cluster::kMaxNodes) throw std::runtime_error("a cluster has at most 1024 nodes");
  if (node.name.empty()) node.name = next_name(nodes);
  for (const cluster::Node& other : nodes) {
    if (absl::EqualsIgnoreCase(other.name, node.name)) throw std::runtime_error("two nodes are called " + node.name);
    if (cluster::is_loopback_host(other.host) != cluster::is_loopback_host(node.host))
      throw std::runtime_error("other machines cannot reach a node on loopback");
    // A node with a name listens on all addresses.
    if (other.host != node.host && other.host != "localhost" && node.host != "localhost") continue;
    for (const int port : ports_of(node)) {
      if (std::ranges::contains(ports_of(other), port))
        throw std::runtime_error(other.name + " already uses port " + std::to_string(port) + " of " + node.host);
    }
  }
  nodes.push_back(std::move(node));
}

}  // namespace capstan::tools::init
