// What a node costs in a cluster with three shards per node. CAPSTAN_NODES chooses a size, and prints its figures.

#include <boost/test/unit_test.hpp>
#include <cstdlib>

#include "cluster/membership/map_changes.h"
#include "server/process/memory_use.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(scale_simulation_test)

namespace {

using consensus::kMillisecond;
using Traffic = SimulatedCluster::Traffic;

class LargeCluster {
 public:
  explicit LargeCluster(unsigned nodes) : nodes_(nodes), cluster_(1, options_for(nodes), observer_) {
    elapsed_ms([this] { return has_all_leaders(); });
    pass(1000);
  }

  // Per node and second.
  Traffic idle_traffic() {
    cluster_.take_traffic();
    pass(1000);
    const Traffic all = cluster_.take_traffic();
    return {all.messages / nodes_, all.bytes / nodes_};
  }

  // Of all nodes and per command, without the idle traffic. Each node has 64 clients, and they send one command each.
  Traffic traffic_of(Level level, const std::string& command) {
    const Traffic idle = idle_traffic();
    const unsigned count = 64 * nodes_;
    unsigned answered = 0;
    for (unsigned i = 0; i < count; ++i) {
      cluster_.enter(cluster_.nodes()[i % nodes_])
          .submit({i + 1, {{level}}, {{command, "key:" + std::to_string(i)}}},
                  [&answered](const SimulatedReply& reply) { answered += reply.failed() ? 0 : 1; });
    }
    pass(1000);
    BOOST_REQUIRE(answered == count);
    const Traffic all = cluster_.take_traffic();
    return {(all.messages - idle.messages * nodes_) / count, (all.bytes - idle.bytes * nodes_) / count};
  }

  // Until the new node has its replicas.
  int64_t join_ms() {
    const cluster::Node added = cluster_.nodes().back().address();
    const auto add = [added](cluster::ClusterMap& map, const cluster::IsUp&) { return add_node(map, added); };
    cluster_.interrupt(*cluster_.any_leader()).map_agent().change(add, 5000, [](const Result<>&) {});
    return elapsed_ms([this] {
      cluster_.follow_membership();
      return !cluster_.nodes().back().placed.empty() && !cluster_.map()->has_work();
    });
  }

  // Until all shards have a leader again.
  int64_t failover_ms() {
    cluster_.crash(*cluster_.any_leader());
    return elapsed_ms([this] { return has_all_leaders(); });
  }

 private:
  static SimulatedCluster::Options options_for(unsigned nodes) {
    SimulatedCluster::Options options{
        .nodes = nodes + 1, .small_limits = false, .link_delays = 0, .elastic = true, .founders = nodes};
    options.settings.shards = 3 * nodes;
    return options;
  }
  bool has_all_leaders() {
    return std::ranges::all_of(cluster_.map()->shards,
                               [this](const auto& each) { return cluster_.any_leader(each.first); });
  }
  int64_t elapsed_ms(absl::FunctionRef<bool()> condition) {
    const consensus::Time began = cluster_.now();
    BOOST_REQUIRE(cluster_.step_until(condition));
    return (cluster_.now() - began) / kMillisecond;
  }
  void pass(int64_t milliseconds) {
    elapsed_ms([this, end = cluster_.now() + milliseconds * kMillisecond] { return cluster_.now() >= end; });
  }

  const unsigned nodes_;
  SimulationObserver observer_;
  SimulatedCluster cluster_;
};

}  // namespace

BOOST_AUTO_TEST_CASE(idle_traffic_grows_no_faster_than_the_cluster) {
  const Traffic small = LargeCluster(4).idle_traffic();
  const Traffic large = LargeCluster(8).idle_traffic();
  BOOST_TEST(large.messages <= 2 * small.messages);
  BOOST_TEST(large.bytes <= 2 * small.bytes);
}

BOOST_AUTO_TEST_CASE(the_size_that_is_asked_for) {
  const char* const asked = std::getenv("CAPSTAN_NODES");
  const auto nodes = static_cast<unsigned>(asked == nullptr ? 4 : std::stoul(asked));
  const auto print = [](const std::string& what, const Traffic& traffic) {
    std::printf("%s: %.1f messages, %.0f bytes\n", what.c_str(), traffic.messages, traffic.bytes);
  };
  LargeCluster cluster(nodes);
  const Traffic idle = cluster.idle_traffic();
  std::printf("heap per node, with its simulated disk: %ld KiB\n", thread_allocated_bytes() / nodes >> 10);
  print("idle, per node and second", idle);
  print("GET", cluster.traffic_of(Level::kStrong, "get"));
  for (const Level level : {Level::kStrong, Level::kEventual, Level::kLocal})
    print(std::string(level_name(level)) + " INCR", cluster.traffic_of(level, "incr"));
  std::printf("a join: %ld ms\n", cluster.join_ms());
  const int64_t failover_ms = cluster.failover_ms();
  std::printf("a failover: %ld ms\n", failover_ms);
  BOOST_TEST(failover_ms < 2000);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
