// How far an unfinished import has come. The server stores the number, and RDB.IMPORT and RDB.IMPORTS use the name.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "formats/rdb/postponed_ttl.h"

namespace capstan::rdb {

// Ordered from the most to the least complete.
enum class ImportState : uint8_t {
  kStopped = 0,    // an earlier state of the source, with its TTLs restored
  kFollowing = 1,  // an earlier state of the source, with its TTLs held
  kStale = 2,      // the same, but some keys lack writes
  kLoading = 3,    // only a part of the snapshot
};

inline constexpr std::array<std::string_view, 4> kImportStateNames = {"stopped", "following", "stale", "loading"};

constexpr std::string_view name_of(ImportState state) { return kImportStateNames[static_cast<size_t>(state)]; }

constexpr std::optional<ImportState> parse_import_state(std::string_view name) {
  for (size_t i = 0; i < kImportStateNames.size(); ++i) {
    if (kImportStateNames[i] == name) return static_cast<ImportState>(i);
  }
  return std::nullopt;
}

struct UnfinishedImport {
  std::string source;
  ImportState state = ImportState::kLoading;
  bool running = false;
  bool online = false;
  std::string snapshot;  // the path of its download

  // Keeps the worse state.
  void merge(const UnfinishedImport& of_other_shard);
  std::string describe() const;
};

// CAPSTAN PROMOTE FORCE leaves the marks of a stopped import with these sources, so that `import --finish` ends its
// work.
inline constexpr std::string_view kPromotedWithHeldTtls = "a promotion with held TTLs";
inline constexpr std::string_view kPromotedOverLimit = "a promotion above maxmemory";

// Whether a write that succeeded on the source has failed on the target, by its name in lower case and its RESP reply.
constexpr bool has_failed(std::string_view command, std::string_view reply) {
  return reply.starts_with('-') || (reply == ":0\r\n" && (command == "copy" || command == "move"));
}

}  // namespace capstan::rdb
