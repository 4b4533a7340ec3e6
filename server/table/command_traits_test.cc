#include <boost/test/unit_test.hpp>

#include "server/table/command_info.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(command_traits_test)

namespace {

// The full names of the commands with any of these traits. Subcommands come last.
std::string commands_with(uint64_t traits) {
  std::string names;
  for (size_t i = 0; i < command_count(); ++i) {
    if (command_by_number(i).is(traits)) names += (names.empty() ? "" : " ") + command_full_name(command_by_number(i));
  }
  return names;
}

bool is_blind(std::string_view line) {
  const std::vector<std::string_view> words = split_at(line, " ");
  return is_blind_write(*find_command(words[0]), words);
}

}  // namespace

BOOST_AUTO_TEST_CASE(blind_writes_are_those_that_need_no_stored_value) {
  BOOST_TEST(
      commands_with(kBlindWrite) ==
      "decr decrby geoadd hincrby hincrbyfloat hmset hset hsetex incr incrby incrbyfloat increx kv.put lpush mset "
      "msetex pfadd psetex rpush sadd set setex zadd zincrby");
  for (const char* line :
       {"set k v", "set k v ex 1", "set k v nonsense", "kv.put k v", "kv.put k v px 1", "zadd k ch incr 1 m",
        "zadd k 1 nx", "geoadd k 1 1 m", "msetex 1 k nx ex 1", "msetex -1 k v", "increx k byint 2 ex 1"})
    BOOST_TEST(is_blind(line), line);
  for (const char* line :
       {"set k v NX", "set k v get", "set k v keepttl", "kv.put k v ifversion none", "zadd k ch gt 1 m",
        "geoadd k xx 1 1 m", "append k v", "set k v ifne a", "set k v ifdne a", "msetex 1 k v xx",
        "msetex 1 k v keepttl", "increx k ubound 1", "increx k ex 1 enx", "increx k persist", "delex k"})
    BOOST_TEST(!is_blind(line), line);
}

// A new write reads a quorum unless its row says otherwise.
BOOST_AUTO_TEST_CASE(every_write_needs_current_data_unless_it_assigns_adds_or_increments) {
  BOOST_TEST(commands_with(kOnlyAdds) == "bf.add bf.madd setbit xadd");
  for (size_t i = 0; i < command_count(); ++i) {
    const CommandSpec& spec = command_by_number(i);
    BOOST_TEST_INFO_SCOPE(command_full_name(spec));
    const bool writes = (spec.flags & kWrite) != 0;
    if (spec.is(kBlindWrite | kOnlyAdds)) {
      const bool removes =
          spec.is(kRemovesData | kUsesOnlyTtl) || spec.key_use.find("DELETE") != std::string_view::npos;
      BOOST_TEST((writes && !removes && (spec.flags & kDenyOom) != 0));
      // A condition in the syntax needs a test of the arguments.
      for (const char* word : {"NX", "XX", "GET", "IFEQ", "IFVERSION", "MAXLEN"})
        BOOST_TEST((spec.syntax.find(word) == std::string_view::npos || spec.is_conditional != nullptr), word);
    } else {
      BOOST_TEST(needs_current_data(spec, {}) == writes);
    }
  }
  const auto reads_first = [](std::string_view line) {
    const std::vector<std::string_view> words = split_at(line, " ");
    return needs_current_data(*find_command(words[0]), words);
  };
  for (const char* line : {"set k v ex 1", "incr k", "sadd k m", "setbit k 7 1", "xadd k * f v", "bf.add k i"})
    BOOST_TEST(!reads_first(line), line);
  for (const char* line : {"set k v nx", "zadd k gt 1 m", "setbit k 7 0", "xadd k maxlen 1 * f v", "xadd k 1-* f v"})
    BOOST_TEST(reads_first(line), line);
}

// These traits let a command past a guard, so a new one must be a deliberate choice.
BOOST_AUTO_TEST_CASE(only_known_commands_pass_guards) {
  BOOST_TEST(commands_with(kIgnoresElements) == "dbsize del exists flushall flushdb keys randomkey scan type unlink");
  BOOST_TEST(commands_with(kRunsDuringImport | kChangesImportMarks) == "flushall rdb.import changefeed|status");
  BOOST_TEST(commands_with(kSubscribes) == "psubscribe ssubscribe subscribe");
  const std::string offered = commands_with(kOnSentinelPort);
  BOOST_TEST(offered.substr(0, offered.find(" command|")) ==
             "auth client command hello info ping psubscribe punsubscribe quit role sentinel subscribe unsubscribe "
             "client|capa client|getname client|id client|info client|no-evict client|no-touch client|reply "
             "client|setinfo client|setname client|tracking");
  for (const char* container : {"command", "sentinel"}) {
    for (const CommandSpec& subcommand : find_command(container)->subcommands)
      BOOST_TEST(subcommand.is(kOnSentinelPort));
  }
}

BOOST_AUTO_TEST_CASE(traits_agree_with_the_rest_of_each_row) {
  for (size_t i = 0; i < command_count(); ++i) {
    const CommandSpec& spec = command_by_number(i);
    BOOST_TEST_INFO_SCOPE(command_full_name(spec));
    BOOST_TEST(spec.key_use.ends_with("VARIABLE_FLAGS") == (spec.exact_key_use != nullptr));
    BOOST_TEST(spec.is(kSpansKeyspace) == (spec.scope == Scope::kEveryShard && has_category(spec, "keyspace")));
    if ((spec.flags & kBlocking) != 0 && spec.scope != Scope::kConnection)
      BOOST_TEST((spec.elements != ElementKind::kString));
    if ((spec.flags & kFast) != 0)
      BOOST_TEST((spec.elements == ElementKind::kScore) == (spec.categories == "sortedset"));
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
