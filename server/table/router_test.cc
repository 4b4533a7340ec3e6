#include "server/table/router.h"

#include <boost/test/unit_test.hpp>

#include "server/table/gather.h"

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
  BOOST_TEST(route({"watch", "a", "b"}).error().message.starts_with("CROSSSLOT"));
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

BOOST_FIXTURE_TEST_CASE(scripts_and_patterns_stay_in_their_shard, ThreeShards) {
  const auto stays = [this](const Command& words) { return router.stays_in(3, *find_command(words[0]), words); };
  BOOST_TEST((stays({"get", "a"}) && stays({"spublish", "b", "hello"}) && stays({"eval", "return 1", "0"})));
  BOOST_TEST((!stays({"get", "b"}) && !stays({"mget", "a", "b"}) && !stays({"dbsize"})));
  BOOST_TEST(router.prefix_stays_with("a", "{a}weight_"));
  BOOST_TEST((!router.prefix_stays_with("a", "{b}weight_") && !router.prefix_stays_with("a", "a")));
}

BOOST_FIXTURE_TEST_CASE(keys_are_located_and_grouped, ThreeShards) {
  const Router::Location first = router.locate_first_key(*find_command("mget"), Command{"mget", "b", "a"}).value();
  BOOST_TEST((first.slot == 3300 && first.shard == 5));
  const std::map<ShardId, std::vector<size_t>> groups{{0, {1}}, {3, {0, 3}}, {5, {2}}};
  BOOST_TEST((router.group_by_shard(std::vector<std::string>{"a", "c", "b", "{a}1"}) == groups));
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
