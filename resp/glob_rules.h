// A list of rules that each have a glob `pattern`, of which the first match wins. A long list is indexed by the literal
// prefixes of its patterns, so a look-up tries only the rules whose prefix the text has.
#pragma once

#include <algorithm>
#include <cstdint>
#include <functional>
#include <map>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "resp/glob.h"

namespace capstan::resp {

template <typename Rule>
class GlobRules {
 public:
  auto begin() const { return rules_.begin(); }
  auto end() const { return rules_.end(); }
  size_t size() const { return rules_.size(); }
  bool empty() const { return rules_.empty(); }
  bool operator==(const GlobRules& other) const { return rules_ == other.rules_; }

  void push_back(Rule rule) {
    const std::string_view prefix = prefix_of(rule.pattern);
    index_[prefix.size()][hash(prefix)].push_back(rules_.size());
    rules_.push_back(std::move(rule));
  }
  void clear() { *this = {}; }

  // The first rule that matches the text and is accepted; nullptr if there is none.
  template <typename Accept>
  const Rule* match(std::string_view text, Accept accept) const {
    const size_t found = first(text, [&](const Rule& rule) { return accept(rule) && glob_match(rule.pattern, text); });
    return found < size() ? &rules_[found] : nullptr;
  }
  const Rule* match(std::string_view text) const {
    return match(text, [](const Rule&) { return true; });
  }
  // The first rule with exactly this pattern; nullptr if there is none. The caller must not change the pattern.
  Rule* find(std::string_view pattern) {
    const size_t found = position_of(pattern);
    return found < size() ? &rules_[found] : nullptr;
  }
  bool contains(std::string_view pattern) const { return position_of(pattern) < size(); }

  // Every text that the pattern matches begins with this.
  static std::string_view prefix_of(std::string_view pattern) {
    return pattern.substr(0, pattern.find_first_of("*?[\\"));
  }

 private:
  static constexpr size_t kMaxUnindexed = 8;

  static size_t hash(std::string_view prefix) { return std::hash<std::string_view>()(prefix); }

  size_t position_of(std::string_view pattern) const {
    return first(pattern, [pattern](const Rule& rule) { return rule.pattern == pattern; });
  }

  // Returns size() if no rule fits. `fits` must be false for a rule whose prefix the text lacks.
  template <typename Fits>
  size_t first(std::string_view text, Fits fits) const {
    if (size() <= kMaxUnindexed) return static_cast<size_t>(std::find_if(begin(), end(), fits) - begin());
    size_t lowest = size();
    for (const auto& [length, by_hash] : index_) {
      if (length > text.size()) break;
      const auto candidates = by_hash.find(hash(text.substr(0, length)));
      if (candidates == by_hash.end()) continue;
      for (const size_t position : candidates->second) {
        if (position < lowest && fits(rules_[position])) lowest = position;
      }
    }
    return lowest;
  }

  std::vector<Rule> rules_;
  // The positions of the rules, by the length and the hash of their prefix.
  std::map<size_t, std::unordered_map<size_t, std::vector<size_t>>> index_;
};

}  // namespace capstan::resp
