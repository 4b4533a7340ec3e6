// Copies of keys, for a command whose keys are in several shards. A copy has the values that a STRONG read shows, and
// no versions.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "server/eval/evaluation.h"

namespace capstan {

// Of all the whole copies that one command needs. Each element counts kCopiedElementBytes besides its content.
inline constexpr size_t kMaxCopiedBytes = size_t{500} << 20;
inline constexpr size_t kCopiedElementBytes = 24;
inline constexpr std::string_view kCopyTooLargeError =
    "ERR the command would copy more than 500 MiB between shards at once; give its keys one hash tag";
inline constexpr std::string_view kMalformedCopyError = "ERR a shard has sent a malformed copy";

// It views the copy.
struct DecodedCopy {
  ElementKind kind = ElementKind::kString;
  int64_t expire_at_ms = kNeverExpires;
  std::vector<Element> elements = {};

  // nullopt: malformed, or the copy of a missing key.
  static std::optional<DecodedCopy> of(std::string_view copy);
};

// Returns nullopt if a string exceeds kMaxCopiedBytes, or a collection `max_bytes`.
// Precondition of all four: the evaluation reads rows at once.
std::optional<std::string> copy_whole_key(Evaluation& evaluation, const KeyRef& key,
                                          size_t max_bytes = kMaxCopiedBytes);
// Has about `count` elements of a collection, and advances the cursor, which is 0 at the start and the end.
std::string copy_key_piece(Evaluation& evaluation, const KeyRef& key, uint64_t count, uint64_t& cursor);
// Of a list or a set, has the first and the last element, and the one with this id. Any other key becomes a string.
std::string copy_key_sample(Evaluation& evaluation, const KeyRef& key, std::string_view id);
// Writes the copy into the write set, without events. It borrows `copy`. Returns false if that is malformed.
[[nodiscard]] bool install_key_copy(Evaluation& evaluation, const KeyRef& key, std::string_view copy);

}  // namespace capstan
