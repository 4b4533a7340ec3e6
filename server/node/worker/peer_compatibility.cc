#include "server/node/worker/peer_compatibility.h"

#include <utility>

#include "base/hash.h"
#include "resp/number.h"
#include "server/process/log.h"
#include "server/process/small_files.h"
#include "server/replication/peer_message.h"

namespace capstan {
namespace {

constexpr std::string_view kProtocolFile = "protocol";

Result<> store_version(const std::string& directory, ProtocolVersion version) {
  return replace_file(directory, kProtocolFile, std::to_string(version) + "\n");
}

uint64_t digest_of_policies(const Settings& settings) {
  uint64_t digest = 0;
  for (const ResolveRule& rule : settings.resolutions) {
    digest = hash64(rule.script, hash64(rule.pattern, digest + static_cast<uint64_t>(rule.policy)));
  }
  return digest;
}

std::vector<unsigned> current_members(const cluster::Nodes& nodes) {
  std::vector<unsigned> members;
  for (unsigned node = 0; node < nodes.all.size(); ++node) {
    if (!nodes.all[node].removed) members.push_back(node);
  }
  return members;
}

}  // namespace

Result<ProtocolVersion> PeerCompatibility::load_version(const std::string& directory) {
  const Result<std::optional<std::string>> text = read_file(directory, kProtocolFile);
  if (!text) return text.error();
  if (!*text) return kFirstProtocol;
  const std::string path = directory + "/" + std::string(kProtocolFile);
  const std::optional<int64_t> version = resp::parse_integer((*text)->substr(0, (*text)->find('\n')));
  if (!version || *version < kFirstProtocol) return Error{ErrorCode::kCorrupt, path + " holds no version number"};
  if (*version > kNewestProtocol) {
    return Error{ErrorCode::kInvalid, path + ": the cluster uses protocol version " + std::to_string(*version) +
                                          ", which needs a newer capstan-server"};
  }
  return static_cast<ProtocolVersion>(*version);
}

Result<ProtocolVersion> PeerCompatibility::upgrade_version(const std::string& directory) {
  Result<ProtocolVersion> stored = load_version(directory);
  if (!stored || *stored >= kOldestProtocol) return stored;
  if (Result<> raised = store_version(directory, kOldestProtocol); !raised) return raised.error();
  return kOldestProtocol;
}

PeerCompatibility::PeerCompatibility(const PeerStates& peers, unsigned self, std::string directory,
                                     ProtocolVersion supported, ActiveProtocol& active,
                                     cluster::VersionNegotiation::Hold hold)
    : peers_(peers),
      self_(self),
      directory_(std::move(directory)),
      supported_(supported),
      negotiation_(self, supported, active.version(), hold),
      active_(active),
      peer_policies_(PeerStates::kCapacity),
      policies_differ_(PeerStates::kCapacity) {}

std::string PeerCompatibility::nodes_with_other_policies() const {
  std::string names;
  for (size_t node = 0; node < peers_.names().size(); ++node) {
    if (!policies_differ_[node].load(std::memory_order_relaxed)) continue;
    names.append(names.empty() ? "" : ",").append(peers_.names()[node]);
  }
  return names;
}

// A node that is down may be returning to the old release. The version is stored first, so that an error has no effect.
Result<> PeerCompatibility::finish_upgrade(const cluster::Nodes& nodes) {
  if (active_.version() == supported_) return {};
  negotiation_.set_members(current_members(nodes));
  for (const unsigned node : current_members(nodes)) {
    const std::string prefix = "ERR the upgrade cannot be finished, because " + nodes.all[node].name;
    if (node != self_ && !peers_.connected(node)) return Error{ErrorCode::kNotFound, prefix + " is not connected"};
    if (std::ranges::contains(negotiation_.outdated_members(), node))
      return Error{ErrorCode::kInvalid, prefix + " runs an earlier release"};
  }
  if (const Result<> stored = store_version(directory_, supported_); !stored)
    return Error{stored.error().code, "ERR " + stored.error().message};
  negotiation_.finish();
  return {};
}

std::string PeerCompatibility::announcement() const {
  resp::OutputBuffer out;
  send_fields(&out, cluster::kVersionMessage, supported_, active_.version(), negotiation_.holds() ? "1" : "0");
  send_fields(&out, kPoliciesMessage, "1", own_policies_);
  send_fields(&out, kRequestLimitMessage, "1", own_request_limit_);
  return std::string(out.view());
}

Result<> PeerCompatibility::receive_version(unsigned node, std::span<const std::string_view> words) {
  WordReader in(words.subspan(1));
  const auto supported = in.number<ProtocolVersion>();
  const auto active = in.number<ProtocolVersion>();
  const bool holds = in.more() && in.next() == "1";
  if (!in.ok() || active > supported) return Error{ErrorCode::kInvalid, "a malformed version message"};
  if (negotiation_.receive(node, supported, active, holds)) return {};
  const std::string& outdated = active > supported_ ? peers_.names()[self_] : peers_.names()[node];
  return Error{ErrorCode::kInvalid, "the cluster uses protocol version " +
                                        std::to_string(std::max(active, negotiation_.active())) + ", which " +
                                        outdated + " does not support: upgrade " + outdated};
}

Result<> PeerCompatibility::receive_policies(unsigned node, std::span<const std::string_view> words) {
  WordReader in(words.subspan(1));
  if (in.next() != "1") return Error{ErrorCode::kNotFound, "a policies message of another version"};
  const auto digest = in.number<uint64_t>();
  if (!in.ok()) return Error{ErrorCode::kInvalid, "a malformed policies message"};
  peer_policies_[node] = digest;
  return {};
}

Result<> PeerCompatibility::receive_request_limit(unsigned node, std::span<const std::string_view> words) {
  WordReader in(words.subspan(2));
  const auto bytes = in.number<uint64_t>();
  if (!in.ok()) return Error{ErrorCode::kInvalid, "a malformed request-limit message"};
  request_limits_[node] = bytes;
  return {};
}

// A node that is down still counts, because it has to apply the entries when it returns.
uint64_t PeerCompatibility::lowest_request_limit(const cluster::ClusterMap& map) const {
  uint64_t lowest = UINT64_MAX;
  for (const auto& [node, bytes] : request_limits_) {
    const auto has_replica = [name = peers_.names()[node]](const auto& shard) {
      return shard.second.find(name) != nullptr;
    };
    if (bytes < lowest && std::ranges::any_of(map.shards, has_replica)) lowest = bytes;
  }
  return lowest;
}

void PeerCompatibility::peer_lost(unsigned node) { peer_policies_[node].reset(); }

bool PeerCompatibility::refresh(const Settings& settings) {
  own_request_limit_ = settings.request_limit.bytes;
  const uint64_t policies = digest_of_policies(settings);
  const bool new_policies = std::exchange(own_policies_, policies) != policies;
  for (size_t node = 0; node < peers_.names().size(); ++node) {
    const bool differ = peer_policies_[node].value_or(policies) != policies;
    if (policies_differ_[node].exchange(differ, std::memory_order_relaxed) || !differ) continue;
    log_warning("cluster: the resolve policies of " + peers_.names()[node] +
                " differ from this node's, so the two may read different values from the same siblings");
  }
  negotiation_.set_members(current_members(*settings.cluster));
  is_held_.store(negotiation_.is_held(), std::memory_order_relaxed);
  const bool new_hold = std::exchange(announced_hold_, negotiation_.holds()) != negotiation_.holds();
  // On a full disk the node keeps the old version and tries again at the next call.
  const ProtocolVersion agreed = negotiation_.active();
  if (agreed == active_.version() || !store_version(directory_, agreed)) return new_policies || new_hold;
  active_.set(agreed);
  log_info("cluster: using protocol version " + std::to_string(agreed));
  return true;
}

}  // namespace capstan
