// What clients of a simulated shard ask for, and what they have to be told if their commands run one after the other.
#pragma once

#include <deque>
#include <map>
#include <set>
#include <string>
#include <string_view>
#include <variant>
#include <vector>

#include "base/random.h"

namespace capstan {

using CommandWords = std::vector<std::string>;

// Keys as maps and lists of the standard library.
class CommandModel {
 public:
  // The reply after the commands before it. told: the server's. Where that has a choice (SPOP, the order of SMEMBERS
  // and HGETALL), it is followed if it may be made.
  std::string run(const CommandWords& words, std::string_view told);
  bool has(const std::string& key) const { return values_.contains(key); }

 private:
  using List = std::deque<std::string>;
  using Set = std::set<std::string>;
  using Scores = std::map<std::string, int64_t>;
  struct Hash : std::map<std::string, std::string> {};
  using Value = std::variant<std::string, List, Set, Scores, Hash>;

  std::string run_on_keys(const CommandWords& words);
  std::string copy(const std::string& from, const std::string& to, bool rename);
  static std::string run_on_string(std::string& value, const CommandWords& words);
  static std::string run_on_list(List& list, const CommandWords& words);
  static std::string run_on_set(Set& set, const CommandWords& words, std::string_view told);
  static std::string run_on_scores(Scores& scores, const CommandWords& words);
  static std::string run_on_hash(Hash& hash, const CommandWords& words, std::string_view told);
  std::string run_blocking(const CommandWords& words, std::string_view told);
  // f(value) if the key has that type, or is missing: then the value is empty, and so is what leaves no key behind.
  template <typename T, typename F>
  std::string with(const std::string& key, F f);

  bool erase(const std::string& key) {
    expiring_.erase(key);
    return values_.erase(key) == 1;
  }

  std::map<std::string, Value> values_;
  std::set<std::string> expiring_;  // some time, not during a history
};

// Draws commands for a few keys that meet each other. One type of keys, or two, is drawn first; collections are small,
// or so large that they lie in pages.
class CommandSource {
 public:
  CommandSource(Random& random, bool blocking);
  // One command, or those of a transaction.
  std::vector<CommandWords> next();
  static const std::vector<std::string>& keys();

 private:
  enum class Type : uint8_t { kString, kList, kSet, kScores, kHash };
  struct Target {
    std::string key;
    Type type;
  };

  CommandWords command(const Target& target);
  CommandWords on_strings();
  CommandWords on_list(const std::string& key);
  CommandWords on_set(const std::string& key);
  CommandWords on_scores(const std::string& key);
  CommandWords on_hash(const std::string& key);
  CommandWords on_whole(const std::string& key);
  CommandWords fill(const Target& target);
  CommandWords one_of(std::vector<CommandWords> choices);
  std::string name() { return "e" + std::to_string(random_.below(elements_)); }
  std::string small_number() { return std::to_string(random_.between(-9, 9)); }

  Random& random_;
  const bool blocking_;  // whether some of them wait
  std::vector<Target> targets_;
  uint64_t elements_;  // different members and fields, and what a fill makes of a list
  uint64_t values_ = 0;
  std::map<std::string, std::string> last_set_;
};

}  // namespace capstan
