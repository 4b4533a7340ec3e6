#include "server/client/client_library.h"

#include <array>
#include <charconv>
#include <utility>

#include "base/text.h"

namespace capstan {
namespace {

// Frameworks append to a library's name, so only its start counts.
enum class LibrarySign : uint8_t { kLibraryStartsWith, kNameContains, kNameStartsWith, kNameIs };

struct LibraryRule {
  LibrarySign sign;
  std::string_view text;
  Quirk quirk;
};

constexpr std::array kLibraryRules{
    // StackExchange.Redis applies Redis Cluster's limits wherever it sees a cluster, and writes only to a primary. So
    // on the plain port it sees a standalone primary.
    LibraryRule{LibrarySign::kLibraryStartsWith, "SE.Redis", Quirk::kNeedsStandalone},
    // It reads a node's role only when it connects and once a minute, so a promoted node has to tell it.
    LibraryRule{LibrarySign::kLibraryStartsWith, "SE.Redis", Quirk::kRemembersRole},
    // Older versions put their name only into the connection's name, unless the application sets one.
    LibraryRule{LibrarySign::kNameContains, "(SE.Redis-v", Quirk::kNeedsStandalone},
    LibraryRule{LibrarySign::kNameContains, "(SE.Redis-v", Quirk::kRemembersRole},

    // The standalone client of valkey-glide needs exactly one primary among its addresses, which RoleArbiter chooses.
    LibraryRule{LibrarySign::kLibraryStartsWith, "Glide", Quirk::kNeedsOnePrimary},
    // Its cluster client scans a shard at a replica, which leads nothing and so would report no key.
    LibraryRule{LibrarySign::kLibraryStartsWith, "Glide", Quirk::kScansAtReplicas},
    // With AZ affinity it sends INFO before it names itself. It then reads only at replicas, so it is shown one shard,
    // and its READONLY does not weaken its reads.
    LibraryRule{LibrarySign::kLibraryStartsWith, "Glide", Quirk::kMayReadByZone},

    // After losing a master, ioredis sends commands to random listed nodes until one answers MOVED. It remembers its
    // start-up nodes, so CLUSTER SLOTS leaves out the replicas that cannot redirect it.
    LibraryRule{LibrarySign::kNameStartsWith, "ioredis-cluster(", Quirk::kAsksRandomSeeds},

    // The cluster client of redis-rs sends READONLY to every node, in case a command is later routed to a replica.
    // ioredis and Redisson do so for replicas. Where they send no name, they are recognised by their handshakes.
    LibraryRule{LibrarySign::kLibraryStartsWith, "redis-rs", Quirk::kSendsReadOnlyUnasked},
    LibraryRule{LibrarySign::kLibraryStartsWith, "ioredis", Quirk::kSendsReadOnlyUnasked},

    // node-redis ignores an error for CLIENT SETINFO, and then sends the application's commands. Beyond maxclients its
    // connection is closed instead, so that it keeps them queued.
    LibraryRule{LibrarySign::kLibraryStartsWith, "node-redis", Quirk::kIgnoresNamingErrors},

    // An exporter runs beside each node, so CLIENT LIST must not cover the whole cluster.
    LibraryRule{LibrarySign::kNameIs, "redis_exporter", Quirk::kAsksEveryNode},
};

// A library that by default sends a command again when its read timeout has passed.
struct ResendRule {
  std::string_view library;  // the start of its name
  uint16_t read_timeout_ms;
  uint16_t since_major_version = 0;
  bool only_as_cluster_client = false;
};

constexpr std::array kResendRules{
    ResendRule{.library = "go-redis", .read_timeout_ms = 3000},
    ResendRule{.library = "jedis", .read_timeout_ms = 2000, .only_as_cluster_client = true},
    ResendRule{.library = "redis-py", .read_timeout_ms = 5000, .since_major_version = 8},
    ResendRule{.library = "redis-rb", .read_timeout_ms = 1000},
    ResendRule{.library = "valkey-py", .read_timeout_ms = 5000, .only_as_cluster_client = true},
};

bool matches_library_rule(const LibraryRule& rule, std::string_view text) {
  if (rule.sign == LibrarySign::kNameContains) return text.contains(rule.text);
  return rule.sign == LibrarySign::kNameIs ? text == rule.text : text.starts_with(rule.text);
}

uint32_t quirks_by(LibrarySign sign, std::string_view text) {
  uint32_t quirks = 0;
  for (const LibraryRule& rule : kLibraryRules) {
    if (rule.sign == sign && matches_library_rule(rule, text)) quirks |= ClientLibrary::bit_of(rule.quirk);
  }
  return quirks;
}

// An unreadable version counts as the newest.
int major_version_of(std::string_view text) {
  int major = INT32_MAX;
  std::from_chars(text.data(), text.data() + text.size(), major);
  return major;
}

}  // namespace

bool ClientLibrary::has(std::string_view library_name, Quirk quirk) {
  return (quirks_by(LibrarySign::kLibraryStartsWith, library_name) & bit_of(quirk)) != 0;
}

void ClientLibrary::note_info_command(std::span<const std::string_view> words) {
  sent_early_info_ |= quirks_ == 0;
  if (is_ready_check(words)) quirks_ |= bit_of(Quirk::kSendsReadOnlyUnasked);
}

// Libraries send their name before their version.
void ClientLibrary::note_info(std::string_view attribute, std::string_view value, bool on_port_of_cluster_clients) {
  if (same_word(attribute, "lib-ver") && major_version_of(value) < resends_since_) timeout_ms_ = 0;
  if (!same_word(attribute, "lib-name")) return;
  has_library_name_ = true;
  if (const uint32_t quirks = quirks_by(LibrarySign::kLibraryStartsWith, value); quirks != 0) quirks_ = quirks;
  for (const ResendRule& rule : kResendRules) {
    if (!value.starts_with(rule.library) || (rule.only_as_cluster_client && !on_port_of_cluster_clients)) continue;
    // The last third is for forwarding, and for the way back to the client.
    timeout_ms_ = static_cast<uint16_t>(rule.read_timeout_ms * 2 / 3);
    resends_since_ = rule.since_major_version;
  }
}

void ClientLibrary::note_readonly() {
  sent_readonly_ = true;
  follows_unnamed_readonly_ = !has_library_name_;
}

bool ClientLibrary::reveals_unasked_readonly(std::string_view command) {
  // ioredis 6 sends READONLY before its name and its ready check.
  if (sent_readonly_ && has(Quirk::kSendsReadOnlyUnasked)) return true;
  // Redisson sends no name, and ends its handshake with READONLY and PING.
  return std::exchange(follows_unnamed_readonly_, false) && same_word(command, "ping");
}

// A name that contains a library's tells what the client is, also after the application has changed it.
void ClientLibrary::note_client_name(std::string_view name) {
  if (const uint32_t quirks = quirks_by(LibrarySign::kNameContains, name); quirks != 0) quirks_ = quirks;
  quirks_of_name_ = quirks_by(LibrarySign::kNameStartsWith, name) | quirks_by(LibrarySign::kNameIs, name);
}

}  // namespace capstan
