#include "server/table/command_info.h"

#include <algorithm>
#include <cstdlib>

#include "base/check.h"
#include "base/text.h"
#include "server/table/key_positions.h"

namespace capstan {
namespace {

struct FlagName {
  uint32_t flag;
  std::string_view name;
};
constexpr FlagName kFlagNames[] = {
    {kWrite, "write"},
    {kReadonly, "readonly"},
    {kDenyOom, "denyoom"},
    {kAdmin, "admin"},
    {kPubsub, "pubsub"},
    {kNoscript, "noscript"},
    {kBlocking, "blocking"},
    {kLoading, "loading"},
    {kStale, "stale"},
    {kSkipMonitor, "skip_monitor"},
    {kSkipSlowlog, "skip_slowlog"},
    {kAsking, "asking"},
    {kFast, "fast"},
    {kNoAuth, "no_auth"},
    {kNoAsyncLoading, "no_async_loading"},
    {kNoMulti, "no_multi"},
    {kMovableKeys, "movablekeys"},
    {kAllowBusy, "allow_busy"},
    {kNoMandatoryKeys, "no_mandatory_keys"},
};

// Before the use of keys whose places cannot be told.
constexpr std::string_view kUnknownPlace = "? ";

// Redis writes the first word of a key's use in capitals, what is done with the value in small letters.
std::vector<std::string> use_of(std::string_view text) {
  std::vector<std::string> words;
  for (const std::string_view word : split_at(text, " ")) {
    words.push_back(words.empty() ? std::string(word) : lower(word));
  }
  return words;
}

bool contains(std::span<const std::string_view> words, std::string_view word) {
  return std::any_of(words.begin(), words.end(), [word](std::string_view each) { return same_word(each, word); });
}

// Scripts are routed as writes, but Redis does not call them so.
uint32_t shown_flags(const CommandSpec& spec) {
  return (spec.flags & kMayReplicate) != 0 ? spec.flags & ~kWrite : spec.flags;
}

}  // namespace

std::vector<std::string_view> split_at(std::string_view text, std::string_view separator) {
  std::vector<std::string_view> parts;
  while (!text.empty()) {
    const size_t end = std::min(text.find(separator), text.size());
    parts.push_back(text.substr(0, end));
    text.remove_prefix(std::min(end + separator.size(), text.size()));
  }
  return parts;
}

std::vector<std::string_view> flag_names(const CommandSpec& spec) {
  std::vector<std::string_view> names;
  for (const FlagName& flag : kFlagNames) {
    if ((shown_flags(spec) & flag.flag) != 0) names.push_back(flag.name);
  }
  return names;
}

std::vector<std::string_view> acl_categories(const CommandSpec& spec) {
  std::vector<std::string_view> categories = split_at(spec.categories, " ");
  const auto add = [&](uint32_t flag, std::string_view category) {
    const bool known = std::ranges::contains(categories, category);
    if ((shown_flags(spec) & flag) != 0 && !known) categories.push_back(category);
  };
  add(kWrite, "write");
  if ((spec.flags & kScripting) == 0) add(kReadonly, "read");
  add(kAdmin, "admin");
  add(kAdmin, "dangerous");
  add(kPubsub, "pubsub");
  add(kBlocking, "blocking");
  categories.push_back((spec.flags & kFast) != 0 ? "fast" : "slow");
  return categories;
}

bool has_category(const CommandSpec& spec, std::string_view category) {
  return contains(acl_categories(spec), category);
}

std::vector<KeySpecification> key_specifications(const CommandSpec& spec) {
  using Search = KeySpecification::Search;
  std::vector<KeySpecification> specifications;
  if (spec.key_use.empty()) return specifications;
  if (spec.keys.streams != 0) return {{Search::kOption, spec.keys.streams, -1, 1, 2, "STREAMS", use_of(spec.key_use)}};
  if (spec.keys.listed != 0) {
    return {{Search::kRange, spec.keys.first, 0, 1, 0, "", use_of(split_at(spec.key_use, "; ").at(0))},
            {Search::kOption, -2, -1, 1, 0, "KEYS", use_of(split_at(spec.key_use, "; ").at(1))}};
  }
  for (const std::string_view use : split_at(spec.key_use, "; ")) {
    const bool unknown = use.starts_with(kUnknownPlace);
    specifications.push_back({.search = unknown ? Search::kUnknown : Search::kRange,
                              .use = use_of(unknown ? use.substr(kUnknownPlace.size()) : use)});
  }
  // From the end: those of options, that of a number of keys, and what is left is of `keys`.
  size_t left = specifications.size();
  for (size_t i = spec.key_options.size(); i-- > 0;) {
    const KeyOption& option = spec.key_options[i];
    if (option.other_arguments > 0) continue;
    CHECK(left > 0, spec.name);
    KeySpecification& specification = specifications[--left];
    if (specification.search == Search::kUnknown) continue;
    specification.search = Search::kOption;
    specification.first = std::abs(spec.arity);
    specification.option = option.word;
  }
  if (spec.keys.numkeys != 0) {
    CHECK(left > 0, spec.name);
    specifications[--left].search = Search::kCounted;
    specifications[left].first = spec.keys.numkeys;
    specifications[left].step = static_cast<int>(counted_step(spec.keys));
  }
  while (left > 0 && specifications[left - 1].search == Search::kUnknown) --left;
  for (size_t i = 0; i < left; ++i) specifications[i].first = spec.keys.first + static_cast<int>(i);
  if (left > 0) {
    KeySpecification& rest = specifications[left - 1];
    rest.last = spec.keys.last < 0 ? spec.keys.last : spec.keys.last - rest.first;
    rest.step = spec.keys.step;
  }
  return specifications;
}

bool has_keys(const CommandSpec& spec) { return !spec.key_use.empty() && spec.key_use != kNotKey; }

std::vector<UsedKey> used_keys(const CommandSpec& spec, std::span<const std::string_view> words) {
  std::vector<UsedKey> keys;
  if (spec.keys.numkeys != 0 && counted_keys(spec, words) == 0) return keys;
  std::vector<KeySpecification> specifications = key_specifications(spec);
  for (KeySpecification& specification : specifications) {
    if (specification.use.back() == "variable_flags") specification.use = use_of(spec.exact_key_use(words));
  }
  // No command uses its keys in more than two ways: the first, and the others.
  for_each_key(spec, words, [&](size_t i) {
    keys.push_back({words[i], keys.empty() ? specifications.front().use : specifications.back().use});
  });
  return keys;
}

const CommandSpec* find_command_line(std::span<const std::string_view> words) {
  if (words.empty()) return nullptr;
  const CommandSpec* const spec = find_command(words[0]);
  if (spec == nullptr || spec->subcommands.empty() || words.size() < 2) return spec;
  return find_subcommand(*spec, words[1]);
}

const CommandSpec* find_full_name(std::string_view name) {
  const size_t bar = name.find('|');
  const CommandSpec* const spec = find_command(name.substr(0, bar));
  if (spec == nullptr || bar == name.npos) return spec;
  return find_subcommand(*spec, name.substr(bar + 1));
}

}  // namespace capstan
