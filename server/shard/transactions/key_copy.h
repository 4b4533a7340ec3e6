// Copies of keys, for a command whose keys are in several shards. A copy has the values that a STRONG read shows, and
// no versions.
#pragma once

#include <optional>
#include <string>
#include <string_view>

#include "server/eval/evaluation.h"

namespace capstan {

// Of all the copies that one command needs. Each element counts kCopiedElementBytes besides its content.
inline constexpr size_t kMaxCopiedBytes = size_t{32} << 20;
inline constexpr size_t kCopiedElementBytes = 24;
inline constexpr std::string_view kCopyTooLargeError =
    "ERR the command would copy more than 32 MiB between shards; give its keys one hash tag";

// Returns nullopt if the key exceeds kMaxCopiedBytes. Precondition of all three: the evaluation reads rows at once.
std::optional<std::string> copy_whole_key(Evaluation& evaluation, const KeyRef& key);
// Of a list or a set, has the first and the last element, and the one with this id. Any other key becomes a string.
std::string copy_key_sample(Evaluation& evaluation, const KeyRef& key, std::string_view id);
// Writes the copy into the write set, without events. It borrows `copy`. Returns false if that is malformed.
[[nodiscard]] bool install_key_copy(Evaluation& evaluation, const KeyRef& key, std::string_view copy);

}  // namespace capstan
