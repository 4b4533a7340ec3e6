// How far an unfinished import has come. The server stores the number, and RDB.IMPORT and RDB.IMPORTS use the name.
#pragma once

#include <array>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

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

// An import holds the TTL of a key or hash field by moving it into one of these ranges, which begin some 170,000 years
// ahead (server/tools/import/expiry_hold.h).
inline constexpr int64_t kHeldRangeMs = int64_t{1} << 44;
inline constexpr int64_t kHeldRanges = 128;

constexpr int64_t held_range_start_ms(int64_t range) { return 5'432'100'000'000'000 + range * kHeldRangeMs; }
constexpr bool is_held_time(int64_t expire_at_ms) {
  return expire_at_ms >= held_range_start_ms(0) && expire_at_ms < held_range_start_ms(kHeldRanges);
}

// CAPSTAN PROMOTE FORCE leaves the marks of a stopped import with these sources, so that `import --finish` ends its
// work.
inline constexpr std::string_view kPromotedWithHeldTtls = "a promotion with held TTLs";
inline constexpr std::string_view kPromotedOverLimit = "a promotion above maxmemory";

// Whether a write that succeeded on the source has failed on the target, by its name in lower case and its RESP reply.
constexpr bool has_failed(std::string_view command, std::string_view reply) {
  return reply.starts_with('-') || (reply == ":0\r\n" && (command == "copy" || command == "move"));
}

}  // namespace capstan::rdb
