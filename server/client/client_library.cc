#include "server/client/client_library.h"

#include <array>
#include <charconv>
#include <utility>

#include "server/process/text.h"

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
    // go-redis repeats a command, or its whole pipeline, after errors that other libraries pass on. Where that could
    // repeat a write, it gets UNCERTAIN. Since 9.18 those errors include NOREPLICAS.
    LibraryRule{LibrarySign::kLibraryStartsWith, "go-redis", Quirk::kRetriesRefusals},
    // It resends a command that is unanswered after 3 s, so its commands time out after 2 s.
    LibraryRule{LibrarySign::kLibraryStartsWith, "go-redis", Quirk::kResendsSoon},

    // StackExchange.Redis applies Redis Cluster's limits wherever it sees a cluster, and writes only to a primary. So
    // on
    // the plain port it sees a standalone primary.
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

    // node-redis ignores an error for CLIENT SETINFO, and then sends the application's commands. Beyond maxclients its
    // connection is closed instead, so that it keeps them queued.
    LibraryRule{LibrarySign::kLibraryStartsWith, "node-redis", Quirk::kIgnoresNamingErrors},

    // An exporter runs beside each node, so CLIENT LIST must not cover the whole cluster.
    LibraryRule{LibrarySign::kNameIs, "redis_exporter", Quirk::kAsksEveryNode},
};

bool matches_library_rule(const LibraryRule& rule, std::string_view text) {
  if (rule.sign == LibrarySign::kNameContains) return text.find(rule.text) != std::string_view::npos;
  return rule.sign == LibrarySign::kNameIs ? text == rule.text : text.starts_with(rule.text);
}

uint32_t quirks_by(LibrarySign sign, std::string_view text) {
  uint32_t quirks = 0;
  for (const LibraryRule& rule : kLibraryRules) {
    if (rule.sign == sign && matches_library_rule(rule, text)) quirks |= ClientLibrary::bit_of(rule.quirk);
  }
  return quirks;
}

// Major and minor. An unreadable version counts as the newest.
std::pair<int, int> library_version_of(std::string_view text) {
  std::pair version(INT32_MAX, INT32_MAX);
  const char* const end = text.data() + text.size();
  const char* const dot = std::from_chars(text.data(), end, version.first).ptr;
  if (dot != end && *dot == '.') std::from_chars(dot + 1, end, version.second);
  return version;
}

}  // namespace

bool ClientLibrary::has(std::string_view library_name, Quirk quirk) {
  return (quirks_by(LibrarySign::kLibraryStartsWith, library_name) & bit_of(quirk)) != 0;
}

void ClientLibrary::note_info(std::string_view attribute, std::string_view value) {
  constexpr std::pair kFirstToRetryNoReplicas(9, 18);
  if (same_word(attribute, "lib-ver")) retries_no_replicas_ = library_version_of(value) >= kFirstToRetryNoReplicas;
  if (!same_word(attribute, "lib-name")) return;
  if (const uint32_t quirks = quirks_by(LibrarySign::kLibraryStartsWith, value); quirks != 0) quirks_ = quirks;
}

// A name that contains a library's tells what the client is, also after the application has changed it.
void ClientLibrary::note_client_name(std::string_view name) {
  if (const uint32_t quirks = quirks_by(LibrarySign::kNameContains, name); quirks != 0) quirks_ = quirks;
  quirks_of_name_ = quirks_by(LibrarySign::kNameStartsWith, name) | quirks_by(LibrarySign::kNameIs, name);
}

}  // namespace capstan
