#include "cluster/map/nodes.h"

#include <arpa/inet.h>

#include <algorithm>
#include <limits>
#include <optional>

#include "base/check.h"
#include "base/digits.h"
#include "cluster/map/replica_placement.h"
#include "resp/inline.h"

namespace capstan::cluster {
namespace {

constexpr size_t kMaxNameBytes = 64;
constexpr size_t kMaxHostBytes = 253;  // of a name in the DNS
constexpr size_t kMaxSecretBytes = 1024;
constexpr std::string_view kAboutNames = " is no name: 1 to 64 letters, digits, '.', '_' or '-'";

using Words = std::vector<std::string_view>;

bool is_name_byte(char c) {
  return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '.' || c == '_' || c == '-';
}

bool made_of_names(std::string_view text) { return std::all_of(text.begin(), text.end(), is_name_byte); }

bool is_ipv6(const std::string& text) {
  in6_addr address;
  return inet_pton(AF_INET6, text.c_str(), &address) == 1;
}

std::optional<uint16_t> parse_port(std::string_view text) {
  const std::optional<uint16_t> port = parse_decimal<uint16_t>(text);
  return port == 0 ? std::nullopt : port;
}

Error invalid(std::string why) { return Error{ErrorCode::kInvalid, std::move(why)}; }
std::string in_quotes(std::string_view text) { return "\"" + std::string(text) + "\""; }

bool is_line_kind(std::string_view word) {
  constexpr std::string_view kKinds[] = {"me", "node", "join", "name", "secret", "previous-secret"};
  return std::ranges::contains(kKinds, word) || PlacementPolicy::has_setting(word);
}

// The part of a line that an error may quote. An unknown first word may be a secret, and so may the end of a line whose
// ";" is missing.
std::string shown_part(const std::string& line, size_t number) {
  const std::string kind = line.substr(0, line.find(' '));
  if (kind == "node") return line.substr(0, line.find("secret"));
  return is_line_kind(kind) ? kind : "line " + std::to_string(number);
}

// Reads the lines one after the other. What is wrong with one is said without its text; parse_nodes() adds that.
class Reader {
 public:
  Result<> read(std::string_view line) {
    Words words;
    std::string unescaped;
    if (!resp::split_inline(line, words, unescaped)) return invalid("a quote is not closed");
    if (words.empty() || words[0].starts_with('#')) return {};
    if (words[0] == "node") return read_node(words);
    if (words[0] == "join") return read_seed(words);
    if (words[0] == "me" && words.size() % 2 == 0) return read_me(words);
    if (PlacementPolicy::has_setting(words[0])) return read_placement(words);
    if (!is_line_kind(words[0])) {
      return invalid(
          "unknown line; it may begin with me, node, join, name, secret, previous-secret, replicas, voter-dcs or "
          "leader-zone");
    }
    if (words.size() != 2) return invalid(in_quotes(words[0]) + " takes one word");
    if (words[0] == "name") return read_once(cluster_name_, words[1]);
    return read_secret(words[0] == "secret" ? secret_ : previous_secret_, words[1]);
  }

  Result<Nodes> finish() {
    if (!me_) return invalid("no line says which node this is; add \"me <name>\"");
    nodes_.me = *me_;
    if (nodes_.find(nodes_.me) == nullptr) {
      if (nodes_.seeds.empty()) return invalid("no \"node\" line lists " + nodes_.me + ", which is this node");
      nodes_.all.emplace_back(unlisted_self_).name = nodes_.me;
    } else if (unlisted_self_ != Node()) {
      return invalid("the options of \"me\" belong on the \"node\" line of " + nodes_.me);
    }
    std::sort(nodes_.all.begin(), nodes_.all.end(), [](const Node& a, const Node& b) { return a.name < b.name; });
    if (cluster_name_) nodes_.cluster_name = *cluster_name_;
    if (secret_) nodes_.secret = *secret_;
    if (previous_secret_ && !secret_) return invalid("\"previous-secret\" needs the new \"secret\" beside it");
    if (previous_secret_) nodes_.older_secrets = {*previous_secret_ == "none" ? "" : *previous_secret_};
    nodes_.replicas = policy_.replicas;
    if (policy_.replicas_per_data_centre.empty()) nodes_.placement.erase(std::string(kReplicasSetting));
    if (!nodes_.placement.empty() && nodes_.seeds.empty()) {
      if (Result<> known = check_zones(nodes_.all, policy_); !known) return known.error();
      if (const auto placed = place_replicas(nodes_.all, policy_, ShardLayout()); !placed) return placed.error();
    }
    return std::move(nodes_);
  }

 private:
  static Result<> read_once(std::optional<std::string>& value, std::string_view text) {
    if (!is_name(text)) return invalid(in_quotes(text) + std::string(kAboutNames));
    if (value) return invalid("it was said before");
    value = text;
    return {};
  }

  static Result<> read_secret(std::optional<std::string>& secret, std::string_view text) {
    if (text.empty() || text.size() > kMaxSecretBytes) return invalid("the secret must have 1 to 1024 bytes");
    if (secret) return invalid("it was said before");
    secret = text;
    return {};
  }

  Result<> read_me(const Words& words) {
    if (Result<> read = read_once(me_, words[1]); !read) return read;
    return read_options(words, 2, unlisted_self_);
  }

  Result<> read_seed(const Words& words) {
    if (words.size() != 2 && (words.size() != 4 || words[2] != "cluster-port")) {
      return invalid("it should be: join <host>:<port> [cluster-port <port>]");
    }
    Node& seed = nodes_.seeds.emplace_back();
    if (Result<> read = read_address(words[1], seed); !read) return read;
    if (Result<> read = read_options(words, 2, seed); !read) return read;
    return choose_cluster_port(seed);
  }

  Result<> read_placement(const Words& words) {
    std::string value;
    for (size_t at = 1; at < words.size(); ++at) value.append(at == 1 ? "" : " ").append(words[at]);
    if (Result<> set = policy_.set(words[0], value); !set) return set;
    return nodes_.placement.emplace(words[0], value).second ? Result<>() : invalid("it was said before");
  }

  Result<> read_node(const Words& words) {
    if (words.size() < 3 || words.size() % 2 == 0) {
      return invalid("it should be: node <name> <host>:<port> [cluster-port <port>] [zone <zone>]");
    }
    if (!is_name(words[1])) return invalid(in_quotes(words[1]) + std::string(kAboutNames));
    Node node;
    node.name = words[1];
    if (Result<> read = read_address(words[2], node); !read) return read;
    if (Result<> read = read_options(words, 3, node); !read) return read;
    if (Result<> complete = choose_cluster_port(node); !complete) return complete;
    return add(std::move(node));
  }

  static Result<> read_address(std::string_view text, Node& node) {
    const size_t colon = text.rfind(':');
    if (colon == std::string_view::npos) return invalid("the port is missing in " + in_quotes(text));
    const std::optional<uint16_t> port = parse_port(text.substr(colon + 1));
    if (!port) return invalid(in_quotes(text.substr(colon + 1)) + " is no port from 1 to 65535");
    node.port = *port;
    std::string_view host = text.substr(0, colon);
    if (host.starts_with('[') && host.ends_with(']')) {
      node.host = host.substr(1, host.size() - 2);
      return is_ipv6(node.host) ? Result<>() : invalid(in_quotes(node.host) + " is no IPv6 address");
    }
    if (host.contains(':')) {
      return invalid("an IPv6 address stands in brackets, as in [::1]:7001");
    }
    node.host = host;
    if (host.empty() || host.size() > kMaxHostBytes || !made_of_names(host)) {
      return invalid(in_quotes(host) + " is neither an address nor the name of a host");
    }
    return {};
  }

  static Result<> read_options(const Words& words, size_t first, Node& node) {
    for (size_t at = first; at < words.size(); at += 2) {
      if (Result<> read = read_option(words[at], words[at + 1], node); !read) return read;
    }
    return {};
  }

  static Result<> read_option(std::string_view name, std::string_view value, Node& node) {
    if (name == "zone") {
      if (!node.zone.empty()) return invalid("it has two zones");
      if (!is_zone(value)) return invalid(in_quotes(value) + " is no zone, as \"dc1\" or \"dc1/rack2\" is");
      node.zone = value;
      return {};
    }
    if (name != "cluster-port") {
      return invalid(in_quotes(name) + " is not known of a node; it may be cluster-port or zone");
    }
    const std::optional<uint16_t> port = parse_port(value);
    if (node.cluster_port != 0) return invalid("it has two cluster ports");
    if (!port) return invalid(in_quotes(value) + " is no port from 1 to 65535");
    node.cluster_port = *port;
    return {};
  }

  static Result<> choose_cluster_port(Node& node) {
    if (node.cluster_port == 0) {
      if (node.port > std::numeric_limits<uint16_t>::max() - kClusterPortOffset) {
        return invalid("its port + 10000 is above 65535; add \"cluster-port <port>\"");
      }
      node.cluster_port = static_cast<uint16_t>(node.port + kClusterPortOffset);
    }
    if (node.cluster_port == node.port) return invalid("its port and its cluster port are the same");
    return {};
  }

  Result<> add(Node node) {
    if (nodes_.all.size() == kMaxNodes) return invalid("there are more than 1024 nodes");
    for (const Node& other : nodes_.all) {
      if (other.name == node.name) return invalid("there are two nodes " + node.name);
      if (other.host != node.host) continue;
      for (const uint16_t port : {node.port, node.cluster_port}) {
        if (port != other.port && port != other.cluster_port) continue;
        return invalid("it has the address " + node.host + ", port " + std::to_string(port) + ", as " + other.name +
                       " does");
      }
    }
    nodes_.all.push_back(std::move(node));
    return {};
  }

  Nodes nodes_;
  std::optional<std::string> me_;
  std::optional<std::string> cluster_name_;
  std::optional<std::string> secret_;
  std::optional<std::string> previous_secret_;
  Node unlisted_self_;
  PlacementPolicy policy_{kDefaultReplicas};
};

}  // namespace

const Node* Nodes::find(std::string_view name) const {
  const auto found = std::find_if(all.begin(), all.end(), [name](const Node& node) { return node.name == name; });
  return found == all.end() || found->removed ? nullptr : &*found;
}

const Node& Nodes::self() const {
  const Node* const found = find(me);
  CHECK(found != nullptr);
  return *found;
}

bool is_zone(std::string_view text) {
  const size_t slash = text.find('/');
  return is_name(text.substr(0, slash)) && (slash == std::string_view::npos || is_name(text.substr(slash + 1)));
}

bool is_name(std::string_view text) { return !text.empty() && text.size() <= kMaxNameBytes && made_of_names(text); }

Result<Nodes> parse_nodes(std::span<const std::string> lines) {
  Reader reader;
  for (size_t i = 0; i < lines.size(); ++i) {
    if (const Result<> read = reader.read(lines[i]); !read)
      return invalid("cluster " + shown_part(lines[i], i + 1) + ": " + read.error().message);
  }
  Result<Nodes> nodes = reader.finish();
  return nodes ? std::move(nodes) : invalid("cluster: " + nodes.error().message);
}

}  // namespace capstan::cluster
