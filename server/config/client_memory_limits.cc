#include "server/config/client_memory_limits.h"

#include <algorithm>

#include "base/text.h"
#include "resp/number.h"
#include "server/config/directive_rows.h"
#include "server/config/invalid_setting.h"
#include "server/config/value_text.h"

namespace capstan {

Result<std::string> parse_client_memory(std::span<const std::string_view> words, const std::string&) {
  if (words.size() != 1) return wrong("wrong number of arguments");
  const std::string_view word = words[0];
  if (word.empty() || same_word(word, "auto")) return std::string("auto");
  if (const std::optional<uint64_t> bytes = parse_memory(word)) return std::to_string(*bytes);
  const std::optional<int64_t> percent =
      word.ends_with('%') ? resp::parse_integer(word.substr(0, word.size() - 1)) : std::nullopt;
  if (!percent || *percent < 0) return wrong("argument must be a memory or percent value");
  if (*percent > 100) return wrong("percentage argument must be less or equal to 100");
  return std::string(*percent == 0 ? "0" : word);
}

// Earlier releases ignored the directive, so a value below the automatic one must not close a client that makes
// progress. One client may exceed the clients' quarter of the memory, to leave room for the largest argument, if
// the node can afford that.
ClientMemoryLimits client_memory_limits(const Settings& settings) {
  const std::string_view value = settings.max_client_memory;
  if (value == "0") return {};
  const uint64_t quarter = settings.machine_memory == 0 ? UINT64_MAX : settings.machine_memory / 4;
  const uint64_t automatic =
      std::max(quarter, std::min(2 * settings.proto_max_bulk_bytes, settings.request_limit.bytes / 4 * 3));
  uint64_t bytes = number_of<uint64_t>(value);
  if (value.ends_with('%')) bytes *= settings.eviction.max_bytes / 100;
  return {.stalled_bytes = bytes == 0 ? automatic : bytes,
          .shared_bytes = std::max(bytes, quarter),
          .hard_bytes = std::max(bytes, automatic)};
}

}  // namespace capstan
