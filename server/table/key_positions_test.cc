#include "server/table/key_positions.h"

#include <boost/test/unit_test.hpp>

#include "server/table/command_info.h"

BOOST_AUTO_TEST_SUITE(key_positions_test)

using namespace capstan;

namespace {

// Rows as those commands have them in redis-server 7.0, and what it says of their lines (COMMAND GETKEYS).
constexpr KeyOption kSortOptions[] = {{"STORE"}, {"LIMIT", 2}, {"BY", 1}, {"GET", 1}};
constexpr KeyOption kRadiusOptions[] = {{"STORE"}, {"STOREDIST"}};
constexpr CommandSpec kRows[] = {
    {.name = "mset", .arity = -3, .keys = {1, -1, 2}, .key_use = "OW UPDATE"},
    {.name = "blpop", .arity = -3, .keys = {1, -2, 1}, .key_use = "RW ACCESS DELETE"},
    {.name = "blmove", .arity = 6, .keys = {1, 2, 1}, .key_use = "RW ACCESS DELETE; RW INSERT"},
    {.name = "lmpop", .arity = -4, .flags = kMovableKeys, .keys = {.numkeys = 1}, .key_use = "RW ACCESS DELETE"},
    {.name = "blmpop", .arity = -5, .flags = kMovableKeys, .keys = {.numkeys = 2}, .key_use = "RW ACCESS DELETE"},
    {.name = "zunionstore",
     .arity = -4,
     .flags = kMovableKeys,
     .keys = {1, 1, 1, 2},
     .key_use = "OW UPDATE; RO ACCESS"},
    {.name = "sort",
     .arity = -2,
     .flags = kMovableKeys,
     .keys = {1, 1, 1},
     .key_use = "RO ACCESS; ? RO ACCESS; ? OW UPDATE",
     .key_options = kSortOptions},
    {.name = "georadius",
     .arity = -6,
     .flags = kMovableKeys,
     .keys = {1, 1, 1},
     .key_use = "RO ACCESS; OW UPDATE; OW UPDATE",
     .key_options = kRadiusOptions},
    {.name = "georadiusbymember",
     .arity = -5,
     .flags = kMovableKeys,
     .keys = {1, 1, 1},
     .key_use = "RO ACCESS; OW UPDATE; OW UPDATE",
     .key_options = kRadiusOptions},
};

const CommandSpec& row(std::string_view name) {
  for (const CommandSpec& each : kRows) {
    if (each.name == name) return each;
  }
  BOOST_FAIL("no row");
  return kRows[0];
}

std::string keys_of(std::string_view line) {
  const std::vector<std::string_view> words = split_at(line, " ");
  std::string keys;
  for_each_key(row(words[0]), words, [&](size_t i) { keys.append(keys.empty() ? "" : " ").append(words[i]); });
  return keys;
}

std::string joined(const std::vector<std::string>& words) {
  std::string text;
  for (const std::string& word : words) text.append(text.empty() ? "" : " ").append(word);
  return text;
}

std::string uses_in(std::string_view line) {
  const std::vector<std::string_view> words = split_at(line, " ");
  std::string uses;
  for (const UsedKey& key : used_keys(row(words[0]), words)) {
    uses.append(uses.empty() ? "" : "; ").append(key.name).append(": ").append(joined(key.use));
  }
  return uses;
}

// "range 1 0 1", "counted 1", "option STORE 6", "unknown"
std::string places(std::string_view name) {
  std::string text;
  for (const KeySpecification& each : key_specifications(row(name))) {
    text.append(text.empty() ? "" : "; ");
    switch (each.search) {
      case KeySpecification::Search::kRange:
        text +=
            "range " + std::to_string(each.first) + " " + std::to_string(each.last) + " " + std::to_string(each.step);
        break;
      case KeySpecification::Search::kCounted:
        text += "counted " + std::to_string(each.first);
        break;
      case KeySpecification::Search::kOption:
        text += "option " + std::string(each.option) + " " + std::to_string(each.first);
        break;
      case KeySpecification::Search::kUnknown:
        text += "unknown";
        break;
    }
  }
  return text;
}

}  // namespace

BOOST_AUTO_TEST_CASE(keys_in_a_range) {
  BOOST_TEST(keys_of("mset a 1 b 2") == "a b");
  BOOST_TEST(keys_of("blpop a b 0") == "a b");
  BOOST_TEST(keys_of("blmove a b left right 0") == "a b");
}

BOOST_AUTO_TEST_CASE(keys_that_are_counted) {
  BOOST_TEST(keys_of("lmpop 2 a b left") == "a b");
  BOOST_TEST(keys_of("lmpop 2 a left") == "a left");
  BOOST_TEST(keys_of("blmpop 0 2 a b left") == "a b");
  BOOST_TEST(keys_of("zunionstore d 1 a weights 1") == "d a");
}

BOOST_AUTO_TEST_CASE(a_number_that_counts_no_keys) {
  for (const std::string count : {"0", "-1", "3", "x", "99999999999999999999", "-9223372036854775808"}) {
    BOOST_TEST(keys_of("lmpop " + count + " a left") == "");
    BOOST_TEST(keys_of("zunionstore d " + count + " a b") == "d");
    BOOST_TEST(uses_in("zunionstore d " + count + " a b") == "");
  }
}

BOOST_AUTO_TEST_CASE(keys_behind_options) {
  BOOST_TEST(keys_of("sort k") == "k");
  BOOST_TEST(keys_of("sort k by w* get x* store d") == "k d");
  BOOST_TEST(keys_of("sort store STORE e") == "store e");
  BOOST_TEST(keys_of("sort k store") == "k");
  BOOST_TEST(keys_of("sort k store d store e") == "k e");
  BOOST_TEST(keys_of("sort k by store asc") == "k");
  BOOST_TEST(keys_of("sort k limit store 1 store e") == "k e");
  BOOST_TEST(keys_of("sort k asc store store") == "k store");
  BOOST_TEST(keys_of("georadius k 1 2 3 m storedist d store e") == "k e d");
  BOOST_TEST(keys_of("georadius k 1 2 store d store e") == "k e");
  BOOST_TEST(keys_of("georadiusbymember k store d m store e") == "k e");
}

BOOST_AUTO_TEST_CASE(what_becomes_of_keys) {
  BOOST_TEST(uses_in("blmove a b left right 0") == "a: RW access delete; b: RW insert");
  BOOST_TEST(uses_in("zunionstore d 2 a b") == "d: OW update; a: RO access; b: RO access");
  BOOST_TEST(uses_in("sort k store d") == "k: RO access; d: OW update");
  BOOST_TEST(uses_in("georadius k 1 2 3 m store d") == "k: RO access; d: OW update");
}

BOOST_AUTO_TEST_CASE(where_keys_are_said_to_be) {
  BOOST_TEST(places("mset") == "range 1 -1 2");
  BOOST_TEST(places("blpop") == "range 1 -2 1");
  BOOST_TEST(places("blmove") == "range 1 0 1; range 2 0 1");
  BOOST_TEST(places("blmpop") == "counted 2");
  BOOST_TEST(places("zunionstore") == "range 1 0 1; counted 2");
  BOOST_TEST(places("sort") == "range 1 0 1; unknown; unknown");
  BOOST_TEST(places("georadius") == "range 1 0 1; option STORE 6; option STOREDIST 6");
  BOOST_TEST(places("georadiusbymember") == "range 1 0 1; option STORE 5; option STOREDIST 5");
}

BOOST_AUTO_TEST_SUITE_END()
