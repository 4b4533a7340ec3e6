// One worker with real files and without its thread: the tests turn the loop themselves.
#include "server/node/worker/shard_lifecycle.h"

#include <sys/socket.h>
#include <unistd.h>

#include <boost/test/unit_test.hpp>
#include <filesystem>
#include <fstream>
#include <utility>

#include "cluster/membership/map_changes.h"
#include "lmdb-store/testing/store_testing.h"
#include "server/client/client_set.h"
#include "server/client/redirector.h"
#include "server/execution/executor.h"
#include "server/node/worker/peer_outbox.h"
#include "server/shard/commands/record_committer.h"
#include "server/shard/eviction/memory_budget.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(shard_lifecycle_test)

namespace {

// The keys "b" and "a" have the slots 3300 and 15495.
cluster::ShardLayout layout_with(ShardId shard_of_b) {
  cluster::ShardLayout layout{.revision = shard_of_b, .table_epoch = 1 + shard_of_b, .next_id = shard_of_b + 1};
  layout.shards = {{0, {{4000, kSlots}}}, {shard_of_b, {{0, 4000}}}};
  return layout;
}

cluster::ShardLayout merged_layout() { return {.revision = 100, .table_epoch = 100, .next_id = 100}; }

struct OneWorker {
  explicit OneWorker(const cluster::ShardLayout& layout = {}, std::optional<cluster::Nodes> nodes = std::nullopt)
      : settings(std::make_shared<Settings>(Settings{.directory = temporary.path, .cluster = std::move(nodes)})),
        directory(std::move(DataDirectory::open(temporary.path, {}).value())) {
    adopt(layout);
    for (const auto& [id, entry] : layout.shards) BOOST_REQUIRE(lifecycle.open(id).ok());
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

  void adopt(const cluster::ShardLayout& layout) {
    lifecycle.adopt_layout(std::make_shared<const cluster::ShardLayout>(layout));
  }
  bool has_files(ShardId id) const { return std::filesystem::exists(temporary.path + "/shards/" + std::to_string(id)); }
  void turn() {
    event_base_loop(base.get(), EVLOOP_ONCE | EVLOOP_NONBLOCK);
    host.clients().process_received();
    while (flush_thread.run_next() || read_pool.run_next()) {
    }
    completions.drain();
    lifecycle.turn();
    host.redirector().tick();
    host.clients().resume_connections();
    host.executor().run_ready();
    host.mailbox().run_posted();
    CHECK(journal->write().ok() && journal->sync().ok());
    host.executor().journal_advanced();
    host.executor().follow_map();
    host.clients().send(0, false, 1);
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
  NodeEnvironment environment;
  SharedClientState shared{nullptr, 1};
  PeerStates peers{{"n1", "n2", "n3"}};
  PeerOutbox outbox{peers};
  ClientHost host{shared, 0, base.get(), settings, outbox};
  ShardLifecycle lifecycle{
      host, {*directory, read_pool, flush_thread, memory, environment}, completions, [](auto&&...) {}};
  int ends[2] = {};
};

// Node n1 of three. Each of three shards has two replicas.
struct ClusterWorker : OneWorker {
  ClusterWorker()
      : OneWorker(cluster::ShardLayout::even(3),
                  cluster::Nodes{"n1", {{.name = "n1"}, {.name = "n2"}, {.name = "n3"}}}),
        map(cluster::first_map({{{"n1", 1}, {"n2", 2}, {"n3", 3}}, 2}, *settings->cluster,
                               cluster::ShardLayout::even(3))) {}

  void adopt_map() {
    BOOST_REQUIRE(host.executor().adopt_map(std::make_shared<cluster::ClusterMap>(map), 1).ok());
    adopt(map.layout);
  }

  cluster::ClusterMap map;
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(a_new_shard_opens_and_serves, OneWorker) {
  ActiveProtocol protocol;
  host.turn().set_active_protocol(protocol);
  adopt(layout_with(70));
  BOOST_TEST(ask("mset a 1 b 2") == "+OK\r\n");
  BOOST_TEST(host.executor().shard(0)->keyspace().slots().keys(0) == 1U);
  BOOST_TEST(host.executor().shard(70)->keyspace().slots().keys(0) == 1U);
  BOOST_TEST(&host.executor().shard(70)->records().evaluation().active_protocol() == &protocol);
  BOOST_TEST(ask("keys *") == "*2\r\n$1\r\nb\r\n$1\r\na\r\n");
  BOOST_TEST(ask("scan 0") == "*2\r\n$1\r\n0\r\n*2\r\n$1\r\nb\r\n$1\r\na\r\n");
  BOOST_TEST(memory->shards() == 2U);
}

BOOST_FIXTURE_TEST_CASE(a_dropped_shard_is_deleted_and_its_tasks_are_routed_again, OneWorker) {
  adopt(layout_with(1));
  BOOST_TEST(ask("set b old") == "+OK\r\n");
  adopt(layout_with(2));
  BOOST_TEST(ask("set b new") == "+OK\r\n");
  wait([this] { return !is_open(1) && !has_files(1); });
  BOOST_TEST(submit_get(1) == "$3\r\nnew\r\n");
  BOOST_TEST(!journal->kept_for(1));
  BOOST_TEST(memory->shards() == 2U);
}

BOOST_FIXTURE_TEST_CASE(a_blocked_command_follows_its_slots, OneWorker) {
  adopt(layout_with(1));
  send("blpop b 0");
  adopt(merged_layout());
  wait([this] { return !is_open(1); });
  const std::string_view words[] = {"rpush", "b", "x"};
  host.executor().submit(make_task({}, 0, {}, *find_command("rpush"), OwnedArguments(words)));
  BOOST_TEST(receive() == "*2\r\n$1\r\nb\r\n$1\r\nx\r\n");
}

BOOST_FIXTURE_TEST_CASE(closing_waits_for_a_sliced_command, OneWorker) {
  adopt(layout_with(1));
  std::string mset = "mset";
  for (int key = 1; key <= 9000; ++key) {
    mset += " {b}" + std::to_string(key) + " 1";
    if (key % 1000 == 0) BOOST_REQUIRE(ask(std::exchange(mset, "mset")) == "+OK\r\n");
  }
  send("scan 0 match {b}9000 count 10000");
  BOOST_REQUIRE(host.executor().waiting_tasks() == 1U);
  adopt(merged_layout());
  BOOST_TEST(is_open(1));
  BOOST_TEST(receive().starts_with("*2\r\n"));
  wait([this] { return !is_open(1); });
}

BOOST_FIXTURE_TEST_CASE(a_shard_that_cannot_open_refuses_commands_and_is_tried_again, OneWorker) {
  const std::string obstacle = temporary.path + "/shards/1";
  std::ofstream(obstacle) << "no directory";
  adopt(layout_with(1));
  BOOST_TEST(submit_get(1).starts_with("-TRYAGAIN"));
  BOOST_TEST(ask("set b 1").starts_with("-TRYAGAIN"));
  BOOST_TEST(memory->shards() == 1U);
  BOOST_REQUIRE(unlink(obstacle.c_str()) == 0);
  wait([this] { return is_open(1); });
  BOOST_TEST(ask("set b 1") == "+OK\r\n");
}

BOOST_FIXTURE_TEST_CASE(in_a_cluster_a_new_shard_gets_its_replica_and_a_dropped_one_closes, ClusterWorker) {
  adopt_map();
  cluster::ShardLayout layout = map.layout;
  const auto change_map = [&] {
    ++map.epoch;
    BOOST_REQUIRE(cluster::set_layout(map, layout, [](std::string_view node) { return node[1] - '0'; }).ok());
    adopt_map();
  };
  BOOST_REQUIRE(layout.begin_split(0, std::nullopt).ok());
  layout.begin_copying(100);
  change_map();
  BOOST_REQUIRE(is_open(3));
  BOOST_TEST(host.executor().shard(3)->founded_as().has_value() == (map.shards.at(3).find("n1") != nullptr));

  BOOST_REQUIRE(layout.cancel_transfer().ok());
  layout.end_transfer();
  change_map();
  wait([this] { return !is_open(3) && !has_files(3); });
  host.executor().on_leads(1, 3, 5);  // a late message
  BOOST_TEST(!host.executor().shards().leads(3));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
