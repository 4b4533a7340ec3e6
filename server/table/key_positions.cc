#include "server/table/key_positions.h"

#include <algorithm>
#include <cstdlib>

#include "base/text.h"
#include "resp/number.h"

namespace capstan {

size_t counted_keys(const CommandSpec& spec, std::span<const std::string_view> words) {
  const std::span<const std::string_view> counted = words.subspan(static_cast<size_t>(spec.keys.numkeys));
  const int64_t count = resp::parse_integer(counted[0]).value_or(0);
  const size_t most = (counted.size() - 1) / counted_step(spec.keys);
  return count > 0 && static_cast<uint64_t>(count) <= most ? static_cast<size_t>(count) : 0;
}

StreamKeys stream_keys(std::span<const std::string_view> words) {
  bool blocks = false;
  size_t group = 0;
  for (size_t i = 1; i < words.size(); ++i) {
    if (same_word(words[i], "streams")) {
      const size_t rest = words.size() - i - 1;
      return {i + 1, rest % 2 == 0 ? rest / 2 : 0, blocks, group};
    }
    blocks |= same_word(words[i], "block");
    if (!same_word(words[i], "group")) continue;
    group = i + 1;
    i += 2;  // a group or consumer may be named like an option
  }
  return {};
}

std::vector<std::string_view> with_keys(const CommandSpec& spec, std::span<const std::string_view> words,
                                        std::span<const size_t> positions) {
  thread_local std::string count;
  size_t first = 0;
  size_t keys = 0;
  for_each_key(spec, words, [&](size_t i) { first = keys++ == 0 ? i : first; });
  std::vector<std::string_view> kept(words.begin(), words.begin() + static_cast<ptrdiff_t>(first));
  if (spec.keys.numkeys != 0) kept.back() = count = std::to_string(positions.size());
  for (const size_t i : positions) kept.push_back(words[i]);
  if (spec.keys.streams == 0) {
    kept.insert(kept.end(), words.begin() + static_cast<ptrdiff_t>(first + keys), words.end());
  } else {
    for (const size_t i : positions) kept.push_back(words[i + keys]);  // the streams' IDs
  }
  return kept;
}

size_t first_listed_key(const CommandSpec& spec, std::span<const std::string_view> words) {
  for (auto i = static_cast<size_t>(spec.keys.listed); i < words.size(); ++i) {
    if (same_word(words[i], "keys")) return i + 1;
    i += same_word(words[i], "auth") ? 1 : same_word(words[i], "auth2") ? 2 : 0;
  }
  return 0;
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
