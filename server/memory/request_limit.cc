#include "server/memory/request_limit.h"

#include <absl/strings/str_cat.h>

#include <algorithm>

namespace capstan {

// The rest is for the program, changed rows, logs and the other clients. Cached rows are evicted for a large request.
RequestLimit RequestLimit::of_node(uint64_t machine_memory, bool is_clustered) {
  constexpr uint64_t kProgramBytes = 16 << 20;
  if (machine_memory == 0) return {UINT64_MAX, is_clustered};
  const uint64_t usable = machine_memory / 4 * 3;
  return {usable - std::min(kProgramBytes, usable / 2), is_clustered};
}

std::string RequestLimit::error(const RequestSize& size) const {
  return absl::StrCat("ERR request too large: its ", size.bytes, " bytes in ", size.arguments, " arguments need ",
                      cost(size), " bytes of memory, and the limit is ", bytes);
}

std::string RequestLimit::error(uint64_t needed_bytes) const {
  return absl::StrCat("ERR request too large: it needs at least ", needed_bytes, " bytes of memory, and the limit is ",
                      bytes);
}

}  // namespace capstan
