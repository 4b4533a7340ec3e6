#include "server/table/key_positions.h"

#include <algorithm>
#include <cstdlib>

#include "resp/number.h"
#include "server/process/text.h"

namespace capstan {

size_t counted_keys(const CommandSpec& spec, std::span<const std::string_view> words) {
  const std::span<const std::string_view> counted = words.subspan(static_cast<size_t>(spec.keys.numkeys));
  const int64_t count = resp::parse_integer(counted[0]).value_or(0);
  return count > 0 && static_cast<uint64_t>(count) < counted.size() ? static_cast<size_t>(count) : 0;
}

size_t key_of_option(const CommandSpec& spec, const KeyOption& option, std::span<const std::string_view> words) {
  if (option.other_arguments > 0) return 0;
  const std::span<const KeyOption> options = spec.key_options;
  size_t key = 0;
  for (auto i = static_cast<size_t>(std::abs(spec.arity)); i + 1 < words.size(); ++i) {
    const auto found = std::find_if(options.begin(), options.end(),
                                    [&](const KeyOption& each) { return same_word(each.word, words[i]); });
    if (found == options.end()) continue;
    i += std::max<size_t>(found->other_arguments, 1);
    if (&*found == &option) key = i;
  }
  return key;
}

}  // namespace capstan
