#include "server/acl/command_traits.h"

#include "base/text.h"
#include "server/table/command_info.h"

namespace capstan::acl {
namespace {

KeyAccess access_of_use(const std::vector<std::string>& use) {
  KeyAccess access = 0;
  for (const std::string& word : use) {
    if (word == "access") access |= kKeyRead;
    if (word == "insert" || word == "update" || word == "delete") access |= kKeyWrite;
  }
  return access;
}

ChannelArguments channel_arguments(const CommandSpec& spec) {
  if (is_publication(spec)) return ChannelArguments::kOne;
  if (!spec.is(kSubscribes)) return ChannelArguments::kNone;
  return spec.is(kTakesPatterns) ? ChannelArguments::kPatterns : ChannelArguments::kAll;
}

CommandTraits derive_traits(const CommandSpec& spec) {
  CommandTraits traits;
  for (const std::string_view category : acl_categories(spec)) traits.categories |= category_bit(category);
  traits.channels = channel_arguments(spec);
  traits.has_keys = has_keys(spec);
  if (!traits.has_keys) return traits;
  const std::vector<KeySpecification> keys = key_specifications(spec);
  traits.first_key = access_of_use(keys.front().use);
  traits.other_keys = access_of_use(keys.back().use);
  traits.variable_access = keys.front().use.back() == "variable_flags";
  traits.has_sort_patterns = keys.back().search == KeySpecification::Search::kUnknown;
  return traits;
}

}  // namespace

uint32_t category_bit(std::string_view name) {
  for (size_t i = 0; i < kCategories.size(); ++i) {
    if (same_word(name, kCategories[i])) return 1u << i;
  }
  return 0;
}

const CommandTraits& traits_of(const CommandSpec& spec) {
  static const std::vector<CommandTraits> table = [] {
    std::vector<CommandTraits> all;
    for (size_t i = 0; i < command_count(); ++i) all.push_back(derive_traits(command_by_number(i)));
    return all;
  }();
  return table[spec.number.value()];
}

KeyAccess exact_access(const CommandSpec& spec, Words words) { return access_of_use(used_keys(spec, words).at(0).use); }

}  // namespace capstan::acl
