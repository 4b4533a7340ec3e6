#include "server/execution/blocking/blocked_tasks.h"

#include <boost/test/unit_test.hpp>

namespace capstan {
namespace {

std::unique_ptr<Task> task(uint64_t client, std::vector<std::string_view> keys, int64_t since_ms = 1000,
                           int64_t timeout_ms = 0, std::string_view command = "blpop") {
  auto made = std::make_unique<Task>();
  made->spec = find_by_full_name(command);
  made->reply_to.client = client;
  made->blocking.edit().since_ms = since_ms;
  auto awaited = std::make_unique<Awaited>();
  awaited->first_key = 1;
  awaited->keys = keys.size();
  awaited->timeout_ms = timeout_ms;
  made->state = std::move(awaited);
  keys.insert(keys.begin(), command);
  made->payload = OwnedArguments(keys);
  return made;
}

KeyEffect put(std::string_view key, ElementKind kind = ElementKind::kPosition) {
  KeyEffect effect;
  effect.key = key;
  effect.elements.push_back({.kind = kind, .id = "id", .value = "value"});
  return effect;
}

// The clients that wait for the key, as they are served.
std::vector<uint64_t> waiting(const BlockedTasks& blocked, std::string_view key) {
  std::vector<uint64_t> clients;
  BlockedTasks::Turn turn;
  while (const Task* const next = blocked.next({0, std::string(key)}, turn)) clients.push_back(next->reply_to.client);
  return clients;
}

using Clients = std::vector<uint64_t>;

}  // namespace

BOOST_AUTO_TEST_SUITE(blocked_tasks_test)

BOOST_AUTO_TEST_CASE(who_waits_longest_comes_first) {
  BlockedTasks blocked;
  BOOST_TEST(blocked.empty());
  blocked.add(task(1, {"a"}));
  blocked.add(task(2, {"b", "a", "b"}));
  blocked.add(task(3, {"a"}, 900));  // it has waited on another node
  BOOST_TEST(waiting(blocked, "a") == Clients({3, 1, 2}));
  BOOST_TEST(waiting(blocked, "b") == Clients({2}));
  BOOST_TEST(blocked.take_of_client({1, 0}) != nullptr);
  BOOST_TEST(blocked.take_of_client({1, 0}) == nullptr);
  BOOST_TEST(blocked.take_of_client({2, 0}) != nullptr);
  BOOST_TEST(waiting(blocked, "a") == Clients({3}));
  BOOST_TEST(waiting(blocked, "b") == Clients());
}

BOOST_AUTO_TEST_CASE(tasks_of_one_millisecond_keep_their_order_when_they_move) {
  BlockedTasks source, target;
  for (const uint64_t client : {1, 2, 3}) source.add(task(client, {"a"}));
  target.add(task(4, {"a"}));
  for (const uint64_t client : {3, 1, 2}) target.add(source.take_of_client({client, 0}));
  BOOST_TEST(waiting(target, "a") == Clients({1, 2, 3, 4}));
}

BOOST_AUTO_TEST_CASE(keys_are_ready_once_and_in_order) {
  BlockedTasks blocked;
  blocked.add(task(1, {"a", "b"}));
  Record record;
  record.keys = {put("x"), put("b"), put("a")};
  blocked.on_proposal(record, true);
  blocked.on_proposal(record, true);
  BOOST_TEST(blocked.any_ready());
  BOOST_TEST(blocked.next_ready()->name == "b");
  BOOST_TEST(blocked.next_ready()->name == "a");
  BOOST_TEST(!blocked.next_ready());
  blocked.on_proposal(record, true);
  BOOST_TEST(blocked.any_ready());
}

BOOST_AUTO_TEST_CASE(who_waits_for_a_list_is_not_woken_by_a_sorted_set) {
  BlockedTasks blocked;
  blocked.add(task(1, {"a"}));
  Record record;
  record.keys = {put("a", ElementKind::kScore)};
  blocked.on_proposal(record, true);
  BOOST_TEST(!blocked.any_ready());
  blocked.add(task(2, {"a"}, 1000, 0, "bzpopmin"));
  blocked.on_proposal(record, true);
  const std::optional<BlockedTasks::Key> key = blocked.next_ready();
  BOOST_REQUIRE(key);
  BlockedTasks::Turn turn;
  BOOST_TEST(blocked.next(*key, turn)->reply_to.client == 2u);
  BOOST_TEST(blocked.next(*key, turn) == nullptr);
}

BOOST_AUTO_TEST_CASE(only_elements_that_are_put_count) {
  BlockedTasks blocked;
  blocked.add(task(1, {"a"}));
  Record record;
  record.keys = {put("a", ElementKind::kMember)};
  blocked.on_proposal(record, true);
  record.keys = {put("a")};
  record.keys[0].elements[0].action = ElementEffect::Action::kRemove;
  blocked.on_proposal(record, true);
  record.keys = {put("a")};
  record.keys[0].database = 1;
  blocked.on_proposal(record, true);
  BOOST_TEST(!blocked.any_ready());
}

BOOST_AUTO_TEST_CASE(time_is_up_in_the_order_of_deadlines) {
  BlockedTasks blocked;
  BOOST_TEST(blocked.next_deadline_ms() == INT64_MAX);
  blocked.add(task(1, {"a"}));
  blocked.add(task(2, {"a"}, 1000, 50));
  blocked.add(task(3, {"a"}, 1000, 20));
  blocked.add(task(4, {"a"}, 1000, INT64_MAX));
  BOOST_TEST(blocked.next_deadline_ms() == 1020);
  BOOST_TEST(blocked.take_overdue(1019) == nullptr);
  BOOST_TEST(blocked.take_overdue(1050)->reply_to.client == 3u);
  BOOST_TEST(blocked.take_overdue(1050)->reply_to.client == 2u);
  BOOST_TEST(blocked.take_overdue(INT64_MAX - 1) == nullptr);
}

BOOST_AUTO_TEST_CASE(calls_of_other_nodes_are_no_clients) {
  BlockedTasks blocked;
  for (const uint32_t node : {0u, 1u}) {
    std::unique_ptr<Task> call = task(7, {"a"});
    call->remote.emplace().node = node;
    call->reply_to.place = 5;
    blocked.add(std::move(call));
  }
  BOOST_TEST(blocked.take_of_client({7, 0}) == nullptr);
  BOOST_TEST(blocked.take_of_call(1, 5)->remote->node == 1u);
  BOOST_TEST(blocked.take_if([](const Task& each) { return each.remote->node == 0; }).size() == 1u);
  BOOST_TEST(blocked.empty());
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
