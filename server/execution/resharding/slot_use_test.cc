#include "server/execution/resharding/slot_use.h"

#include <boost/test/unit_test.hpp>

namespace capstan {

BOOST_AUTO_TEST_SUITE(slot_use_test)

namespace {

using Words = std::vector<std::string_view>;

// The keys "b", "c" and "a" lie in the shards 0, 1 and 2. Those of shard 1 move.
const SlotTable kThreeShards = SlotTable::even(3);
constexpr ShardId kOldShard = 7;

std::unique_ptr<Task> task_of(const CommandSpec& spec, Task::Payload payload) {
  return make_task({}, kOldShard, {}, spec, std::move(payload));
}

std::unique_ptr<Task> command(const Words& words) { return task_of(*find_command(words[0]), OwnedArguments(words)); }

std::unique_ptr<Task> multi(const std::vector<Words>& commands, std::vector<WatchedKey> watched = {}) {
  Transaction transaction{.watched = std::move(watched)};
  for (const Words& words : commands)
    transaction.commands.push_back({find_command(words[0]), 0, OwnedArguments(words)});
  return task_of(*find_command("exec"), std::move(transaction));
}

std::unique_ptr<Task> watch(const char* key) { return task_of(*find_command("watch"), DigestRequest{{{0, key}}}); }

SlotUse use_of(const Task& task) { return SlotUse::of(task, kThreeShards.slots_of(1)); }

std::string reach_of(const Task& task) {
  return use_of(task).names_slots() ? "names" : use_of(task).may_touch_slots() ? "may touch" : "avoids";
}

std::string route_text(const Task& task) {
  const Result<Router::Route> route = route_of(task, Router(kThreeShards));
  return route ? std::to_string(route->shard) + (route->spans ? " spans" : "") : route.error().message;
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_request_names_the_slots_by_a_key_or_by_all_keys) {
  BOOST_TEST(reach_of(*command({"get", "c"})) == "names");
  BOOST_TEST(reach_of(*command({"mset", "a", "1", "c", "1"})) == "names");
  BOOST_TEST(reach_of(*command({"mset", "a", "c", "b", "c"})) == "avoids");
  BOOST_TEST(reach_of(*command({"flushdb"})) == "names");
  BOOST_TEST(reach_of(*command({"scan", "0"})) == "names");
  BOOST_TEST(reach_of(*watch("c")) == "names");
  BOOST_TEST(reach_of(*multi({{"get", "a"}, {"incr", "c"}})) == "names");
  BOOST_TEST(reach_of(*multi({{"get", "a"}}, {{0, "c"}})) == "names");
  BOOST_TEST(reach_of(*multi({{"get", "a"}}, {{0, "b"}})) == "avoids");
}

BOOST_AUTO_TEST_CASE(scripts_patterns_and_transactions_may_touch_other_keys) {
  BOOST_TEST(reach_of(*command({"eval", "return 1", "1", "a"})) == "may touch");
  BOOST_TEST(reach_of(*command({"sort", "a", "by", "weight_*"})) == "may touch");
  const std::unique_ptr<Task> spanning = command({"rename", "a", "b"});
  spanning->spans = true;
  BOOST_TEST(reach_of(*spanning) == "may touch");
}

BOOST_AUTO_TEST_CASE(only_a_local_read_of_keys_without_options_is_plain) {
  const Consistency local{{Level::kLocal}};
  const SlotUse get = use_of(*command({"get", "c"}));
  BOOST_TEST(get.is_plain_local_read(local));
  BOOST_TEST(use_of(*multi({{"get", "c"}, {"ttl", "c"}})).is_plain_local_read(local));
  BOOST_TEST(!get.is_plain_local_read({{Level::kEventual}}));
  BOOST_TEST(!get.is_plain_local_read({{Level::kLocal}, -1, true}), "SESSION");
  BOOST_TEST(!get.is_plain_local_read({{.level = Level::kLocal, .read = {Quorum::Kind::kQuorum}}}));
  for (const Words& words : {Words{"getdel", "c"}, Words{"dbsize"}, Words{"eval_ro", "return 1", "1", "c"}})
    BOOST_TEST(!use_of(*command(words)).is_plain_local_read(local), words[0]);
  BOOST_TEST(!use_of(*watch("c")).is_plain_local_read(local));
}

BOOST_AUTO_TEST_CASE(a_task_follows_its_keys) {
  BOOST_TEST(route_text(*command({"get", "c"})) == "1");
  BOOST_TEST(route_text(*watch("a")) == "2");
  BOOST_TEST(route_text(*multi({{"get", "a"}, {"ping"}})) == "2");
  BOOST_TEST(route_text(*command({"mget", "a", "c"})) == "1 spans");
  BOOST_TEST(route_text(*multi({{"incr", "a"}}, {{0, "b"}})) == "2 spans");
  const std::unique_ptr<Task> confined = command({"rename", "a", "c"});
  confined->options.confined = true;
  BOOST_TEST(route_text(*confined) == kCrossSlotError);
}

BOOST_AUTO_TEST_CASE(a_task_without_keys_keeps_its_shard) {
  BOOST_TEST(route_text(*command({"dbsize"})) == std::to_string(kOldShard));
  BOOST_TEST(route_text(*task_of(*find_command("wait"), HoldersRequest())) == std::to_string(kOldShard));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
