// The Lua script through which an export writes its target (docs/export.md, "How it works").
//
// Its arguments are the token that the target must have, the next token, the next position, and then operations. An
// operation is a Redis command in upper case, or one of the script's functions in lower case. Each begins with its
// number of words.
#pragma once

#include <string>
#include <vector>

#include "server/tools/connection/resp_socket.h"

namespace capstan::tools {

// The export's own keys in the target. The last two prefixes are followed by a user's key of the same database.
inline constexpr std::string_view kExportKeyPrefix = "capstan-export:";
inline constexpr std::string_view kExportStateKey = "capstan-export:state";
inline constexpr std::string_view kExportIndexPrefix = "capstan-export:index:";
inline constexpr std::string_view kExportConflictsPrefix = "capstan-export:conflicts:";

// Until the cut-over, expiry times are postponed into this range, because only the source may expire keys. It lies
// below Redis' limit for hash fields, unlike the ranges of an import.
inline constexpr int64_t kPostponedStartMs = int64_t{3} << 44;
inline constexpr int64_t kPostponedRangeMs = int64_t{1} << 42;

// Later times need no postponing, but must stay outside the range.
constexpr int64_t postponed_time(int64_t time_ms) {
  constexpr int64_t kEndMs = kPostponedStartMs + kPostponedRangeMs;
  if (time_ms < kPostponedRangeMs) return kPostponedStartMs + time_ms;
  return time_ms >= kPostponedStartMs && time_ms < kEndMs ? kEndMs : time_ms;
}

std::string target_script();

// Encodes operations as RESP arguments.
class Operations {
 public:
  void add(std::initializer_list<std::string_view> head, Words rest = {});
  // Repeats the head as often as Lua's limit on arguments requires, and keeps pairs together. Adds nothing without
  // items.
  void add_in_parts(std::initializer_list<std::string_view> head, Words items);

  size_t words() const { return words_; }
  const std::string& bytes() const { return bytes_; }

 private:
  size_t words_ = 0;
  std::string bytes_;
};

}  // namespace capstan::tools
