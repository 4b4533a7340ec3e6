// The one walk over the keys of a command line: for routing, reading ahead, COMMAND GETKEYS, … Pure.
#pragma once

#include <cstddef>
#include <span>
#include <string_view>
#include <vector>

#include "base/text.h"
#include "server/table/command.h"

namespace capstan {

// The distance between the keys that keys.numkeys counts. It is keys.step if the row has no other keys (MSETEX).
inline size_t counted_step(const KeyPositions& keys) {
  return keys.first == 0 && keys.step != 0 ? static_cast<size_t>(keys.step) : 1;
}

// How many keys follow the argument that counts them. 0: it is no number of arguments that there are; the command will
// say so. Precondition: the row has keys.numkeys.
size_t counted_keys(const CommandSpec& spec, std::span<const std::string_view> words);

// Where the key of an option stands; 0: the option is not there.
size_t key_of_option(const CommandSpec& spec, const KeyOption& option, std::span<const std::string_view> words);

// The keys of XREAD or XREADGROUP. There are none if the command is malformed.
struct StreamKeys {
  size_t first = 0;
  size_t count = 0;
  bool blocks = false;  // the option BLOCK is given
  size_t group = 0;     // where the name of the group is; 0: there is none
};
StreamKeys stream_keys(std::span<const std::string_view> words);

// The index after MIGRATE's word KEYS; 0: the word is not there.
size_t first_listed_key(const CommandSpec& spec, std::span<const std::string_view> words);

// The same command with only the keys at these positions. Its keys must follow each other. The result views `words`,
// and a count that is valid on this thread until the next call.
std::vector<std::string_view> with_keys(const CommandSpec& spec, std::span<const std::string_view> words,
                                        std::span<const size_t> positions);

// Whether the command may wait for elements. XREAD and XREADGROUP do so only with BLOCK.
inline bool may_block(const CommandSpec& spec, std::span<const std::string_view> words) {
  return (spec.flags & kBlocking) != 0 && (spec.keys.streams == 0 || stream_keys(words).blocks);
}

// Calls f(index) for the words that are keys, in the order of COMMAND GETKEYS. Precondition: the arity is right.
template <typename F>
void for_each_key(const CommandSpec& spec, std::span<const std::string_view> words, F f) {
  const KeyPositions& keys = spec.keys;
  if (const size_t listed = keys.listed == 0 ? 0 : first_listed_key(spec, words); listed != 0) [[unlikely]] {
    for (size_t i = listed; i < words.size(); ++i) f(i);
    return;
  }
  if (keys.first > 0) {
    const int count = static_cast<int>(words.size());
    const int last = keys.last < 0 ? count + keys.last : keys.last;
    for (int i = keys.first; i <= last && i < count; i += keys.step) f(static_cast<size_t>(i));
  }
  if ((spec.flags & kMovableKeys) == 0) [[likely]]
    return;
  const size_t counted = keys.numkeys == 0 ? 0 : counted_keys(spec, words);
  for (size_t i = 0; i < counted; ++i) f(static_cast<size_t>(keys.numkeys) + 1 + i * counted_step(keys));
  const StreamKeys streams = keys.streams == 0 ? StreamKeys() : stream_keys(words);
  for (size_t i = 0; i < streams.count; ++i) f(streams.first + i);
  for (const KeyOption& option : spec.key_options) {
    if (const size_t key = key_of_option(spec, option, words); key != 0) f(key);
  }
}

// Calls f(prefix) for each BY and GET pattern of SORT that names keys. All those keys begin with the prefix.
template <typename F>
void for_each_sort_prefix(std::span<const std::string_view> words, F f) {
  for (size_t i = 2; i + 1 < words.size(); ++i) {
    const bool gets = same_word(words[i], "get");
    if (!gets && !same_word(words[i], "by")) {
      i += same_word(words[i], "store") ? 1 : 0;
      continue;
    }
    const std::string_view pattern = words[++i];
    const size_t place = pattern.find('*');
    if (place != std::string_view::npos || (gets && pattern != "#")) f(pattern.substr(0, place));
  }
}

// As for_each_key(), but all arguments of a script count, because scripts often get names of keys in ARGV.
template <typename F>
void for_each_possible_key(const CommandSpec& spec, std::span<const std::string_view> words, F f) {
  if (!spec.is(kInvokesScript)) return for_each_key(spec, words, f);
  for (size_t i = static_cast<size_t>(spec.keys.numkeys) + 1; i < words.size(); ++i) f(i);
}

}  // namespace capstan
