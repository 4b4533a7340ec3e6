// The Lua script through which an export writes its target (docs/internals/tools.md, "Live export").
//
// Without arguments it returns the state (ExportTarget::StateField). Otherwise they are the token that the target must
// have, the next token, the next position, the number of FUNCTION commands since the last batch or '' to accept any
// changes, '1' if the batch may run above maxmemory, and then operations. An operation is a Redis command in upper
// case, or one of the script's functions in lower case. Each begins with its number of words.
#pragma once

#include <string>
#include <vector>

#include "formats/rdb/postponed_ttl.h"
#include "tools/connection/export_keys.h"
#include "tools/connection/resp_socket.h"

namespace capstan::tools {

// Release 0.4 has postponed TTLs by moving them into the range that begins here, some 1,670 years ahead.
inline constexpr int64_t kFarStartMs = int64_t{3} << 44;
inline constexpr int64_t kFarEndMs = kFarStartMs + rdb::kPostponedEndMs;

// Returns the real time for an expiry time that an export has written.
constexpr int64_t real_time_in_target(int64_t time_ms) {
  if (time_ms >= kFarStartMs && time_ms < kFarEndMs) return time_ms - kFarStartMs;
  return time_ms > rdb::kPostponementMs && time_ms - rdb::kPostponementMs < rdb::kPostponedEndMs
             ? time_ms - rdb::kPostponementMs
             : time_ms;
}

// `write_commands` are the names in INFO commandstats whose calls the script counts. Without any, it counts nothing.
std::string target_script(const std::vector<std::string>& write_commands);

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
