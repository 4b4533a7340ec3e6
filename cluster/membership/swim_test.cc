// Gossip on a simulated network with delay, loss, crashes and partitions.
#include "cluster/membership/swim.h"

#include <boost/test/unit_test.hpp>
#include <memory>
#include <set>

#include "base/random_testing.h"

namespace capstan::cluster {
namespace {

const size_t kManyNodes = test_size({.sanitized = 60, .usual = 500});

class GossipNetwork {
 public:
  explicit GossipNetwork(size_t count, int64_t delay_ms = 1) : delay_ms_(delay_ms), nodes_(count) {
    for (size_t i = 0; i < count; ++i) names_.push_back(std::to_string(1000 + i));
    for (size_t i = 0; i < count; ++i) start(i, "address of " + names_[i]);
  }

  void start(size_t node, const std::string& metadata) {
    const auto send = [this, node](const std::string& to, const SwimMessage& message) {
      const Packet packet{node, std::stoul(to) - 1000, message.encode()};
      bytes += packet.bytes.size();
      if (!random_.chance(loss) && !cut(packet.from, packet.to)) wire_.emplace(now_ms_ + delay_ms_, packet);
    };
    nodes_[node] = std::make_unique<Swim>(names_[node], send, random_.next());
    nodes_[node]->set_members(names_);
    nodes_[node]->set_metadata(metadata);
    for (const std::string& name : names_) nodes_[node]->set_round_trip(name, 2 * delay_ms_);
    stopped.erase(node);
  }

  // Has the effect of the greetings that nodes exchange when their links come up.
  void introduce_all() {
    SwimMessage all{SwimMessage::Kind::kAck};
    for (size_t i = 0; i < nodes_.size(); ++i) all.updates.push_back(nodes_[i]->greeting(names_[0]).updates.front());
    for (const auto& node : nodes_) node->receive(names_[0], all);
  }

  // Every node ticks once in 100 ms, as the server does.
  void run(int64_t duration_ms) {
    for (const int64_t end_ms = now_ms_ + duration_ms; now_ms_ < end_ms; ++now_ms_) {
      while (!wire_.empty() && wire_.begin()->first <= now_ms_) {
        const Packet packet = wire_.extract(wire_.begin()).mapped();
        if (stopped.contains(packet.to)) continue;
        nodes_[packet.to]->receive(names_[packet.from], SwimMessage::decode(packet.bytes).value());
      }
      for (auto i = static_cast<size_t>(now_ms_ % 100); i < nodes_.size(); i += 100) {
        if (!stopped.contains(i)) nodes_[i]->tick(now_ms_);
      }
    }
  }

  Swim& operator[](size_t node) { return *nodes_[node]; }
  const Swim::Member& view(size_t viewer, size_t node) const { return nodes_[viewer]->members().at(names_[node]); }
  size_t viewers(size_t node, Health health) const {
    size_t count = 0;
    for (size_t i = 0; i < nodes_.size(); ++i) count += i != node && view(i, node).health == health;
    return count;
  }
  uint64_t total(uint64_t Swim::Counters::*counter) const {
    uint64_t sum = 0;
    for (const auto& node : nodes_) sum += node->counters().*counter;
    return sum;
  }

  double loss = 0;
  std::function<bool(size_t from, size_t to)> cut = [](size_t, size_t) { return false; };
  std::set<size_t> stopped;
  uint64_t bytes = 0;

 private:
  struct Packet {
    size_t from;
    size_t to;
    std::string bytes;
  };

  const int64_t delay_ms_;
  Random random_{1};
  int64_t now_ms_ = 0;
  std::vector<std::string> names_;
  std::vector<std::unique_ptr<Swim>> nodes_;
  std::multimap<int64_t, Packet> wire_;
};

}  // namespace

BOOST_AUTO_TEST_SUITE(swim_test)

BOOST_AUTO_TEST_CASE(traffic_per_node_is_flat_and_all_learn_of_a_failure_within_ten_seconds) {
  std::vector<uint64_t> rates;
  for (const size_t count : {size_t{5}, size_t{50}, kManyNodes}) {
    GossipNetwork network(count);
    network.introduce_all();
    network.run(3000);
    network.bytes = 0;
    network.stopped = {1};
    int64_t elapsed_ms = 0;
    for (; elapsed_ms < 10'000 && network.viewers(1, Health::kDead) < count - 1; elapsed_ms += 100) network.run(100);
    BOOST_TEST(network.viewers(1, Health::kDead) == count - 1);
    rates.push_back(network.bytes * 1000 / count / static_cast<uint64_t>(elapsed_ms));
    BOOST_TEST_MESSAGE(count << " nodes: " << elapsed_ms << " ms, " << rates.back() << " bytes/s per node");
  }
  BOOST_TEST(rates.back() < rates.front() * 3 / 2);
}

BOOST_AUTO_TEST_CASE(indirect_probes_bridge_a_broken_link) {
  GossipNetwork network(5);
  network.cut = [](size_t from, size_t to) { return from + to == 1; };
  network.run(20'000);
  BOOST_TEST(network.total(&Swim::Counters::indirect_probes) > 0u);
  BOOST_TEST(network.total(&Swim::Counters::suspicions) == 0u);
  BOOST_TEST(network.view(0, 1).metadata == "address of 1001");
}

BOOST_AUTO_TEST_CASE(suspicions_on_a_slow_lossy_network_are_refuted) {
  GossipNetwork network(10, 125);
  network.loss = 0.15;
  for (int step = 0; step < 300; ++step) {
    network.run(200);
    for (size_t node = 0; node < 10; ++node) BOOST_TEST_REQUIRE(network.viewers(node, Health::kDead) == 0u);
  }
  BOOST_TEST(network.total(&Swim::Counters::refutations) > 0u);
}

BOOST_AUTO_TEST_CASE(an_isolated_node_returns_without_killing_others) {
  GossipNetwork network(8);
  network.cut = [](size_t from, size_t to) { return from == 0 || to == 0; };
  network.run(10'000);
  BOOST_TEST(network.viewers(0, Health::kDead) == 7u);
  network.cut = [](size_t, size_t) { return false; };
  for (int step = 0; step < 100; ++step) {
    network.run(50);
    for (size_t node = 1; node < 8; ++node) BOOST_TEST_REQUIRE(network.viewers(node, Health::kDead) <= 1u);
  }
  for (size_t node = 0; node < 8; ++node) BOOST_TEST(network.viewers(node, Health::kAlive) == 7u);
}

BOOST_AUTO_TEST_CASE(a_restarted_node_overrides_its_old_metadata) {
  for (const int changes : {0, 5}) {
    GossipNetwork network(20);
    for (int i = 0; i < changes; ++i) network[3].set_metadata(std::to_string(i));
    network.run(5000);
    network.start(3, "moved");
    network.run(3000);
    for (size_t viewer = 0; viewer < 20; ++viewer) BOOST_TEST(network.view(viewer, 3).metadata == "moved");
  }
}

BOOST_AUTO_TEST_CASE(a_removed_member_is_not_brought_back_by_gossip) {
  GossipNetwork network(3);
  network.stopped = {2};
  network.run(1500);
  network[0].set_members(std::vector<std::string>{"1000", "1001"});
  network.run(10'000);
  BOOST_TEST(network[0].members().size() == 2u);
}

BOOST_AUTO_TEST_CASE(truncated_messages_are_refused) {
  const SwimMessage message{SwimMessage::Kind::kAck, 300, "a", "b", {{"c", 7, true, "metadata"}}};
  const std::string bytes = message.encode();
  BOOST_TEST((SwimMessage::decode(bytes) == message));
  for (size_t size = 0; size < bytes.size(); ++size) BOOST_TEST(!SwimMessage::decode(bytes.substr(0, size)));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::cluster
