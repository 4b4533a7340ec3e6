#include "server/testing/command_model_testing.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "resp/parser.h"

namespace capstan {

namespace {

constexpr uint64_t kFewElements = 8;
constexpr uint64_t kManyElements = 300;  // more than a key row holds (lmdb-store/collections/collection_form.h)

const std::string kNothing = "$-1\r\n";
const std::string kNoArray = "*-1\r\n";
const std::string kPatience = "0.02";  // seconds, of blocking commands

std::string integer(int64_t number) { return ":" + std::to_string(number) + "\r\n"; }

std::string bulk(std::string_view text) {
  return "$" + std::to_string(text.size()) + "\r\n" + std::string(text) + "\r\n";
}

std::string array(const CommandWords& items) {
  std::string reply = "*" + std::to_string(items.size()) + "\r\n";
  for (const std::string& item : items) reply += bulk(item);
  return reply;
}

// The words of an array of bulk strings, which is what a command looks like.
CommandWords words_of(std::string_view reply) {
  const resp::Limits limits;
  resp::Parser parser(limits);
  resp::Arguments words;
  if (parser.next(reply, words).outcome != resp::Outcome::kCommand) return {};
  return {words.begin(), words.end()};
}

// As LRANGE counts: from the end where it is negative.
int64_t place(const std::string& index, size_t size) {
  const int64_t number = std::stoll(index);
  return number < 0 ? number + static_cast<int64_t>(size) : number;
}

}  // namespace

// ---- the model

template <typename T, typename F>
std::string CommandModel::with(const std::string& key, F f) {
  const auto at = values_.try_emplace(key, T()).first;
  T* const value = std::get_if<T>(&at->second);
  if (value == nullptr) return "-WRONGTYPE Operation against a key holding the wrong kind of value\r\n";
  std::string reply = f(*value);
  if (value->empty()) erase(key);
  return reply;
}

std::string CommandModel::run(const CommandWords& words, std::string_view told) {
  const std::string &verb = words[0], &key = words[1];
  const auto any = [&verb](std::initializer_list<std::string_view> verbs) {
    return std::find(verbs.begin(), verbs.end(), verb) != verbs.end();
  };
  if (any({"set", "del", "exists", "rename", "copy", "mset", "mget", "expire", "persist"})) return run_on_keys(words);
  if (any({"blpop", "bzpopmin"})) return run_blocking(words, told);
  if (any({"get", "incr", "append"})) {
    return with<std::string>(key, [&](std::string& value) { return run_on_string(value, words); });
  }
  if (any({"sadd", "srem", "spop", "smembers"})) {
    return with<Set>(key, [&](Set& set) { return run_on_set(set, words, told); });
  }
  if (verb[0] == 'z') return with<Scores>(key, [&](Scores& scores) { return run_on_scores(scores, words); });
  if (verb[0] == 'h') return with<Hash>(key, [&](Hash& hash) { return run_on_hash(hash, words, told); });
  return with<List>(key, [&](List& list) { return run_on_list(list, words); });
}

std::string CommandModel::run_on_keys(const CommandWords& words) {
  const std::string &verb = words[0], &key = words[1];
  if (verb == "del" || verb == "exists") {
    int64_t found = 0;
    for (size_t i = 1; i < words.size(); ++i) found += verb == "del" ? erase(words[i]) : has(words[i]);
    return integer(found);
  }
  if (verb == "persist") return integer(static_cast<int64_t>(expiring_.erase(key)));
  if (verb == "expire") {
    if (has(key)) expiring_.insert(key);
    return integer(has(key));
  }
  if (verb == "rename" || verb == "copy") return copy(key, words[2], verb == "rename");
  if (verb == "mget") {
    std::string reply = "*" + std::to_string(words.size() - 1) + "\r\n";
    for (size_t i = 1; i < words.size(); ++i) {
      const auto found = values_.find(words[i]);
      const std::string* const text = found == values_.end() ? nullptr : std::get_if<std::string>(&found->second);
      reply += text == nullptr ? kNothing : bulk(*text);
    }
    return reply;
  }
  const bool conditional = verb == "set" && words.size() == 5;  // key new IFEQ old
  if (conditional && (!has(key) || values_[key] != Value(words[4]))) return kNothing;
  for (size_t i = 1; i < (conditional ? 3 : words.size()); i += 2) {
    erase(words[i]);
    values_[words[i]] = words[i + 1];
  }
  return "+OK\r\n";
}

std::string CommandModel::copy(const std::string& from, const std::string& to, bool rename) {
  if (!has(from)) return rename ? "-ERR no such key\r\n" : integer(0);
  erase(to);
  values_[to] = Value(values_[from]);
  if (expiring_.contains(from)) expiring_.insert(to);
  if (!rename) return integer(1);
  erase(from);
  return "+OK\r\n";
}

std::string CommandModel::run_on_string(std::string& value, const CommandWords& words) {
  if (words[0] == "get") return value.empty() ? kNothing : bulk(value);
  if (words[0] == "append") return integer(static_cast<int64_t>((value += words[2]).size()));
  value = std::to_string(value.empty() ? 1 : std::stoll(value) + 1);
  return ":" + value + "\r\n";
}

std::string CommandModel::run_on_list(List& list, const CommandWords& words) {
  const std::string& verb = words[0];
  const auto size = [&list] { return integer(static_cast<int64_t>(list.size())); };
  if (verb == "lpush" || verb == "rpush") {
    for (size_t i = 2; i < words.size(); ++i) {
      list.insert(verb == "lpush" ? list.begin() : list.end(), words[i]);
    }
    return size();
  }
  if (verb == "linsert") {  // key BEFORE pivot element
    const auto pivot = std::find(list.begin(), list.end(), words[3]);
    if (list.empty() || pivot == list.end()) return integer(list.empty() ? 0 : -1);
    list.insert(pivot, words[4]);
    return size();
  }
  if (verb == "lrange") {
    const int64_t end = std::min(place(words[3], list.size()) + 1, static_cast<int64_t>(list.size()));
    const int64_t begin = std::max<int64_t>(place(words[2], list.size()), 0);
    return begin >= end ? "*0\r\n" : array({list.begin() + begin, list.begin() + end});
  }
  const int64_t at = verb == "lpop" ? 0 : place(verb == "rpop" ? "-1" : words[2], list.size());
  if (at < 0 || at >= static_cast<int64_t>(list.size())) return kNothing;
  std::string reply = bulk(list[static_cast<size_t>(at)]);
  if (verb != "lindex") list.erase(list.begin() + at);
  return reply;
}

std::string CommandModel::run_on_set(Set& set, const CommandWords& words, std::string_view told) {
  if (words[0] == "smembers") {
    CommandWords members = words_of(told);
    std::sort(members.begin(), members.end());
    const CommandWords wanted(set.begin(), set.end());
    return members == wanted ? std::string(told) : array(wanted);
  }
  if (words[0] == "spop") {
    const auto popped = std::find_if(set.begin(), set.end(), [&](const auto& member) { return bulk(member) == told; });
    if (popped == set.end()) return set.empty() ? kNothing : "any of " + array({set.begin(), set.end()});
    set.erase(popped);
    return std::string(told);
  }
  int64_t changed = 0;
  for (size_t i = 2; i < words.size(); ++i) {
    changed += words[0] == "sadd" ? set.insert(words[i]).second : set.erase(words[i]) == 1;
  }
  return integer(changed);
}

std::string CommandModel::run_on_scores(Scores& scores, const CommandWords& words) {
  const std::string& verb = words[0];
  if (verb == "zadd") {
    const size_t before = scores.size();
    for (size_t i = 2; i < words.size(); i += 2) scores[words[i + 1]] = std::stoll(words[i]);
    return integer(static_cast<int64_t>(scores.size() - before));
  }
  if (verb == "zincrby") return bulk(std::to_string(scores[words[3]] += std::stoll(words[2])));
  if (verb == "zrem") return integer(static_cast<int64_t>(scores.erase(words[2])));
  std::vector<std::pair<int64_t, std::string>> order;
  for (const auto& [member, score] : scores) order.emplace_back(score, member);
  std::sort(order.begin(), order.end());
  if (verb == "zrank") {
    const auto found =
        std::find_if(order.begin(), order.end(), [&](const auto& each) { return each.second == words[2]; });
    return found == order.end() ? kNothing : integer(found - order.begin());
  }
  CHECK(verb == "zpopmin" || verb == "zrange");
  if (verb == "zpopmin" && !order.empty()) order.resize(1);
  CommandWords shown;
  for (const auto& [score, member] : order) {
    shown.insert(shown.end(), {member, std::to_string(score)});
    if (verb == "zpopmin") scores.erase(member);
  }
  return array(shown);
}

std::string CommandModel::run_blocking(const CommandWords& words, std::string_view told) {
  const std::string& key = words[1];
  std::string reply;
  if (words[0] == "blpop") {
    reply = with<List>(key, [&](List& list) {
      if (list.empty()) return kNoArray;
      const std::string first = list.front();
      list.pop_front();
      return array({key, first});
    });
  } else {
    reply = with<Scores>(key, [&](Scores& scores) {
      if (scores.empty()) return kNoArray;
      const auto first = std::min_element(scores.begin(), scores.end(), [](const auto& a, const auto& b) {
        return std::pair(a.second, a.first) < std::pair(b.second, b.first);
      });
      const CommandWords popped{key, first->first, std::to_string(first->second)};
      scores.erase(first);
      return array(popped);
    });
  }
  // To who waits, a key of another type is one that has nothing yet.
  return reply.starts_with("-WRONGTYPE") && told == kNoArray ? kNoArray : reply;
}

std::string CommandModel::run_on_hash(Hash& hash, const CommandWords& words, std::string_view told) {
  const std::string& verb = words[0];
  if (verb == "hset") {
    const size_t before = hash.size();
    for (size_t i = 2; i < words.size(); i += 2) hash[words[i]] = words[i + 1];
    return integer(static_cast<int64_t>(hash.size() - before));
  }
  if (verb == "hincrby") {
    std::string& value = hash[words[2]];
    value = std::to_string((value.empty() ? 0 : std::stoll(value)) + std::stoll(words[3]));
    return ":" + value + "\r\n";
  }
  if (verb == "hdel") return integer(static_cast<int64_t>(hash.erase(words[2])));
  CHECK(verb == "hgetall");
  const CommandWords all = words_of(told);
  std::map<std::string, std::string> shown;
  for (size_t i = 0; i + 1 < all.size(); i += 2) shown.emplace(all[i], all[i + 1]);
  if (shown == hash && all.size() == 2 * hash.size()) return std::string(told);
  CommandWords wanted;
  for (const auto& [field, value] : hash) wanted.insert(wanted.end(), {field, value});
  return array(wanted);
}

// ---- what clients send

CommandSource::CommandSource(Random& random, bool blocking)
    : random_(random), blocking_(blocking), elements_(random.chance(0.5) ? kFewElements : kManyElements) {
  for (const char* const key : {"x", "y"}) targets_.push_back({key, static_cast<Type>(random_.below(5))});
}

const std::vector<std::string>& CommandSource::keys() {
  static const std::vector<std::string> all{"r", "s", "n", "a", "x", "y"};
  return all;
}

std::vector<CommandWords> CommandSource::next() {
  if (random_.chance(0.15)) return {command(targets_[0]), command(targets_[1])};
  return {command(targets_[random_.chance(0.7) ? 0 : 1])};
}

CommandWords CommandSource::one_of(std::vector<CommandWords> choices) {
  return std::move(choices[random_.below(choices.size())]);
}

CommandWords CommandSource::command(const Target& target) {
  if (target.type == Type::kString) return on_strings();
  if (random_.chance(0.04)) return on_whole(target.key);
  if (random_.chance(0.03)) return fill(target);
  if (target.type == Type::kList) return on_list(target.key);
  if (target.type == Type::kSet) return on_set(target.key);
  return target.type == Type::kScores ? on_scores(target.key) : on_hash(target.key);
}

CommandWords CommandSource::on_strings() {
  const std::string key = random_.chance(0.5) ? "r" : "s";
  const std::string value = std::to_string(++values_);
  const std::string& last = last_set_[key];  // as far as clients know
  CommandWords chosen = one_of({{"set", key, value},
                                {"get", key},
                                {"set", key, value, "IFEQ", last},
                                {"append", "a", value.substr(value.size() - 1)},
                                {"del", random_.chance(0.5) ? "a" : key},
                                {"mset", "r", value, "s", value},
                                {"mget", "r", "s", "n", "a"},
                                {"incr", "n"},
                                {"incr", "n"}});
  if (chosen[0] == "set") last_set_[key] = value;
  return chosen;
}

CommandWords CommandSource::on_list(const std::string& key) {
  if (blocking_ && random_.chance(0.2)) return {"blpop", key, kPatience};
  const std::string value = std::to_string(++values_);
  const std::string index = std::to_string(random_.between(-5, 5));
  return one_of({{"lpush", key, value},
                 {"rpush", key, value},
                 {"linsert", key, "before", std::to_string(random_.between(1, static_cast<int64_t>(values_))), value},
                 {"lpop", key},
                 {"rpop", key},
                 {"lpop", key},
                 {"rpop", key},
                 {"lindex", key, index},
                 {"lrange", key, index, "-2"},
                 {"lrange", key, "0", "-1"}});
}

CommandWords CommandSource::on_set(const std::string& key) {
  return one_of(
      {{"sadd", key, name()}, {"sadd", key, name(), name()}, {"srem", key, name()}, {"spop", key}, {"smembers", key}});
}

CommandWords CommandSource::on_scores(const std::string& key) {
  if (blocking_ && random_.chance(0.2)) return {"bzpopmin", key, kPatience};
  return one_of({{"zadd", key, small_number(), name()},
                 {"zincrby", key, small_number(), name()},
                 {"zincrby", key, small_number(), name()},
                 {"zrem", key, name()},
                 {"zpopmin", key},
                 {"zrank", key, name()},
                 {"zrange", key, "0", "-1", "withscores"}});
}

CommandWords CommandSource::on_hash(const std::string& key) {
  return one_of({{"hset", key, name(), small_number()},
                 {"hincrby", key, name(), small_number()},
                 {"hincrby", key, name(), small_number()},
                 {"hdel", key, name()},
                 {"hgetall", key}});
}

// A key that becomes another one, perhaps of another type until the next of these, or gets a TTL.
CommandWords CommandSource::on_whole(const std::string& key) {
  const std::string other = key == "x" ? "y" : "x";
  return one_of({{"del", key},
                 {"del", key},
                 {"set", key, "text"},
                 {"rename", key, other},
                 {"copy", key, other, "replace"},
                 {"expire", key, "1000000"},
                 {"expire", key, "1000000"},
                 {"persist", key}});
}

CommandWords CommandSource::fill(const Target& target) {
  static constexpr const char* kVerbs[] = {"set", "rpush", "sadd", "zadd", "hset"};
  CommandWords words{kVerbs[static_cast<size_t>(target.type)], target.key};
  for (uint64_t i = 0; i < elements_; ++i) {
    const std::string element = "e" + std::to_string(i);
    if (target.type == Type::kScores) words.push_back(small_number());
    words.push_back(target.type == Type::kList ? std::to_string(++values_) : element);
    if (target.type == Type::kHash) words.push_back(small_number());
  }
  return words;
}

}  // namespace capstan
