// Coordinators and responders of several replicas against each other, on links that delay and break.
#include "quorum/quorums/coordinator.h"

#include <boost/test/unit_test.hpp>
#include <deque>
#include <functional>
#include <list>
#include <map>

#include "base/random.h"
#include "quorum/quorums/responder.h"
#include "quorum/testing/oracle/state.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(coordinator_test)

namespace {

using Status = QuorumStatus::State;
constexpr Quorum kMajority{Quorum::Kind::kQuorum};
constexpr LogId kRaftLog{LogId::kAgreedBit | 5};

template <typename Message>
Message over_the_wire(const Message& message) {
  std::string bytes;
  Encoder out(bytes);
  message.encode(out);
  Decoder in(bytes);
  Message decoded = Message::decode(in);
  CHECK(in.done());
  return decoded;
}

PreferenceList list_of(uint32_t size, NodeIndex self, uint32_t east = 3) {
  std::vector<PreferenceList::Member> members;
  for (NodeIndex node = 0; node < size; ++node)
    members.push_back({std::to_string(node), node < east ? "east" : "west"});
  return {members, size, std::to_string(self)};
}

// Records reach a replica only when it asks for them, or by spread().
struct Replicas {
  struct Node final : QuorumHost {
    Node(Replicas& its_cluster, PreferenceList list) : cluster(its_cluster), nodes(std::move(list)) {}
    ReplicaState state() const override { return replica_state; }
    Clock applied() const override { return data.applied(); }
    bool has_applied(const Clock& clock) const override { return data.applied().covers(clock); }
    Clock raft_tail(int64_t time_ms) const override { return time_ms < current_ms ? Clock() : tail; }
    bool reaches_voters() const override { return cluster.has_voters; }
    std::optional<uint64_t> digest(Database database, std::string_view key) override {
      return data.digest(database, key);
    }
    bool prepare_acknowledgement() override { return is_prepared; }
    void catch_up_from(NodeIndex node) override {
      if (cluster.repairs) post(node, [this](Node& source) { cluster.spread(source, *this, SIZE_MAX); });
    }
    void send(NodeIndex node, const Probe& probe) override {
      post(node, [this, probe](Node& to) { to.responder.receive(nodes.self(), over_the_wire(probe)); });
    }
    void send(NodeIndex node, ProbeReply reply) override {
      post(node,
           [this, sent = std::move(reply)](Node& to) { to.coordinator.receive(nodes.self(), over_the_wire(sent)); });
    }
    void post(NodeIndex node, std::function<void(Node&)> message) {
      if (nodes.connected(node)) outgoing[node].push_back(std::move(message));
    }

    Replicas& cluster;
    PreferenceList nodes;
    QuorumCoordinator coordinator{nodes, *this, 7};
    QuorumResponder responder{nodes, *this};
    State data;
    ReplicaState replica_state = ReplicaState::kComplete;
    bool is_prepared = true;
    Clock tail;
    int64_t current_ms = 0;  // the tail was not acknowledged before then
    std::map<NodeIndex, std::deque<std::function<void(Node&)>>> outgoing;
  };

  explicit Replicas(uint32_t size, uint32_t east = 3) {
    for (NodeIndex node = 0; node < size; ++node) all.emplace_back(*this, list_of(size, node, east));
    heal();
  }
  void heal() {
    for (NodeIndex a = 0; a < all.size(); ++a) {
      for (NodeIndex b = 0; b < a; ++b) link(a, b, true);
    }
  }
  void link(NodeIndex a, NodeIndex b, bool up) {
    for (const auto& [from, to] : {std::pair(a, b), {b, a}}) {
      all[from].nodes.set_connected(to, up);
      all[from].coordinator.link_changed(to);
      all[from].responder.link_changed(to);
      all[from].outgoing.erase(to);
    }
  }
  // SET or DEL. The key is a literal.
  const Record& write(NodeIndex node, std::string_view key, bool sets) {
    State& data = all[node].data;
    const LogId log{node + 10};
    Record& record =
        records.emplace_back(Record{{log, data.applied()[log] + 1}, Hlc{records.size() + 1}, data.applied()});
    record.keys.push_back({.remove = true, .key = key});
    if (sets) record.keys[0].elements.push_back({.value = "v"});
    data.apply(record);
    return record;
  }
  void spread(const Node& from, Node& to, size_t most) const {
    for (const Record& record : records) {
      if (most == 0 || !from.data.applied().covers(record.dot) || !to.data.admits(record)) continue;
      to.data.apply(record);
      --most;
    }
  }
  void run(int steps, double delivery = 1) {
    for (; steps > 0; --steps, now_ms += 5) {
      for (Node& node : all) {
        node.responder.flush(now_ms);
        node.coordinator.flush(now_ms);
        for (auto& [to, queue] : node.outgoing) {
          for (; !queue.empty() && random.chance(delivery); queue.pop_front()) queue.front()(all[to]);
        }
      }
    }
  }
  ReadTicket read(NodeIndex node, std::string_view key) {
    const QuorumCoordinator::Key wanted{0, key};
    return all[node].coordinator.begin_read({&wanted, 1});
  }
  bool is(Status status, ReadTicket& ticket, const Quorum& quorum = kMajority) {
    return all[0].coordinator.check_read(ticket, quorum).state == status;
  }

  std::deque<Node> all;
  std::deque<Record> records;  // in a causal order
  Random random{1};
  int64_t now_ms = 0;
  bool repairs = true;
  bool has_voters = true;
};

// Random reads and writes under partitions. Counts the reads that miss a write acknowledged before they began.
class History {
 public:
  History(uint64_t seed, uint32_t size, uint32_t w, uint32_t r)
      : cluster_(size), w_{Quorum::Kind::kNumber, w}, r_{Quorum::Kind::kNumber, r} {
    cluster_.random = Random(seed);
    for (int step = 0; step < 200; ++step) {
      act();
      cluster_.run(1, 0.5);
      collect();
    }
    cluster_.heal();
    cluster_.run(100);
    collect();
  }
  int stale_reads() const { return stale_reads_; }
  size_t unfinished() const { return writes_.size() + reads_.size(); }

 private:
  struct Write {
    NodeIndex node;
    const Record* record;
    QuorumRound round;
  };
  struct Read {
    NodeIndex node;
    std::string_view key;
    size_t acknowledged;  // writes, when it began
    ReadTicket ticket;
  };

  void act() {
    Random& random = cluster_.random;
    const auto a = static_cast<NodeIndex>(random.below(cluster_.all.size()));
    const auto b = static_cast<NodeIndex>(random.below(cluster_.all.size()));
    const std::string_view key = random.chance(0.5) ? "x" : "y";
    if (random.chance(0.15))
      writes_.push_back({a, &cluster_.write(a, key, random.chance(0.6)), cluster_.all[a].coordinator.begin_write()});
    if (random.chance(0.4)) reads_.push_back({b, key, acknowledged_.size(), cluster_.read(b, key)});
    if (a != b && random.chance(0.3)) cluster_.link(a, b, random.chance(0.4));
    if (random.chance(0.2)) cluster_.spread(cluster_.all[a], cluster_.all[b], 1);
  }
  void collect() {
    writes_.remove_if([this](const Write& write) {
      const Replicas::Node& node = cluster_.all[write.node];
      const bool met =
          node.nodes.tally(w_, [&](NodeIndex by) { return node.coordinator.acknowledged(by, write.round); }).met();
      if (met) acknowledged_.push_back(write.record);
      return met;
    });
    reads_.remove_if([this](Read& read) {
      const Status status = cluster_.all[read.node].coordinator.check_read(read.ticket, r_).state;
      for (size_t i = 0; status == Status::kMet && i < read.acknowledged; ++i)
        stale_reads_ += misses(read, *acknowledged_[i]);
      return status != Status::kWaiting;
    });
  }
  // The read shows a value that the write replaced, or lacks the write's value although nothing has replaced that.
  bool misses(const Read& read, const Record& write) const {
    if (write.keys[0].key != read.key) return false;
    const KeyState* const state = cluster_.all[read.node].data.find(0, read.key);
    bool accounted_for = write.keys[0].elements.empty();
    for (const Version& version : state != nullptr ? state->find(ElementKind::kString)->versions : Versions()) {
      if (write.context.covers(version.dot)) return true;
      accounted_for |= version.dot == write.dot;
    }
    for (const Record& other : cluster_.records)
      accounted_for |= other.keys[0].key == read.key && other.context.covers(write.dot);
    return !accounted_for;
  }

  Replicas cluster_;
  const Quorum w_;
  const Quorum r_;
  std::list<Write> writes_;
  std::list<Read> reads_;
  std::vector<const Record*> acknowledged_;
  int stale_reads_ = 0;
};

}  // namespace

BOOST_AUTO_TEST_CASE(overlapping_quorums_see_every_acknowledged_write) {
  for (uint32_t seed = 0; seed < 90; ++seed) {
    const uint32_t size = seed % 2 == 0 ? 3 : 5;
    const uint32_t w = 1 + seed / 2 % size;
    const History history(seed, size, w, size + 1 - w);
    BOOST_TEST(history.stale_reads() == 0, "seed " << seed);
    BOOST_TEST(history.unfinished() == 0u, "seed " << seed);
  }
}

BOOST_AUTO_TEST_CASE(the_check_notices_quorums_that_do_not_overlap) {
  int stale_reads = 0;
  for (uint64_t seed = 0; seed < 50 && stale_reads == 0; ++seed) stale_reads += History(seed, 5, 2, 2).stale_reads();
  BOOST_TEST(stale_reads > 0);
}

BOOST_AUTO_TEST_CASE(equal_digests_need_no_records_and_differing_ones_are_repaired) {
  Replicas cluster(2);
  cluster.repairs = false;
  cluster.write(0, "differs", true);
  cluster.write(1, "differs", true);
  ReadTicket same = cluster.read(0, "same");
  ReadTicket differs = cluster.read(0, "differs");
  cluster.run(2);
  BOOST_TEST(cluster.is(Status::kMet, same));
  BOOST_TEST(cluster.is(Status::kWaiting, differs));
  cluster.repairs = true;
  cluster.run(10);
  BOOST_TEST(cluster.is(Status::kMet, differs));
  BOOST_TEST(cluster.all[0].coordinator.read_repairs() == 1u);
  for (const Replicas::Node& node : cluster.all)
    BOOST_TEST(node.data.find(0, "differs")->elements()[0].versions.size() == 2u);
}

BOOST_AUTO_TEST_CASE(a_deleted_key_is_not_read_while_its_records_arrive) {
  Replicas cluster(2);
  cluster.repairs = false;
  cluster.write(1, "k", true);
  cluster.write(1, "k", false);
  ReadTicket ticket = cluster.read(0, "k");
  cluster.run(2);
  for (const Status wanted : {Status::kMet, Status::kWaiting, Status::kMet}) {
    BOOST_TEST(cluster.is(wanted, ticket));
    cluster.spread(cluster.all[1], cluster.all[0], 1);
  }
}

BOOST_AUTO_TEST_CASE(a_majority_read_waits_for_a_raft_tail_until_it_is_withdrawn) {
  for (const NodeIndex node : {0, 1}) {
    Replicas cluster(3);
    cluster.link(0, 2, false);
    cluster.all[node].tail = {{kRaftLog, 1}};
    ReadTicket ticket = cluster.read(0, "k");
    cluster.run(100);
    BOOST_TEST(cluster.is(Status::kWaiting, ticket));
    cluster.all[node].current_ms = cluster.now_ms;
    cluster.run(2);
    BOOST_TEST(cluster.is(Status::kMet, ticket));
  }
}

BOOST_AUTO_TEST_CASE(a_raft_tail_that_never_commits_stops_only_reads_with_a_maximum_age) {
  Replicas cluster(2);
  cluster.all[1].tail = {{kRaftLog, 1}};
  ReadTicket ticket = cluster.read(0, "k");
  BOOST_TEST(!cluster.all[0].coordinator.fresh_since(0));
  cluster.run(4000);
  BOOST_TEST(cluster.is(Status::kMet, ticket));
  BOOST_TEST(!cluster.all[0].coordinator.fresh_since(0));
  cluster.all[1].current_ms = cluster.now_ms;
  cluster.run(2);
  BOOST_TEST(cluster.all[0].coordinator.fresh_since(0));
}

BOOST_AUTO_TEST_CASE(a_majority_without_raft_tails_is_enough) {
  Replicas cluster(3);
  cluster.all[0].tail = {{kRaftLog, 1}};
  ReadTicket ticket = cluster.read(0, "k");
  cluster.run(2);
  BOOST_TEST(cluster.is(Status::kMet, ticket));
}

BOOST_AUTO_TEST_CASE(a_later_probe_finds_that_a_raft_tail_was_replaced) {
  Replicas cluster(2);
  cluster.all[1].tail = {{kRaftLog, 1}};
  ReadTicket ticket = cluster.read(0, "k");
  cluster.run(100);
  cluster.all[1].tail = {};
  cluster.all[1].responder.link_changed(0);  // it forgets the tail, and so withdraws nothing
  cluster.run(25);
  BOOST_TEST(cluster.is(Status::kMet, ticket));
}

BOOST_AUTO_TEST_CASE(a_majority_read_does_not_wait_for_voters_in_an_unreachable_data_centre) {
  Replicas cluster(3, 2);
  cluster.link(0, 2, false);
  cluster.all[1].tail = {{kRaftLog, 1}};
  ReadTicket ticket = cluster.read(0, "k");
  cluster.run(2);
  BOOST_TEST(cluster.is(Status::kWaiting, ticket));
  cluster.has_voters = false;
  BOOST_TEST(cluster.is(Status::kMet, ticket));
}

BOOST_AUTO_TEST_CASE(a_local_quorum_read_does_not_wait_for_a_commit_in_another_data_centre) {
  Replicas cluster(3, 2);
  cluster.all[1].tail = {{kRaftLog, 1}};
  ReadTicket ticket = cluster.read(0, "k");
  cluster.run(10);
  BOOST_TEST((cluster.all[0].coordinator.check_read(ticket, {Quorum::Kind::kLocalQuorum}).state == Status::kMet));
}

BOOST_AUTO_TEST_CASE(tracking_freshness_fetches_records_only_when_a_read_waits) {
  Replicas cluster(3);
  QuorumCoordinator& coordinator = cluster.all[0].coordinator;
  const Dot own = cluster.write(0, "own", true).dot;
  const Dot missing = cluster.write(1, "missing", true).dot;
  cluster.spread(cluster.all[1], cluster.all[2], SIZE_MAX);
  coordinator.track_freshness(cluster.now_ms);
  cluster.run(100);
  BOOST_TEST(!cluster.all[0].data.applied().covers(missing));
  BOOST_TEST(!cluster.all[1].data.applied().covers(own));
  BOOST_TEST(!coordinator.fresh_since(0));
  cluster.run(10);
  BOOST_TEST(cluster.all[0].data.applied().covers(missing));
  BOOST_TEST(coordinator.fresh_since(0));
}

BOOST_AUTO_TEST_CASE(a_replica_that_always_lags_learns_by_how_much) {
  Replicas cluster(3);
  cluster.repairs = false;
  QuorumCoordinator& coordinator = cluster.all[0].coordinator;
  for (int second = 0; second < 10; ++second) {
    cluster.write(1, "k", true);
    cluster.spread(cluster.all[1], cluster.all[2], SIZE_MAX);
    cluster.spread(cluster.all[1], cluster.all[0], second < 2 ? 0 : 1);
    coordinator.track_freshness(cluster.now_ms);
    cluster.run(200);
  }
  BOOST_TEST(coordinator.fresh_since(5000));
  BOOST_TEST(!coordinator.fresh_since(8000));
}

BOOST_AUTO_TEST_CASE(a_replica_that_gossip_declares_dead_is_unresponsive_until_it_reconnects) {
  Replicas cluster(3);
  cluster.all[0].nodes.set_failed(1, true);
  BOOST_TEST(!cluster.all[0].coordinator.responsive(1));
  cluster.heal();
  BOOST_TEST(cluster.all[0].coordinator.responsive(1));
}

BOOST_AUTO_TEST_CASE(a_recovering_replica_counts_only_after_it_has_heard_enough_others) {
  Replicas cluster(3);
  const Dot lost = cluster.write(2, "k", true).dot;
  cluster.all[0].replica_state = ReplicaState::kRecovering;
  cluster.link(0, 2, false);
  ReadTicket ticket = cluster.read(0, "k");
  BOOST_TEST(cluster.is(Status::kUnreachable, ticket));
  for (int i = 0; i < 2; ++i, cluster.run(50)) BOOST_TEST(!cluster.all[0].coordinator.has_recovered(2));
  cluster.heal();
  cluster.run(50);
  BOOST_TEST(cluster.all[0].coordinator.has_recovered(2));
  BOOST_TEST(cluster.all[0].data.applied().covers(lost));
}

BOOST_AUTO_TEST_CASE(after_a_transfer_a_replica_needs_all_others_that_respond_and_at_least_one) {
  Replicas cluster(3, 1);
  const Dot forwarded = cluster.write(1, "k", true).dot;
  QuorumCoordinator& coordinator = cluster.all[0].coordinator;
  cluster.all[0].replica_state = ReplicaState::kRecovering;
  for (const NodeIndex other : {1, 2}) cluster.link(0, other, false);
  const ReadTicket resumption = coordinator.begin_read({});
  cluster.run(50);
  BOOST_TEST(!coordinator.includes_responsive_replicas(resumption));

  cluster.repairs = false;
  cluster.heal();
  cluster.run(50);
  BOOST_TEST(!coordinator.includes_responsive_replicas(resumption));

  cluster.link(0, 2, false);
  cluster.repairs = true;
  cluster.run(500);
  BOOST_TEST(coordinator.includes_responsive_replicas(resumption));
  BOOST_TEST(cluster.all[0].data.applied().covers(forwarded));
}

BOOST_AUTO_TEST_CASE(the_serving_replica_acknowledges_as_soon_as_it_can) {
  Replicas cluster(2);
  cluster.all[0].is_prepared = false;
  const QuorumRound round = cluster.all[0].coordinator.begin_write();
  cluster.run(10);
  BOOST_TEST(!cluster.all[0].coordinator.acknowledged(0, round));
  cluster.all[0].is_prepared = true;
  cluster.run(1);
  BOOST_TEST(cluster.all[0].coordinator.acknowledged(0, round));
}

BOOST_AUTO_TEST_CASE(replies_to_an_earlier_process_acknowledge_nothing) {
  Replicas cluster(2);
  const QuorumRound round = cluster.all[0].coordinator.begin_write();
  cluster.run(1, 0);
  cluster.all[0].coordinator.receive(1, {.incarnation = 6, .round = round, .acknowledged = round});
  BOOST_TEST(!cluster.all[0].coordinator.acknowledged(1, round));
}

BOOST_AUTO_TEST_CASE(quorums_per_data_centre_count_their_own_replicas) {
  const PreferenceList nodes = list_of(5, 0);
  const auto met = [&](Quorum::Kind kind, unsigned mask) {
    return nodes.tally({kind}, [mask](NodeIndex node) { return (mask >> node & 1) != 0; }).met();
  };
  BOOST_TEST(met(Quorum::Kind::kLocalQuorum, 0b00011));
  BOOST_TEST(!met(Quorum::Kind::kLocalQuorum, 0b11001));
  BOOST_TEST(met(Quorum::Kind::kEachQuorum, 0b11011));
  BOOST_TEST(!met(Quorum::Kind::kEachQuorum, 0b01111));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
