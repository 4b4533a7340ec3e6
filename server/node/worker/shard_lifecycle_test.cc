// One worker with real files and without its thread: the tests turn the loop themselves.
#include "server/node/worker/shard_lifecycle.h"

#include <sys/socket.h>
#include <unistd.h>

#include <boost/test/unit_test.hpp>
#include <fstream>
#include <utility>

#include "cluster/membership/map_changes.h"
#include "lmdb-store/testing/store_testing.h"
#include "server/node/worker/peer_outbox.h"
#include "server/shard/eviction/memory_budget.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(shard_lifecycle_test)

namespace {

// The keys "b" and "a" have the slots 3300 and 15495.
SlotTable table_with(ShardId shard_of_b) {
  return SlotTable::from_ranges(2, {{shard_of_b, {0, 4000}}, {0, {4000, kSlots}}}).value();
}

struct OneWorker {
  explicit OneWorker(const SlotTable& table = {}, std::optional<cluster::Nodes> nodes = std::nullopt)
      : settings(std::make_shared<Settings>(Settings{.directory = temporary.path, .cluster = std::move(nodes)})),
        directory(std::move(DataDirectory::open(temporary.path, {table.size()}).value())) {
    lifecycle.adopt_slot_table(table);
    for (const ShardId id : table.ids()) BOOST_REQUIRE(lifecycle.open(id).ok());
    const auto replay = [](const lmdb_store::JournalEntry&) { return Result<>(); };
    const auto recovery = lmdb_store::recover_journals(directory->journal_files(), temporary.path, {}, replay);
    lmdb_store::JournalOptions options;
    options.segment_bytes = 1 << 20;
    journal = std::move(*lmdb_store::Journal::open(directory->journal_files(), temporary.path, 0, options, *recovery));
    BOOST_REQUIRE(lifecycle.start(*journal, false).ok());
    BOOST_REQUIRE(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, ends) == 0);
    host.clients().add(ends[1]);
  }
  OneWorker(const OneWorker&) = delete;
  ~OneWorker() {
    wait([this] { return completions.outstanding() == 0; });
    host.executor().clear();
    close(ends[0]);
  }

  void turn() {
    event_base_loop(base.get(), EVLOOP_ONCE | EVLOOP_NONBLOCK);
    host.clients().process_received();
    while (flush_thread.run_next() || read_pool.run_next()) {
    }
    completions.drain();
    lifecycle.turn();
    host.clients().resume_connections();
    host.executor().run_ready();
    host.mailbox().run_posted();
    CHECK(journal->write().ok() && journal->sync().ok());
    host.executor().journal_advanced();
    host.executor().follow_map();
    host.clients().send(0, false);
    host.executor().turn(wall_ms());
    host.turn().end();
  }
  void wait(absl::FunctionRef<bool()> condition) {
    for (const int64_t deadline_ms = monotonic_ms() + 60'000; !condition(); turn()) CHECK(monotonic_ms() < deadline_ms);
  }
  void send(const std::string& command) {
    const std::string line = command + "\r\n";
    BOOST_REQUIRE(write(ends[0], line.data(), line.size()) == std::ssize(line));
    turn();
  }
  std::string receive() {
    char bytes[4096];
    ssize_t size = 0;
    wait([&] { return (size = read(ends[0], bytes, sizeof bytes)) > 0; });
    return {bytes, static_cast<size_t>(size)};
  }
  std::string ask(const std::string& command) {
    send(command);
    return receive();
  }
  // As another worker would, which may have another table.
  std::string submit_get(ShardId shard) {
    const std::string_view words[] = {"get", "b"};
    auto task = make_task({}, shard, {}, *find_command("get"), OwnedArguments(words));
    std::string reply;
    task->on_done = [&reply](ClientHost&, Task&, std::string_view bytes) { reply = bytes; };
    host.executor().submit(std::move(task));
    wait([&reply] { return !reply.empty(); });
    return reply;
  }
  bool is_open(ShardId id) { return host.executor().shard(id) != nullptr; }

  lmdb_store::TemporaryDirectory temporary;
  SettingsSnapshot settings;
  std::unique_ptr<DataDirectory> directory;
  std::unique_ptr<event_base, void (*)(event_base*)> base{event_base_new(), &event_base_free};
  lmdb_store::Completions completions{[] {}};
  lmdb_store::ReadPool read_pool{lmdb_store::WithoutThreads{}};
  lmdb_store::FlushThread flush_thread{lmdb_store::WithoutThreads{}};
  std::shared_ptr<MemoryBudget> memory = std::make_shared<MemoryBudget>();
  std::unique_ptr<lmdb_store::Journal> journal;
  SharedClientState shared{nullptr, 1};
  PeerStates peers{{"n1", "n2", "n3"}};
  PeerOutbox outbox{peers};
  ClientHost host{shared, 0, base.get(), settings, outbox};
  ShardLifecycle lifecycle{host, {*directory, read_pool, flush_thread, memory}, completions, [](auto&&...) {}};
  int ends[2] = {};
};

// Node n1 of three. Each of three shards has two replicas.
struct ClusterWorker : OneWorker {
  ClusterWorker()
      : OneWorker(SlotTable::even(3), cluster::Nodes{"n1", {{.name = "n1"}, {.name = "n2"}, {.name = "n3"}}}),
        map(cluster::first_map({{{"n1", 1}, {"n2", 2}, {"n3", 3}}, 2}, *settings->cluster, 3)) {}

  void place_last_shard(const cluster::ReplicaSet& replicas) {
    map.shards[2].replicas = map.shards[2].target = replicas;
    BOOST_REQUIRE(host.executor().adopt_map(std::make_shared<cluster::ClusterMap>(map), 1).ok());
  }

  cluster::ClusterMap map;
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(a_new_shard_opens_and_serves, OneWorker) {
  lifecycle.set_protocol_version(kQuorumProtocol);
  lifecycle.adopt_slot_table(table_with(70));
  BOOST_TEST(ask("mset a 1 b 2") == "+OK\r\n");
  BOOST_TEST(host.executor().shard(0)->keyspace().slots().keys(0) == 1U);
  BOOST_TEST(host.executor().shard(70)->keyspace().slots().keys(0) == 1U);
  BOOST_TEST(host.executor().shard(70)->protocol_version() == kQuorumProtocol);
  BOOST_TEST(ask("keys *") == "*2\r\n$1\r\nb\r\n$1\r\na\r\n");
  BOOST_TEST(ask("scan 0") == "*2\r\n$16\r\n" + std::to_string(uint64_t{4000} << 39) + "\r\n*1\r\n$1\r\nb\r\n");
  BOOST_TEST(memory->shards() == 2U);
}

BOOST_FIXTURE_TEST_CASE(a_shard_closes_and_opens_again_with_its_keys, OneWorker) {
  lifecycle.adopt_slot_table(table_with(1));
  BOOST_TEST(ask("set b old") == "+OK\r\n");
  lifecycle.adopt_slot_table(table_with(2));
  BOOST_TEST(is_open(1), "until it is flushed");
  BOOST_TEST(submit_get(1) == "-TRYAGAIN shard 1 is not open on this node\r\n");
  wait([this] { return !is_open(1); });
  BOOST_TEST(submit_get(1).starts_with("-TRYAGAIN"));
  BOOST_TEST(!journal->kept_for(1));
  BOOST_TEST(memory->shards() == 2U);
  BOOST_TEST(ask("get b") == "$-1\r\n");

  lifecycle.adopt_slot_table(table_with(1));
  BOOST_TEST(ask("append b er") == ":5\r\n");
  BOOST_TEST(submit_get(1) == "$5\r\nolder\r\n");
}

BOOST_FIXTURE_TEST_CASE(closing_ends_blocked_commands, OneWorker) {
  lifecycle.adopt_slot_table(table_with(1));
  send("blpop b 0");
  lifecycle.adopt_slot_table({});
  BOOST_TEST(receive().starts_with("-TRYAGAIN"));
  wait([this] { return !is_open(1); });
  BOOST_TEST(ask("rpush b x") == ":1\r\n");
}

BOOST_FIXTURE_TEST_CASE(closing_waits_for_a_sliced_command, OneWorker) {
  lifecycle.adopt_slot_table(table_with(1));
  std::string mset = "mset";
  for (int key = 1; key <= 9000; ++key) {
    mset += " {b}" + std::to_string(key) + " 1";
    if (key % 1000 == 0) BOOST_REQUIRE(ask(std::exchange(mset, "mset")) == "+OK\r\n");
  }
  send("scan 0 match {b}9000 count 10000");
  BOOST_REQUIRE(host.executor().waiting_tasks() == 1U);
  lifecycle.adopt_slot_table({});
  BOOST_TEST(receive().ends_with("*1\r\n$7\r\n{b}9000\r\n"));
  wait([this] { return !is_open(1); });
}

BOOST_FIXTURE_TEST_CASE(a_shard_that_cannot_open_refuses_commands_and_is_tried_again, OneWorker) {
  const std::string obstacle = temporary.path + "/shards/1";
  std::ofstream(obstacle) << "no directory";
  lifecycle.adopt_slot_table(table_with(1));
  BOOST_TEST(submit_get(1).starts_with("-TRYAGAIN"));
  BOOST_TEST(ask("set b 1").starts_with("-TRYAGAIN"));
  BOOST_TEST(memory->shards() == 1U);
  BOOST_REQUIRE(unlink(obstacle.c_str()) == 0);
  wait([this] { return is_open(1); });
  BOOST_TEST(ask("set b 1") == "+OK\r\n");
}

BOOST_FIXTURE_TEST_CASE(in_a_cluster_a_shard_closes_after_its_replica_has_moved_away, ClusterWorker) {
  place_last_shard({{"n1"}, {"n2"}});
  lifecycle.adopt_slot_table(SlotTable::even(2));
  for (int i = 0; i < 20; ++i) turn();
  BOOST_REQUIRE(is_open(2));
  place_last_shard({{"n2"}, {"n3"}});
  wait([this] { return !is_open(2); });
  host.executor().on_leads(1, 2, 5);  // a late message
  BOOST_TEST(!host.executor().shards().leads(2));

  place_last_shard({{"n1", true, 9}, {"n2"}});
  lifecycle.adopt_slot_table(SlotTable::even(3));
  BOOST_REQUIRE(is_open(2));
  BOOST_TEST(host.executor().shard(2)->founded_as().has_value());
  BOOST_TEST(!host.executor().shards().held_elsewhere(2));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
