// The classes that make up the executor and the quorums, on simulated nodes. A test's name begins with its class.
#include "server/execution/executor.h"

#include <boost/test/unit_test.hpp>
#include <iterator>
#include <sstream>

#include "base/mutant.h"
#include "server/client/dispatcher.h"
#include "server/node/layout_keeper.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(executor_test)

namespace {

CommandWords words_of(const std::string& text) {
  std::istringstream in(text);
  return {std::istream_iterator<std::string>(in), {}};
}

Consistency consistency_of(const std::string& text) {
  const CommandWords words = words_of(text);
  return parse_consistency(std::vector<std::string_view>(words.begin(), words.end())).value().consistency;
}

// Semicolons separate the commands of a transaction.
SimulatedRequest request_of(const std::string& level, const std::string& commands, uint64_t client = 1) {
  SimulatedRequest request{client, consistency_of(level)};
  std::istringstream in(commands);
  for (std::string command; std::getline(in, command, ';');) request.commands.push_back(words_of(command));
  return request;
}

std::unique_ptr<Task> task_at(uint64_t client, uint64_t place) {
  auto task = make_task({{.client = client, .place = place}}, 0, {}, *find_command("exec"), Transaction());
  task->argument_bytes = 10;
  return task;
}

// Three replicas and a fallback node.
struct Nodes {
  explicit Nodes(double failure_detection = 1, bool sloppy = true)
      : cluster(1,
                {.nodes = 4,
                 .settings = {.stall_timeout_ms = 0, .sloppy = sloppy},
                 .log_bytes = 1 << 20,
                 .failure_detection = failure_detection},
                observer) {
    wait([this] { return cluster.any_leader() != nullptr; });
    leader = cluster.any_leader();
    for (SimulatedNode& node : cluster.nodes()) {
      if (&node != leader) (node.member() == nullptr ? fallback : follower == nullptr ? follower : third) = &node;
    }
    CHECK(call(fallback, "STRONG W ALL", "set ready 1", 99) == "+OK\r\n");
  }

  void wait(absl::FunctionRef<bool()> condition) { BOOST_REQUIRE(cluster.step_until(condition)); }
  void pass_ms(int milliseconds) {
    wait([this, end = cluster.now() + milliseconds * consensus::kMillisecond] { return cluster.now() >= end; });
  }
  void isolate(const SimulatedNode* node) {
    cluster.isolate(*node);
    cluster.step();
  }
  std::string call(const SimulatedNode* node, const std::string& level, const std::string& commands,
                   uint64_t client = 1) {
    return cluster.call(*node, request_of(level, commands, client));
  }
  // The result is empty until the reply arrives.
  const std::string& send(const SimulatedNode* node, const std::string& level, const std::string& commands,
                          uint64_t client = 1) {
    std::string& bytes = replies.emplace_back();
    cluster.enter(*node).submit(request_of(level, commands, client),
                                [&bytes](const SimulatedReply& reply) { bytes = reply.bytes; });
    return bytes;
  }
  std::string await(const std::string& reply) {
    wait([&reply] { return !reply.empty(); });
    return reply;
  }
  void hand_over(const SimulatedNode* to) {
    cluster.interrupt(*leader);
    BOOST_REQUIRE(leader->member()->transfer(to->name, boot_ns()).ok());
  }
  ShardSet& shards(const SimulatedNode* node) { return cluster.interrupt(*node).executors()[0]->shards(); }

  std::deque<std::string> replies;
  SimulationObserver observer;
  SimulatedCluster cluster;
  SimulatedNode *leader = nullptr, *follower = nullptr, *third = nullptr, *fallback = nullptr;
};

struct NodesWithoutHints : Nodes {
  NodesWithoutHints() : Nodes(1, false) {}
};

// Links stay up during a partition.
struct SilentNodes : Nodes {
  SilentNodes() : Nodes(0) {}
};

}  // namespace

BOOST_AUTO_TEST_CASE(client_queues_put_a_task_back_at_its_place) {
  ClientQueues queues;
  queues.push(task_at(1, 3));
  queues.push(task_at(2, 1));
  queues.put_back(task_at(1, 1), 1);
  queues.put_back(task_at(1, 2), 1);
  BOOST_TEST((queues.bytes() == 40 && !queues.any_ready()));
  queues.wake();
  std::vector<uint64_t> places;
  queues.drain_ready([&](const ClientShard& key) {
    while (queues.runnable_front(key) != nullptr) places.push_back(queues.pop(key)->reply_to.place);
  });
  BOOST_TEST((places == std::vector<uint64_t>{1, 2, 3}));
  BOOST_TEST((queues.tasks() == 1 && queues.bytes() == 10 && !queues.contains({1, 0})));
}

BOOST_AUTO_TEST_CASE(client_queues_wait_for_both_rows_and_answers) {
  ClientQueues queues;
  const ClientShard key(1, 0);
  queues.push(task_at(1, 1));
  queues.begin_fetch(key);
  BOOST_TEST(!queues.runnable_front(key));
  queues.expect_answer(key);
  queues.end_fetch(key);
  BOOST_TEST(!queues.runnable_front(key));
  queues.answer_came(key);
  BOOST_TEST((queues.any_ready() && queues.runnable_front(key) != nullptr));
}

BOOST_FIXTURE_TEST_CASE(consistency_rules_keep_only_the_quorums_that_need_waiting, Nodes) {
  const ConsistencyRules& rules = leader->process->node().worker(0).dispatcher().consistency_rules();
  const auto completed = [&rules](const std::string& text, uint32_t flags, bool reads_first = false) {
    Consistency consistency = consistency_of(text);
    rules.complete(consistency, flags, [reads_first] { return reads_first; });
    return consistency.to_string();
  };
  BOOST_TEST(completed("EVENTUAL", kWrite) == "EVENTUAL W QUORUM TIMEOUT 5000");
  BOOST_TEST(completed("EVENTUAL W ALL TIMEOUT 7", kReadonly) == "EVENTUAL R QUORUM TIMEOUT 7");
  BOOST_TEST(completed("STRONG W 2 R 3", kWrite | kReadonly) == "STRONG W 2 R 3 TIMEOUT 5000");
  BOOST_TEST(completed("STRONG W 1 R 1", kWrite | kReadonly) == "STRONG TIMEOUT 5000");
  BOOST_TEST(completed("EVENTUAL W ALL", kWrite, true) == "EVENTUAL W ALL R QUORUM TIMEOUT 5000");
  BOOST_TEST(completed("EVENTUAL W LOCAL_QUORUM", kWrite, true) ==
             "EVENTUAL W LOCAL_QUORUM R LOCAL_QUORUM TIMEOUT 5000");
  BOOST_TEST(completed("EVENTUAL W 1", kWrite, true) == "EVENTUAL TIMEOUT 5000");
  BOOST_TEST(completed("EVENTUAL W 1 R 3", kWrite) == "EVENTUAL R 3 TIMEOUT 5000");
  BOOST_TEST(!rules.check_quorums(consistency_of("LOCAL R 4")).ok());
  BOOST_TEST(!rules.check_quorums(consistency_of("LOCAL W 4")).ok());
  Consistency both = consistency_of("LOCAL W 3 TIMEOUT 9");
  rules.strengthen(both, consistency_of("EVENTUAL TIMEOUT 20"));
  BOOST_TEST(both.to_string() == "EVENTUAL W 3 R QUORUM TIMEOUT 9");
}

BOOST_FIXTURE_TEST_CASE(shard_set_tracks_the_leader_without_a_replica, Nodes) {
  BOOST_TEST((shards(fallback).held_elsewhere(0) && !shards(follower).held_elsewhere(0)));
  const consensus::Term term = shards(fallback).status(fallback->process->shard()).term;
  hand_over(follower);
  wait([this] { return shards(fallback).leader_elsewhere(0) == follower->index; });
  BOOST_TEST(!shards(fallback).hear_leader(leader->index, 0, term));
  isolate(fallback);
  BOOST_TEST(!shards(fallback).leader_elsewhere(0).has_value());
}

BOOST_FIXTURE_TEST_CASE(shard_set_replaces_a_lost_disk_and_returns_to_the_preferred_leader, Nodes) {
  SimulatedNode& preferred = *cluster.homes()[0];
  cluster.crash(preferred);
  cluster.replace_disk(preferred);
  cluster.start(preferred);
  const auto no_node = [](std::string_view) { return false; };
  BOOST_TEST(!shards(&preferred).mend_groups(no_node));
  wait([&] { return preferred.member() != nullptr && preferred.member()->serves(); });
  BOOST_TEST(shards(&preferred).mend_groups(no_node));
}

BOOST_FIXTURE_TEST_CASE(forwarder_repeats_reads_and_writes_when_the_leader_is_lost, Nodes) {
  const std::string& write = send(follower, "STRONG", "incr a");
  const std::string& read = send(follower, "STRONG", "exists a ready");
  cluster.stall_one_way(*follower, *leader, 10 * consensus::kMillisecond);
  pass_ms(5);
  cluster.crash(*leader);
  BOOST_TEST(await(write) == ":1\r\n");
  BOOST_TEST(await(read) == ":2\r\n");
}

BOOST_FIXTURE_TEST_CASE(forwarder_keeps_a_pipeline_in_order_during_a_handover, Nodes) {
  for (int sent = 0; sent < 100; ++sent) {
    if (sent == 10) hand_over(follower);
    send(third, "STRONG", "incr a");
    cluster.step();
  }
  for (size_t i = 0; i < replies.size(); ++i) BOOST_TEST(await(replies[i]) == ":" + std::to_string(i + 1) + "\r\n");
}

BOOST_FIXTURE_TEST_CASE(forwarder_asks_another_replica_when_the_nearest_is_silent, SilentNodes) {
  isolate(cluster.homes()[0]);
  BOOST_TEST(call(fallback, "LOCAL", "exists ready") == ":1\r\n");
  BOOST_TEST(call(fallback, "LOCAL TIMEOUT 100", "incr a") == ":1\r\n");
}

BOOST_FIXTURE_TEST_CASE(pending_replies_time_out_without_delaying_other_quorums, SilentNodes) {
  isolate(third);
  const std::string& all = send(leader, "EVENTUAL W ALL TIMEOUT 300", "incr a", 2);
  wait([this] { return call(leader, "LOCAL", "exists a") == ":1\r\n"; });
  BOOST_TEST(call(leader, "EVENTUAL", "incr a") == ":2\r\n");
  BOOST_TEST(call(leader, "EVENTUAL W ALL", "lpush a x").starts_with("-WRONGTYPE"));
  BOOST_TEST(all.empty());
  BOOST_TEST(await(all).starts_with("-UNCERTAIN 2 of 3"));
}

BOOST_FIXTURE_TEST_CASE(pending_replies_tell_unknown_outcomes_from_replaced_entries, SilentNodes) {
  isolate(leader);
  const std::string& patient = send(leader, "STRONG TIMEOUT 50000", "incr a", 2);
  BOOST_TEST(call(leader, "STRONG TIMEOUT 50", "incr a").starts_with("-UNCERTAIN"));
  BOOST_TEST(call(follower, "STRONG", "exists a") == ":0\r\n");
  cluster.heal();
  BOOST_TEST(await(patient).starts_with("-TRYAGAIN"));
}

BOOST_FIXTURE_TEST_CASE(session_tracker_orders_a_pipeline_across_levels, Nodes) {
  for (const SimulatedNode* const node : {leader, follower, fallback}) {
    replies.clear();
    for (const char* const level : {"STRONG", "LOCAL", "STRONG", "EVENTUAL", "LOCAL", "STRONG"})
      send(node, level, "incr " + node->name);
    BOOST_TEST(call(node, "LOCAL SESSION", "get " + node->name) == "$1\r\n6\r\n");
    for (size_t i = 0; i < replies.size(); ++i) BOOST_TEST(await(replies[i]) == ":" + std::to_string(i + 1) + "\r\n");
  }
}

BOOST_FIXTURE_TEST_CASE(admission_on_an_isolated_replica_depends_on_the_level, Nodes) {
  isolate(follower);
  BOOST_TEST(call(follower, "STRONG TIMEOUT 50", "get a").starts_with("-CLUSTERDOWN"));
  BOOST_TEST(call(follower, "EVENTUAL", "get a").starts_with("-NOREPLICAS 1 of 2"));
  BOOST_TEST(call(follower, "LOCAL MAXAGE 10 TIMEOUT 50", "get a").starts_with("-STALE"));
  BOOST_TEST(call(follower, "LOCAL", "blpop a 0").starts_with("-ERR"));
  BOOST_TEST(call(follower, "EVENTUAL R 1", "exists ready") == ":1\r\n");
}

BOOST_FIXTURE_TEST_CASE(admission_on_an_isolated_fallback_node_takes_only_blind_writes, Nodes) {
  isolate(fallback);
  BOOST_TEST(call(fallback, "EVENTUAL W 1", "sadd a x") == ":1\r\n");
  BOOST_TEST(call(fallback, "EVENTUAL W 1", "sadd a y; del b").starts_with("-CLUSTERDOWN"));
  cluster.heal();
  BOOST_TEST(call(fallback, "STRONG", "scard a") == ":1\r\n");
}

BOOST_FIXTURE_TEST_CASE(blocking_queue_serves_in_order_and_follows_the_leader, Nodes) {
  const std::string& first = send(leader, "STRONG", "blpop q 0", 2);
  const std::string& second = send(fallback, "STRONG", "blpop q 0", 3);
  const std::string id = await(send(third, "STRONG", "client id", 4));
  const std::string& cancelled = send(third, "STRONG", "blpop other 0", 4);
  BOOST_TEST(call(follower, "STRONG", "blpop q 0.1") == "*-1\r\n");
  call(follower, "LOCAL", "rpush q a");
  BOOST_TEST(array_elements(await(first)).back() == "a");
  hand_over(follower);
  wait([this] { return follower->member()->serves(); });
  call(follower, "STRONG", "rpush q b");
  BOOST_TEST(array_elements(await(second)).back() == "b");
  BOOST_TEST(call(third, "STRONG", "client unblock " + id.substr(1, id.size() - 3) + " error") == ":1\r\n");
  BOOST_TEST(await(cancelled).starts_with("-UNBLOCKED"));
}

BOOST_FIXTURE_TEST_CASE(transaction_runner_makes_one_record_and_honours_watch_and_id, Nodes) {
  const consensus::Index before = leader->member()->applied();
  for (const uint64_t client : {1, 2}) BOOST_TEST(call(follower, "STRONG", "watch a", client) == "+OK\r\n");
  BOOST_TEST(call(follower, "STRONG", "incr a; incr a", 1) == ":1\r\n:2\r\n");
  BOOST_TEST(call(follower, "STRONG", "incr a; incr a", 2) == "*-1\r\n");
  BOOST_TEST(leader->member()->applied() == before + 1);
  for (const SimulatedNode* const node : {leader, fallback})
    BOOST_TEST(call(node, "STRONG ID c 1", "incr a; incr a") == ":3\r\n:4\r\n");
  BOOST_TEST(call(leader, "STRONG ID c 1", "incr a; incr b").starts_with('-'));
}

BOOST_FIXTURE_TEST_CASE(task_runner_answers_a_forwarded_write_only_after_the_journal_has_it, Nodes) {
  SimulatedNode& coordinator = *cluster.homes()[0];
  for (const char* const commands : {"incr a", "incr a; incr a"}) {
    pass_ms(1000);
    const uint64_t records = coordinator.process->shard().stats().records;
    cluster.set_crash_point([&](SimulatedNode& node) {
      if (&node == &coordinator && node.process->shard().stats().records > records) cluster.crash(node);
    });
    BOOST_TEST(call(fallback, "LOCAL", commands).starts_with("-UNCERTAIN"));
    cluster.set_crash_point({});
    cluster.start(coordinator);
  }
}

BOOST_FIXTURE_TEST_CASE(session_tracker_stops_waiting_for_a_write_that_is_lost_with_its_whole_log, NodesWithoutHints) {
  SimulatedNode& coordinator = *cluster.homes()[0];
  for (const SimulatedNode* const other : cluster.homes()) cluster.cut(coordinator.index, other->index);
  cluster.step();
  BOOST_TEST(call(fallback, "LOCAL", "incr a") == ":1\r\n");
  cluster.crash(coordinator);
  cluster.replace_disk(coordinator);
  cluster.start(coordinator);
  cluster.heal();
  pass_ms(8000);
  for (const char* const level : {"EVENTUAL", "LOCAL SESSION", "STRONG"})
    BOOST_TEST(call(fallback, level, "exists a") == ":0\r\n");
}

BOOST_FIXTURE_TEST_CASE(fallback_node_keeps_a_hint_until_it_has_settled, Nodes) {
  isolate(fallback);
  BOOST_TEST(call(fallback, "LOCAL", "incr a") == ":1\r\n");
  cluster.heal();
  for (const SimulatedNode* const from : cluster.homes()) {
    for (const SimulatedNode* const to : cluster.homes()) cluster.cut(from->index, to->index);
  }
  const auto report = [this] { return fallback->process->shard().status().quorums; };
  wait([&] { return report().hints_wait_for.empty(); });
  pass_ms(300);
  BOOST_TEST(report().hints == 1u);
  cluster.heal();
  wait([&] { return report().hints == 0; });
}

BOOST_FIXTURE_TEST_CASE(pending_replies_do_not_promise_a_blind_write_that_is_only_in_memory, Nodes) {
  isolate(fallback);
  BOOST_TEST(call(fallback, "LOCAL", "incr a") == ":1\r\n");
  fallback->disk->fail_commits(0, 1000);
  BOOST_TEST(call(fallback, "LOCAL TIMEOUT 50", "incr a").starts_with("-UNCERTAIN"));
  BOOST_TEST(call(fallback, "LOCAL", "incr a").starts_with("-MISCONF"));
}

BOOST_FIXTURE_TEST_CASE(pending_replies_count_held_messages_in_the_reply_window, SilentNodes) {
  const auto proposed = [this] { return leader->member()->group().log().last(); };
  isolate(leader);
  const consensus::Index before = proposed();
  send(leader, "STRONG", "incr a; publish c " + std::string(ReplyWindow::kWindowBytes, 'm'));
  wait([&] { return proposed() > before; });
  const std::string& next = send(leader, "STRONG", "incr a", 2);
  pass_ms(30);
  BOOST_TEST(proposed() == before + 1, "the next command waits for the window");
  cluster.heal();
  BOOST_TEST(await(next) == ":2\r\n");
}

BOOST_FIXTURE_TEST_CASE(home_replica_retires_no_log_while_an_absent_fallback_node_may_have_hints, Nodes) {
  BOOST_TEST(call(follower, "EVENTUAL W ALL", "incr a") == ":1\r\n");
  for (const SimulatedNode* const other : {leader, third}) {
    cluster.cut(follower->index, other->index);
    cluster.cut(fallback->index, other->index);
  }
  cluster.step();
  BOOST_TEST(call(follower, "EVENTUAL", "incr a") == ":2\r\n");
  cluster.crash(*fallback);
  cluster.crash(*follower);
  cluster.replace_disk(*follower);
  cluster.start(*follower);
  cluster.heal();
  pass_ms(3000);
  cluster.start(*fallback);
  wait([this] { return !leader->member()->retired_writers().empty(); });
  BOOST_TEST(call(leader, "STRONG", "incr a") == ":3\r\n");
}

BOOST_FIXTURE_TEST_CASE(home_replica_counts_towards_no_read_quorum_after_losing_an_acknowledged_write,
                        NodesWithoutHints) {
  isolate(third);
  BOOST_TEST(call(leader, "EVENTUAL", "set a " + std::string(10'000, 'v')) == "+OK\r\n");
  cluster.crash(*follower);
  follower->disk->lose_power();
  cluster.start(*follower);
  cluster.heal();
  isolate(leader);
  pass_ms(100);
  BOOST_TEST(call(third, "EVENTUAL", "exists a").starts_with("-NOREPLICAS"));
  cluster.heal();
  pass_ms(100);
  BOOST_TEST(call(third, "EVENTUAL", "exists a") == ":1\r\n");
}

// The nearest replica refuses writes until it is rebuilt, and its refusals are delayed beyond that.
BOOST_AUTO_TEST_CASE(forwarder_keeps_the_order_of_a_chain_with_refusals) {
  const auto counts_in_order = [](int gap_ms) {
    Nodes nodes;
    SimulatedNode& nearest = *nodes.cluster.homes()[0];
    nodes.cluster.crash(nearest);
    nodes.cluster.replace_disk(nearest);
    nodes.cluster.mute(nearest, 0, 300 * consensus::kMillisecond);
    nodes.cluster.start(nearest);
    nodes.pass_ms(200);
    nodes.cluster.stall_one_way(nearest, *nodes.fallback, 900 * consensus::kMillisecond);
    for (int elapsed_ms = 0; elapsed_ms < 1200; elapsed_ms += gap_ms) {
      nodes.send(nodes.fallback, "LOCAL", "incr n");
      nodes.pass_ms(gap_ms);
    }
    int count = 0;
    nodes.await(nodes.replies.back());
    return std::ranges::all_of(nodes.replies,
                               [&](auto& reply) { return reply == ':' + std::to_string(++count) + "\r\n"; });
  };
  for (const int gap_ms : {3, 20, 70}) BOOST_TEST(counts_in_order(gap_ms));
  const ActiveMutant mutant(ForwarderMutant::kIgnoresChains);
  BOOST_TEST(!counts_in_order(20));
}

BOOST_FIXTURE_TEST_CASE(shard_set_creates_a_replica_once_the_disk_has_space, Nodes) {
  cluster.crash(*follower);
  cluster.replace_disk(*follower);
  cluster.start(*follower);
  follower->disk->fail_commits(0, 3);
  wait([this] { return follower->member() != nullptr && call(follower, "LOCAL", "exists ready") == ":1\r\n"; });
}

BOOST_AUTO_TEST_CASE(slot_gate_guards_the_target_until_all_workers_route_to_it) {
  struct : SimulationObserver {
    void turned(const SimulatedNode& node) override {
      const auto gate = [&node](unsigned i) -> auto& { return node.process->node().worker(i).executor().gate(); };
      if (gate(0).layout().table_epoch == gate(1).layout().table_epoch) return;
      checked = true;
      BOOST_TEST(gate(0).guards(0));
    }
    bool checked = false;
  } observer;
  SimulatedCluster::Options options{.nodes = 1, .replicas = 0};
  options.settings.shards = options.settings.io_threads = 2;
  SimulatedCluster cluster(1, options, observer);
  LayoutKeeper& layouts = cluster.interrupt(cluster.nodes()[0]).node().layouts();
  layouts.change([](auto& layout) { return layout.begin_merge(0, 1); }, 100, [](const Result<>&) {});
  BOOST_TEST((cluster.step_until([&layouts] { return !layouts.layout().transfer; }) && observer.checked));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
