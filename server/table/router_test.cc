#include "server/table/router.h"

#include <boost/test/unit_test.hpp>

#include "server/table/gather.h"
#include "server/table/key_positions.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(router_test)

namespace {

using Command = std::vector<std::string_view>;

// The keys "b", "c" and "a" have the slots 3300, 7365 and 15495.
struct ThreeShards {
  Result<Router::Route> route(const Command& words) const {
    return router.route(*find_command(words[0]), words, Router::Reach::kOneShard);
  }
  static std::vector<ShardId> shards_of_parts(const std::vector<Part>& parts) {
    std::vector<ShardId> shards(parts.size());
    std::transform(parts.begin(), parts.end(), shards.begin(), [](const Part& part) { return part.shard; });
    return shards;
  }
  std::optional<ShardId> transaction(const std::vector<Command>& commands, const Command& watched = {}) const {
    Router::TransactionRoute found(router);
    for (const Command& words : commands) found.add(*find_command(words[0]), words);
    for (const std::string_view key : watched) found.add_key(key);
    const Result<Router::Route> routed = found.route(Router::Reach::kOneShard);
    return routed ? std::optional(routed->shard) : std::nullopt;
  }

  static std::string describe(const Result<Router::Route>& found) {
    if (!found) return "refused";
    return found->parts.empty() ? (found->spans ? "home " : "shard ") + std::to_string(found->shard) : "split";
  }

  const Router router{SlotTable::from_ranges(2, {{5, {0, 4000}}, {0, {4000, 9000}}, {3, {9000, kSlots}}}).value()};
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(keys_with_one_tag_are_in_one_shard, ThreeShards) {
  const Router::Route found = route({"mget", "{a}1", "{a}2", "{a}3"}).value();
  BOOST_TEST(found.parts.empty());
  BOOST_TEST(found.shard == 3U);
  BOOST_TEST(router.shard_of("a") == 3U);
}

BOOST_FIXTURE_TEST_CASE(a_command_without_keys_runs_on_shard_0, ThreeShards) {
  const Command words = {"eval", "return 1", "0"};
  BOOST_TEST(route(words)->shard == 0U);
  BOOST_TEST(!router.locate_first_key(*find_command("eval"), words).has_value());
}

BOOST_FIXTURE_TEST_CASE(only_commands_that_allow_it_are_split, ThreeShards) {
  BOOST_TEST(route({"get", "a"})->shard != route({"get", "b"})->shard);
  BOOST_TEST(route({"mget", "a", "b"})->parts.size() == 2U);
  BOOST_TEST(route({"rename", "a", "b"}).error().message.starts_with("CROSSSLOT"));
  BOOST_TEST(!router.only_shard(*find_command("watch"), Command{"watch", "a", "b"}).has_value());
  BOOST_TEST(!route({"mset", "a", "1", "b"}).ok());
}

BOOST_FIXTURE_TEST_CASE(a_key_takes_its_value_along, ThreeShards) {
  const Command words = {"MSET", "a", "1", "b", "2", "{a}c", "3"};
  BOOST_TEST(!router.only_shard(*find_command("mset"), words).has_value());
  const std::vector<Part> parts = route(words)->parts;
  BOOST_REQUIRE(shards_of_parts(parts) == (std::vector<ShardId>{3, 5}));
  BOOST_TEST(parts[0].arguments == (Command{"MSET", "a", "1", "{a}c", "3"}));
  BOOST_TEST(parts[1].arguments == (Command{"MSET", "b", "2"}));
  BOOST_TEST(parts[0].keys == (std::vector<uint32_t>{0, 2}));
  BOOST_TEST(parts[1].keys == (std::vector<uint32_t>{1}));
}

BOOST_FIXTURE_TEST_CASE(scans_visit_the_shards_in_slot_order, ThreeShards) {
  const std::vector<ShardId> in_slot_order{5, 0, 3};
  BOOST_TEST(shards_of_parts(route({"keys", "*"})->parts) == in_slot_order);
  std::vector<ShardId> visited;
  std::string cursor = "0";
  do {
    const ShardId shard = visited.emplace_back(route({"scan", cursor})->parts.at(0).shard);
    const std::string reply = continue_cursor(router.table().slots_of(shard), "*2\r\n$1\r\n0\r\n*0\r\n");
    const size_t begin = reply.find('\n', reply.find('$')) + 1;
    cursor = reply.substr(begin, reply.find('\r', begin) - begin);
  } while (cursor != "0" && visited.size() < 9);
  BOOST_TEST(visited == in_slot_order);
  for (const char* const invalid : {"nonsense", "18446744073709551615"})
    BOOST_TEST(route({"scan", invalid})->parts.at(0).shard == 0U);
}

BOOST_FIXTURE_TEST_CASE(narrowing_moves_a_cursor_to_later_slots, ThreeShards) {
  const auto narrowed = [this](const Command& words, ShardId kept) {
    std::vector<Part> parts = route(words)->parts;
    router.narrow(*find_command(words[0]), parts, [kept](ShardId shard) { return shard == kept; });
    return shards_of_parts(parts);
  };
  BOOST_TEST(narrowed({"dbsize"}, 0) == std::vector<ShardId>{0});
  BOOST_TEST(narrowed({"scan", "0"}, 3) == std::vector<ShardId>{3});
  BOOST_TEST(narrowed({"scan", std::to_string(uint64_t{4000} << 39)}, 5).empty());
}

BOOST_FIXTURE_TEST_CASE(a_transaction_needs_one_shard, ThreeShards) {
  BOOST_TEST((transaction({}) == 0U));
  BOOST_TEST((transaction({{"ping"}, {"get", "a"}, {"mget", "{a}1", "{a}2"}}, {"{a}3"}) == 3U));
  BOOST_TEST(!transaction({{"get", "a"}, {"get", "b"}}).has_value());
  BOOST_TEST(!transaction({{"mget", "a", "b"}, {"get", "a"}}).has_value());
  BOOST_TEST(!transaction({{"get", "a"}}, {"b"}).has_value());
  BOOST_TEST(!transaction({{"dbsize"}}).has_value());
}

BOOST_FIXTURE_TEST_CASE(the_reach_decides_what_becomes_of_keys_in_several_shards, ThreeShards) {
  // For kOneShard, kWeak and kStrong.
  const std::pair<Command, std::array<const char*, 3>> cases[] = {
      {{"rename", "a", "{a}1"}, {"shard 3", "shard 3", "shard 3"}},
      {{"rename", "b", "a"}, {"refused", "home 3", "home 3"}},
      {{"mget", "b", "a"}, {"split", "split", "home 3"}},
      {{"mset", "b", "1", "a"}, {"refused", "refused", "refused"}},
      {{"dbsize"}, {"split", "split", "split"}},
      {{"flushall"}, {"split", "split", "home 0"}},
      {{"sort", "a", "by", "{a}*", "get", "#"}, {"shard 3", "shard 3", "shard 3"}},
      {{"sort", "a", "by", "nosort"}, {"shard 3", "shard 3", "shard 3"}},
      {{"sort", "a", "limit", "0", "1", "get", "w*"}, {"shard 3", "home 3", "home 3"}}};
  for (const auto& [words, routes] : cases) {
    for (const Router::Reach reach : {Router::Reach::kOneShard, Router::Reach::kWeak, Router::Reach::kStrong}) {
      BOOST_TEST_CONTEXT(words[0])
      BOOST_TEST(describe(router.route(*find_command(words[0]), words, reach)) == routes[static_cast<size_t>(reach)]);
    }
  }
}

BOOST_FIXTURE_TEST_CASE(the_home_is_the_lowest_shard_that_is_written_or_else_read, ThreeShards) {
  const std::tuple<std::vector<Command>, Command, const char*> cases[] = {
      {{{"get", "c"}, {"incr", "b"}, {"incr", "a"}}, {}, "home 3"},
      {{{"get", "c"}, {"incr", "b"}}, {}, "home 5"},
      {{{"get", "b"}, {"get", "a"}}, {"c"}, "home 3"},
      {{{"ping"}}, {"b", "a"}, "home 3"},
      {{{"dbsize"}}, {}, "home 0"},
      {{{"ping"}, {"incr", "b"}}, {"{b}1"}, "shard 5"}};
  for (const auto& [commands, watched, wanted] : cases) {
    Router::TransactionRoute found(router);
    for (const std::string_view key : watched) found.add_key(key);
    for (const Command& words : commands) found.add(*find_command(words[0]), words);
    BOOST_TEST(describe(found.route(Router::Reach::kStrong)) == wanted);
  }
}

BOOST_AUTO_TEST_CASE(a_command_is_narrowed_to_some_of_its_keys) {
  const std::tuple<Command, std::vector<size_t>, Command> cases[] = {
      {{"blpop", "a", "b", "c", "5"}, {1, 3}, {"blpop", "a", "c", "5"}},
      {{"blmpop", "5", "3", "a", "b", "c", "left", "count", "2"}, {4}, {"blmpop", "5", "1", "b", "left", "count", "2"}},
      {{"xread", "count", "1", "streams", "a", "b", "c", "1", "2", "3"},
       {5, 6},
       {"xread", "count", "1", "streams", "b", "c", "2", "3"}},
      {{"xreadgroup", "group", "g", "streams", "streams", "a", "b", "1", "2"},
       {5},
       {"xreadgroup", "group", "g", "streams", "streams", "a", "1"}}};
  for (const auto& [words, positions, wanted] : cases) {
    BOOST_TEST(with_keys(*find_command(words[0]), words, positions) == wanted);
  }
}

BOOST_FIXTURE_TEST_CASE(scripts_and_patterns_stay_in_their_shard, ThreeShards) {
  const auto stays = [this](const Command& words) { return router.stays_in(3, *find_command(words[0]), words); };
  BOOST_TEST((stays({"get", "a"}) && stays({"spublish", "b", "hello"}) && stays({"eval", "return 1", "0"})));
  BOOST_TEST((!stays({"get", "b"}) && !stays({"mget", "a", "b"}) && !stays({"dbsize"})));
  BOOST_TEST(router.prefix_stays_with("a", "{a}weight_"));
  BOOST_TEST((!router.prefix_stays_with("a", "{b}weight_") && !router.prefix_stays_with("a", "a")));
}

BOOST_FIXTURE_TEST_CASE(the_first_key_is_located, ThreeShards) {
  const Router::Location first = router.locate_first_key(*find_command("mget"), Command{"mget", "b", "a"}).value();
  BOOST_TEST((first.slot == 3300 && first.shard == 5));
}

BOOST_AUTO_TEST_CASE(a_single_shard_takes_everything) {
  const Router router;
  for (const Command& words : {Command{"rename", "a", "b"}, Command{"dbsize"}, Command{"scan", "0"}}) {
    const CommandSpec& spec = *find_command(words[0]);
    BOOST_TEST(router.route(spec, words, Router::Reach::kStrong)->parts.empty());
    BOOST_TEST(router.stays_in(0, spec, words));
  }
  BOOST_TEST(router.prefix_stays_with("a", "weight_"));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
