#include "server/replication/raft/replica.h"

#include <algorithm>
#include <boost/test/unit_test.hpp>
#include <map>
#include <memory>
#include <string>
#include <vector>

#include "base/random.h"
#include "base/random_testing.h"
#include "consensus/testing/journal_testing.h"
#include "lmdb-store/testing/journal_testing.h"
#include "server/replication/raft/vote_file.h"

namespace capstan {

using consensus::Index;
using consensus::kMillisecond;
using consensus::Parcel;
using consensus::PeerId;
using consensus::Time;

BOOST_AUTO_TEST_SUITE(replica_test)

namespace {

constexpr ShardId kShard = 7;

// Three nodes with journals that can lose power, and a wire between them. What they apply are records, in order.
struct World {
  struct Node {
    explicit Node(uint64_t disk_seed) : disk(disk_seed) {}
    lmdb_store::TestNode disk;
    std::unique_ptr<Replica> replica;  // nullptr: it is down
    std::vector<std::string> applied;
    size_t checked = 0;  // of them
    uint64_t lives = 0;
  };

  explicit World(uint64_t its_seed = 1) : seed(its_seed) {
    for (const PeerId peer : {1, 2, 3}) {
      nodes.try_emplace(peer, seed * 10 + peer);
      start(peer);
    }
  }

  // Recovers what its journal has; nothing of the state was flushed.
  void start(PeerId peer) {
    Node& node = nodes.at(peer);
    node.disk.options.segment_bytes = 256 * 1024;
    BOOST_REQUIRE(node.disk.start().ok());
    const consensus::Configuration three({{1, "n1"}, {2, "n2"}, {3, "n3"}});
    RaftRecovery recovery(consensus::Log::Base{0, 0, three});
    for (const lmdb_store::TestEntry& entry : node.disk.recovered) {
      if (entry.shard != kShard) continue;
      BOOST_REQUIRE(recovery.replay(entry.type, entry.position, entry.payload).ok());
    }
    consensus::Options options;
    options.self = peer;
    node.applied.clear();
    node.checked = 0;
    Replica::Services services{
        node.disk.journal(),
        [this](const consensus::Message& message) { wire.emplace_back(message); },
        [&node](Index index, const consensus::Entry& entry) {
          BOOST_REQUIRE_EQUAL(index, node.applied.size() + 1);
          node.applied.emplace_back(entry.record);
          return true;
        },
        [](Index) { return std::string("-"); },
        [](Index, std::string_view) { return true; },
        pinned_bytes,
    };
    if (vote_files) {
      services.vote_file = std::make_shared<VoteFile>(node.disk.files, "data/journal", peer);
    }
    node.replica = std::make_unique<Replica>(kShard, options, std::move(services), recovery.take(), 0,
                                             seed * 1000 + peer * 100 + ++node.lives, now);
  }
  // The process ends and with it what it had not written; without power also what was not synced.
  void stop(PeerId peer, bool power_fails) {
    Node& node = nodes.at(peer);
    node.replica.reset();
    node.disk.stop();
    if (power_fails) node.disk.files.lose_power();
  }

  // After a power loss, and without the segments that were prepared.
  void restart_without_room(PeerId peer) {
    stop(peer, true);
    auto& files = nodes.at(peer).disk.files;
    files.set_capacity(1);
    std::vector<std::string> segments = files.paths();
    std::erase_if(segments, [](const std::string& path) { return !path.ends_with(".wal"); });
    for (size_t i = 1; i < segments.size(); ++i) BOOST_REQUIRE(files.unlink(segments[i]).ok());
    start(peer);
    BOOST_REQUIRE_EQUAL(nodes.at(peer).disk.journal().room(), 0u);
  }

  // One turn of everybody's loop.
  void turn(bool sync = true) {
    now += kMillisecond;
    std::vector<Parcel> parcels;
    parcels.swap(wire);
    for (const Parcel& parcel : parcels) {
      Node& to = nodes.at(parcel.head.to);
      if (to.replica) to.replica->receive(parcel.view(), now);
    }
    for (auto& [peer, node] : nodes) {
      if (!node.replica) continue;
      node.replica->group().tick(now);
      node.replica->end_turn(now);
      BOOST_REQUIRE(node.disk.journal().write().ok());
      if (sync && node.replica->awaits_sync()) BOOST_REQUIRE(node.disk.journal().sync().ok());
      node.replica->journal_advanced(now);
    }
  }
  template <typename Condition>
  bool run_until(Condition&& condition) {
    for (int i = 0; i < 5000 && !condition(); ++i) turn();
    return condition();
  }
  PeerId leader() {
    PeerId found = 0;
    for (auto& [peer, node] : nodes) {
      if (node.replica && node.replica->group().leads()) {
        if (found == 0 || nodes.at(found).replica->group().term() < node.replica->group().term()) found = peer;
      }
    }
    return found;
  }
  Replica& at(PeerId peer) { return *nodes.at(peer).replica; }
  bool all_applied(const std::string& record) {
    return std::all_of(nodes.begin(), nodes.end(), [&](const auto& each) {
      const std::vector<std::string>& applied = each.second.applied;
      return std::find(applied.begin(), applied.end(), record) != applied.end();
    });
  }

  uint64_t seed;
  bool vote_files = false;
  uint64_t pinned_bytes = seed % 2 == 0 ? 0 : UINT64_MAX;
  Time now = 1000 * kMillisecond;
  std::map<PeerId, Node> nodes;
  std::vector<Parcel> wire;
};

}  // namespace

BOOST_AUTO_TEST_CASE(three_elect_a_leader_and_apply_what_it_proposes) {
  World world;
  BOOST_REQUIRE(world.run_until([&] { return world.leader() != 0; }));
  const auto index = world.at(world.leader()).propose("hello", world.now);
  BOOST_REQUIRE(index.has_value());
  BOOST_TEST(world.run_until([&] { return world.all_applied("hello"); }));
  for (auto& [peer, node] : world.nodes) BOOST_TEST(node.applied.at(*index - 1) == "hello");
}

// More than the journals prepare ahead, of which some have less left than others.
BOOST_AUTO_TEST_CASE(an_entry_of_several_segments_commits) {
  World world;
  BOOST_REQUIRE(world.run_until([&] { return world.leader() != 0; }));
  for (const size_t size : {size_t{100'000}, size_t{600'000}, size_t{1'500'000}}) {
    const std::string record(size, 'x');
    BOOST_REQUIRE(world.at(world.leader()).propose(record, world.now).has_value());
    BOOST_TEST(world.run_until([&] { return world.all_applied(record); }), size << " bytes");
  }
}

// A client would be told that the disk is full.
BOOST_AUTO_TEST_CASE(a_leader_waits_for_segments) {
  World world;
  BOOST_REQUIRE(world.run_until([&] { return world.leader() != 0; }));
  Replica& leader = world.at(world.leader());
  for (int i = 0; i < 40; ++i) {
    BOOST_REQUIRE(leader.propose(std::to_string(i) + std::string(50'000, 'x'), world.now).has_value());
  }
  BOOST_TEST(world.run_until([&] { return world.all_applied("39" + std::string(50'000, 'x')); }));
}

BOOST_AUTO_TEST_CASE(nothing_commits_before_it_is_durable) {
  World world;
  BOOST_REQUIRE(world.run_until([&] { return world.leader() != 0 && world.all_applied("-"); }));
  const PeerId leader = world.leader();
  const auto index = world.at(leader).propose("not yet", world.now);
  for (int i = 0; i < 50; ++i) world.turn(false);
  BOOST_TEST(world.at(leader).group().leads());
  BOOST_TEST(world.at(leader).applied() < *index);
  BOOST_TEST(world.at(leader).awaits_sync());
  BOOST_TEST(world.run_until([&] { return world.all_applied("not yet"); }));
}

BOOST_AUTO_TEST_CASE(what_was_committed_outlives_the_power_of_all) {
  World world;
  BOOST_REQUIRE(world.run_until([&] { return world.leader() != 0; }));
  world.at(world.leader()).propose("kept", world.now);
  BOOST_REQUIRE(world.run_until([&] { return world.all_applied("kept"); }));
  for (const PeerId peer : {1, 2, 3}) world.stop(peer, true);
  world.wire.clear();
  for (const PeerId peer : {1, 2, 3}) world.start(peer);
  BOOST_TEST(!world.all_applied("kept"), "nobody knows yet what is committed");
  BOOST_TEST(world.run_until([&] { return world.all_applied("kept"); }));
}

// The worker's other shards go on writing entries of that size while a majority of this one is away.
void keep_open(const std::string& open, int entries, size_t entry_bytes, uint64_t most) {
  World world;
  world.pinned_bytes = 1 << 20;
  world.stop(1, false);
  world.start(1);
  BOOST_REQUIRE(world.run_until([&] { return world.leader() != 0 && world.all_applied("-"); }));
  BOOST_REQUIRE(world.run_until([&] {
    if (const PeerId leader = world.leader(); leader > 1) {
      static_cast<void>(world.at(leader).group().transfer(1, world.now));  // refused while one is under way
    }
    return world.leader() == 1 && world.at(1).propose(open, world.now).has_value();
  }));
  for (const PeerId peer : {2, 3}) world.stop(peer, true);
  lmdb_store::Journal& journal = world.nodes.at(1).disk.journal();
  const std::string entry(entry_bytes, 'x');
  for (int i = 0; i < entries; ++i) {
    BOOST_REQUIRE(journal.append(9, kShard + 1, entry).ok());
    journal.release(kShard + 1, journal.end());
    world.turn();
    BOOST_REQUIRE(journal.sync().ok());
    // What a flush that begins now releases.
    journal.release(kShard, world.at(1).flushable_position());
    BOOST_REQUIRE(journal.bytes_in_use() < most);
  }
  for (const PeerId peer : {2, 3}) world.start(peer);
  BOOST_REQUIRE(world.run_until(
      [&] { return world.leader() != 0 && world.at(world.leader()).propose("the last", world.now).has_value(); }));
  BOOST_TEST(world.run_until([&] { return world.all_applied("the last"); }));
}

BOOST_AUTO_TEST_CASE(what_nobody_commits_does_not_keep_the_journal) {
  keep_open("open", 2000, 10'000, uint64_t{4} << 20);
  keep_open(std::string(3 << 20, 'x'), 1500, 100'000, uint64_t{70} << 20);  // it is proposed twice
}

BOOST_AUTO_TEST_CASE(a_leader_whose_disk_is_full_hands_over) {
  World world;
  BOOST_REQUIRE(world.run_until([&] { return world.leader() != 0; }));
  const PeerId first = world.leader();
  world.nodes.at(first).disk.files.set_capacity(1);
  int proposed = 0;
  BOOST_TEST(world.run_until([&] {
    if (world.leader() == first) {
      world.at(first).propose("record " + std::to_string(++proposed) + std::string(500, '.'), world.now);
    }
    return world.leader() != 0 && world.leader() != first;
  }));
  const std::string after = "after";
  BOOST_REQUIRE(world.run_until([&] { return world.at(world.leader()).propose(after, world.now).has_value(); }));
  const PeerId second = world.leader();
  BOOST_TEST(world.run_until([&] {
    const auto& applied = world.nodes.at(second).applied;
    return std::find(applied.begin(), applied.end(), after) != applied.end();
  }));
  // It follows, and takes what it lacks once there is space.
  BOOST_TEST(world.at(first).group().leader() == second);
  world.nodes.at(first).disk.files.set_capacity(UINT64_MAX);
  world.nodes.at(first).disk.journal().drop_spares();  // in place of the pool's thread, which tries again by itself
  BOOST_TEST(world.run_until([&] { return world.all_applied(after); }));
}

// They hold the same data, so they are full together. Reads go on.
BOOST_AUTO_TEST_CASE(where_all_disks_are_full_the_leader_stays) {
  World world;
  BOOST_REQUIRE(world.run_until([&] { return world.leader() != 0; }));
  for (auto& [peer, node] : world.nodes) node.disk.files.set_capacity(1);
  const PeerId leader = world.leader();
  BOOST_REQUIRE(world.run_until(
      [&] { return !world.at(leader).propose(std::string(5000, '.'), world.now) && world.leader() == leader; }));
  int serving = 0;
  constexpr int kTurns = 30'000;
  for (int i = 0; i < kTurns; ++i) {
    world.turn();
    const consensus::Group& group = world.at(leader).group();
    serving += group.leads() && group.transferring_to() == consensus::kNoPeer ? 1 : 0;
  }
  BOOST_TEST(serving > kTurns * 3 / 4);
  world.stop(leader, false);
  const auto serves_again = [&] {
    if (world.leader() == 0) return false;
    const consensus::Group& group = world.at(world.leader()).group();
    return group.commit() == group.log().last();
  };
  BOOST_TEST(world.run_until(serves_again), "another one takes its place");
}

BOOST_AUTO_TEST_CASE(votes_need_no_room_and_survive_a_power_loss) {
  World world;
  world.vote_files = true;
  BOOST_REQUIRE(world.run_until([&] { return world.all_applied("-"); }));
  for (int round = 0; round < 3; ++round) {
    for (const PeerId peer : {1, 2, 3}) {
      const consensus::HardState before = world.at(peer).group().hard_state();
      world.restart_without_room(peer);
      BOOST_TEST((world.at(peer).group().hard_state() == before));
    }
    BOOST_REQUIRE(world.run_until([&] { return world.leader() != 0; }));
  }
  // The leader has no entry of its term, and hands over to a node that has space again.
  const PeerId full = world.leader();
  for (auto& [peer, node] : world.nodes) node.disk.files.set_capacity(peer == full ? 1 : UINT64_MAX);
  BOOST_REQUIRE(
      world.run_until([&] { return world.leader() != 0 && world.at(world.leader()).propose("after", world.now); }));
  world.nodes.at(full).disk.files.set_capacity(UINT64_MAX);
  BOOST_REQUIRE(world.run_until([&] { return world.all_applied("after"); }));
  world.vote_files = false;  // the journal has the term before its entries
  world.stop(full, true);
  world.start(full);
}

BOOST_AUTO_TEST_CASE(entries_are_not_resent_to_a_full_follower) {
  World world;
  BOOST_REQUIRE(world.run_until([&] { return world.all_applied("-"); }));
  const PeerId full = world.leader() % 3 + 1;
  world.restart_without_room(full);
  BOOST_REQUIRE(world.at(world.leader()).propose("refused", world.now));
  size_t sent = 0;
  for (int i = 0; i < 2000; ++i) {
    world.turn();
    for (const Parcel& parcel : world.wire) sent += parcel.head.to == full ? parcel.view().entries.size() : 0;
  }
  BOOST_TEST((sent >= 1 && sent <= 3), sent);
  world.nodes.at(full).disk.files.set_capacity(UINT64_MAX);
  BOOST_REQUIRE(world.at(full).make_room());
  BOOST_TEST(world.run_until([&] { return world.all_applied("refused"); }));
}

// It begins without any room, where the group's next term would have to be written.
BOOST_AUTO_TEST_CASE(a_node_that_starts_on_a_full_disk_outlives_an_election) {
  World world;
  BOOST_REQUIRE(world.run_until([&] { return world.leader() != 0; }));
  const PeerId first = world.leader();
  const PeerId full = first % 3 + 1;
  const PeerId second = full % 3 + 1;
  world.restart_without_room(full);
  BOOST_REQUIRE(world.at(first).group().transfer(second, world.now).ok());
  BOOST_REQUIRE(world.run_until([&] { return world.leader() == second; }));
  const std::string after = "after";
  BOOST_REQUIRE(world.run_until([&] { return world.at(second).propose(after, world.now).has_value(); }));
  for (int i = 0; i < 1000; ++i) world.turn();
  BOOST_TEST(!world.all_applied(after));
  world.nodes.at(full).disk.files.set_capacity(UINT64_MAX);
  BOOST_TEST(world.run_until([&] { return world.all_applied(after); }));
}

namespace {

// The only voter of its group.
std::unique_ptr<Replica> lone_voter(ShardId shard, lmdb_store::Journal& journal, Time now) {
  RaftRecovery recovery(consensus::Log::Base{0, 0, consensus::Configuration({{1, "n1"}})});
  consensus::Options options;
  options.self = 1;
  Replica::Services services{
      journal,
      [](const consensus::Message&) {},
      [](Index, const consensus::Entry&) { return true; },
      [](Index) { return std::string("-"); },
      [](Index, std::string_view) { return true; },
  };
  return std::make_unique<Replica>(shard, options, std::move(services), recovery.take(), 0, shard, now);
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_lone_voter_that_starts_on_a_full_disk_leads_when_there_is_room) {
  lmdb_store::TestNode disk(1);
  disk.files.set_capacity(1);
  BOOST_REQUIRE(disk.start().ok());
  Time now = 1000 * kMillisecond;
  std::unique_ptr<Replica> replica = lone_voter(kShard, disk.journal(), now);
  const auto turn = [&] {
    now += kMillisecond;
    replica->group().tick(now);
    replica->end_turn(now);
    BOOST_REQUIRE(disk.journal().write().ok());
    BOOST_REQUIRE(disk.journal().sync().ok());
    replica->journal_advanced(now);
  };
  for (int i = 0; i < 5000; ++i) turn();
  BOOST_TEST(!replica->group().leads());
  disk.files.set_capacity(UINT64_MAX);
  BOOST_REQUIRE(replica->make_room());
  for (int i = 0; i < 5000 && !replica->group().leads(); ++i) turn();
  BOOST_TEST(replica->group().leads());
  replica.reset();
  disk.stop();
}

BOOST_AUTO_TEST_CASE(a_rebuilt_replica_that_starts_on_a_full_disk_journals_its_base_later) {
  lmdb_store::TestNode disk(1);
  disk.files.set_capacity(1);
  BOOST_REQUIRE(disk.start().ok());
  consensus::Options options;
  options.self = 1;
  const consensus::Log::Base base{5, 2, consensus::Configuration({{1, "n1"}, {2, "n2"}})};
  Replica replica(kShard, options, {disk.journal(), {}, {}, {}, {}}, {{2, 0}, consensus::Log(base), 5, true}, 0, 1, 0);
  replica.end_turn(0);
  BOOST_TEST(!replica.awaits_sync());
  disk.files.set_capacity(UINT64_MAX);
  replica.end_turn(0);
  BOOST_TEST(replica.awaits_sync());
}

BOOST_AUTO_TEST_CASE(the_shards_of_a_worker_share_the_room_that_a_full_disk_leaves) {
  lmdb_store::TestNode disk(1);
  disk.options.segment_bytes = 256 * 1024;
  BOOST_REQUIRE(disk.start().ok());
  Time now = 1000 * kMillisecond;
  std::vector<std::unique_ptr<Replica>> replicas;
  for (ShardId shard = 0; shard < 3; ++shard) replicas.push_back(lone_voter(shard, disk.journal(), now));
  const std::string record(20'000, '.');
  int accepted = 0;
  int refused = 0;
  for (int turn = 0; turn < 2000; ++turn) {
    now += kMillisecond;
    if (turn == 1000) disk.files.set_capacity(1);
    for (const auto& replica : replicas) {
      replica->group().tick(now);
      for (int i = 0; turn >= 1000 && i < 10; ++i) ++(replica->propose(record, now) ? accepted : refused);
    }
    for (const auto& replica : replicas) replica->end_turn(now);
    BOOST_REQUIRE(disk.journal().write().ok());
    BOOST_REQUIRE(disk.journal().sync().ok());
    for (const auto& replica : replicas) replica->journal_advanced(now);
  }
  BOOST_TEST(accepted > 0);
  BOOST_TEST(refused > 0);
  replicas.clear();
  disk.stop();
}

// Restarts and losses of power at any time: what a leader saw committed is in everybody's state, once and in its place.
BOOST_AUTO_TEST_CASE(what_was_committed_stays_through_restarts_and_losses_of_power) {
  with_new_seeds(30, [](uint64_t seed) {
    BOOST_TEST_CONTEXT("seed " << seed) {
      World world(seed);
      Random random(seed);
      std::vector<std::string> committed;  // as the first who applied it did
      int proposed = 0;
      for (int step = 0; step < 3000; ++step) {
        world.turn(!random.chance(0.3));
        const PeerId peer = 1 + random.below(3);
        World::Node& node = world.nodes.at(peer);
        if (!node.replica) {
          if (random.chance(0.05)) world.start(peer);
        } else if (random.chance(0.003)) {
          world.stop(peer, random.chance(0.5));
        }
        if (random.chance(0.1)) world.wire.clear();  // the network loses all of it
        if (const PeerId leader = world.leader(); leader != 0 && random.chance(0.5)) {
          world.at(leader).propose("record " + std::to_string(++proposed) + std::string(random.below(300), '.'),
                                   world.now);
        }
        for (auto& [each, its] : world.nodes) {
          for (size_t& i = its.checked; i < its.applied.size(); ++i) {
            if (i == committed.size()) committed.push_back(its.applied[i]);
            BOOST_REQUIRE_EQUAL(its.applied[i], committed[i]);
          }
        }
      }
      for (auto& [peer, node] : world.nodes) {
        if (!node.replica) world.start(peer);
      }
      BOOST_REQUIRE(world.run_until(
          [&] { return world.leader() != 0 && world.at(world.leader()).propose("the last", world.now).has_value(); }));
      BOOST_REQUIRE(world.run_until([&] { return world.all_applied("the last"); }));
      for (const auto& [peer, node] : world.nodes) {
        BOOST_REQUIRE(node.applied.size() > committed.size());
        BOOST_REQUIRE(std::equal(committed.begin(), committed.end(), node.applied.begin()));
      }
      BOOST_REQUIRE(committed.size() > 10u);
    }
  });
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
