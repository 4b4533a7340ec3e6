// ReplicaView, ReplicaClocks, ReplicaDriver and ReplicaControl, on the only voter of a group.
#include <boost/test/unit_test.hpp>

#include "base/clock.h"
#include "server/shard/shard.h"
#include "server/testing/single_node_parts.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(replica_parts_test)

namespace {

constexpr LogId kRaftLog{LogId::kAgreedBit | 1};

struct WithoutReplica {
  WithoutReplica() {
    const auto to_nobody = [](std::string_view) -> resp::OutputBuffer* { return nullptr; };
    const Shard::Services services{
        .read_pool = pool, .flush_thread = thread, .completions = completions, .to_node = to_nobody, .platform = disk};
    shard = std::move(Shard::open(0, "data/shard", services, {.group = Shard::GroupOptions{}}).value());
    BOOST_REQUIRE(disk.journals().start().ok() && shard->start(disk.journals().journal()).ok());
  }

  SimulatedDisk disk{1};
  lmdb_store::Completions completions{[] {}};
  lmdb_store::ReadPool pool{lmdb_store::WithoutThreads{}};
  lmdb_store::FlushThread thread{lmdb_store::WithoutThreads{}};
  std::unique_ptr<Shard> shard;
};

struct OnlyVoter : WithoutReplica {
  OnlyVoter() {
    BOOST_REQUIRE(shard->found(1, kRaftLog, consensus::Configuration({{1, "n1"}})).ok());
    while (!shard->replica().can_propose()) iterate();
  }

  void iterate() {
    shard->driver().tick(boot_ns());
    BOOST_REQUIRE(disk.journals().journal().write().ok() && disk.journals().journal().sync().ok());
    shard->driver().journal_advanced(boot_ns());
  }
  TaskOutcome set(Level level) {
    TestCall command({"set", "k", "v"});
    return shard->commands().run(command.call, level).outcome;
  }
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(without_a_replica_nothing_holds_and_inputs_are_dropped, WithoutReplica) {
  const ReplicaView replica = shard->replica();
  BOOST_TEST(
      !(replica.exists() || replica.leads() || replica.can_propose() || replica.votes() || replica.is_complete()));
  BOOST_TEST((replica.leader().empty() && !replica.applied_voters() && !replica.has_pending_write(0, "k")));
  BOOST_TEST((shard->clocks().has_applied({}) && !shard->clocks().has_applied(Clock{{kRaftLog, 1}})));
  BOOST_TEST((!shard->clocks().unsettled_own_write() && shard->clocks().writes_held_only_here() == 0));
  const std::string_view malformed[] = {kWritersMessage};
  BOOST_TEST(shard->driver().receive("n2", malformed, boot_ns()).ok());
  BOOST_TEST(shard->driver().next_deadline() == INT64_MAX);
}

BOOST_FIXTURE_TEST_CASE(a_strong_write_is_pending_until_the_driver_commits_it, OnlyVoter) {
  const ReplicaView replica = shard->replica();
  BOOST_TEST((replica.leader() == "n1" && replica.votes() && replica.leads_in(replica.raft().term())));
  BOOST_TEST(replica.applied_voters().value() == std::vector<std::string>{"n1"});
  const consensus::Index before = replica.applied_index();
  BOOST_TEST((set(Level::kStrong) == TaskOutcome::kHeld));
  BOOST_TEST(replica.has_pending_write(0, "k"));
  iterate();
  BOOST_TEST(!replica.has_pending_write(0, "k"));
  BOOST_TEST(shard->clocks().visible_at(Level::kStrong)[kRaftLog] == before + 1);
}

BOOST_FIXTURE_TEST_CASE(a_weak_write_is_visible_at_strong_once_it_has_settled, OnlyVoter) {
  const ReplicaClocks clocks = shard->clocks();
  BOOST_TEST((set(Level::kLocal) == TaskOutcome::kDone));
  const Dot write = clocks.unsettled_own_write().value();
  BOOST_TEST((clocks.has_buffered_writes() && clocks.writes_held_only_here() == 1));
  BOOST_TEST((clocks.visible_at(Level::kLocal).covers(write) && !clocks.visible_at(Level::kStrong).covers(write)));
  BOOST_TEST(!clocks.has_settled(clocks.held_writes()));
  const consensus::Index index = shard->control().settle_applied(boot_ns()).value();
  while (shard->replica().applied_index() < index) iterate();
  BOOST_TEST((clocks.visible_at(Level::kStrong).covers(write) && clocks.has_settled(clocks.held_writes())));
  BOOST_TEST((!clocks.unsettled_own_write() && clocks.writes_held_only_here() == 0));
}

BOOST_FIXTURE_TEST_CASE(a_transfer_needs_a_replica_on_that_node, OnlyVoter) {
  BOOST_TEST(shard->control().transfer_leadership("n1", boot_ns()).ok());
  BOOST_TEST(shard->control().transfer_leadership("n2", boot_ns()).error().message.starts_with("ERR "));
  BOOST_TEST(shard->replica().can_propose());
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
