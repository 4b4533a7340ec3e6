#include "cluster/membership/version_negotiation.h"

#include <boost/test/unit_test.hpp>
#include <optional>

#include "base/random.h"

namespace capstan::cluster {

BOOST_AUTO_TEST_SUITE(version_negotiation_test)

namespace {

// As node 0.
VersionNegotiation among(std::vector<unsigned> members, ProtocolVersion supported, ProtocolVersion active) {
  VersionNegotiation versions(0, supported, active);
  versions.set_members(std::move(members));
  return versions;
}

}  // namespace

BOOST_AUTO_TEST_CASE(the_version_rises_when_the_last_node_is_upgraded) {
  VersionNegotiation versions = among({0, 1, 2}, 2, 1);
  BOOST_TEST(versions.receive(1, 2, 1));
  BOOST_TEST(versions.active() == 1u);
  BOOST_TEST(versions.receive(2, 1, 1));
  BOOST_TEST(versions.active() == 1u);
  BOOST_TEST(versions.receive(2, 3, 1));
  BOOST_TEST(versions.active() == 2u);
}

BOOST_AUTO_TEST_CASE(a_rollback_before_the_last_upgrade_keeps_the_old_version) {
  VersionNegotiation versions = among({0, 1, 2}, 2, 1);
  BOOST_TEST(versions.receive(1, 2, 1));
  BOOST_TEST(versions.receive(1, 1, 1));
  BOOST_TEST(versions.receive(2, 2, 1));
  BOOST_TEST(versions.active() == 1u);
}

BOOST_AUTO_TEST_CASE(one_peer_is_enough_to_learn_the_active_version) {
  VersionNegotiation versions = among({0, 1, 2}, 2, 1);
  BOOST_TEST(versions.receive(1, 2, 2));
  BOOST_TEST(versions.active() == 2u);
}

BOOST_AUTO_TEST_CASE(incompatible_peers_are_refused) {
  VersionNegotiation versions = among({0, 1, 2}, 2, 2);
  BOOST_TEST(!versions.receive(1, 1, 1));
  BOOST_TEST(!versions.receive(2, 3, 3));
  BOOST_TEST(versions.active() == 2u);
}

BOOST_AUTO_TEST_CASE(a_cluster_of_one_uses_its_newest_version) { BOOST_TEST(among({0}, 2, 1).active() == 2u); }

BOOST_AUTO_TEST_CASE(a_node_that_does_not_know_the_members_keeps_its_version) {
  VersionNegotiation versions(0, 3, 2);
  BOOST_TEST(versions.receive(1, 3, 2));
  BOOST_TEST(versions.active() == 2u);
}

BOOST_AUTO_TEST_CASE(members_that_joined_count_and_removed_ones_do_not) {
  VersionNegotiation versions = among({0, 1, 5}, 3, 2);
  BOOST_TEST(versions.receive(1, 3, 2));
  BOOST_TEST(versions.active() == 2u);
  versions.set_members({0, 1});
  BOOST_TEST(versions.active() == 3u);
}

BOOST_AUTO_TEST_CASE(a_hold_of_any_member_lasts_until_the_finish) {
  VersionNegotiation versions = among({0, 1, 2}, 2, 1);
  BOOST_TEST(versions.receive(1, 2, 1, true));
  BOOST_TEST(versions.receive(2, 1, 1));
  versions.finish();
  BOOST_TEST(versions.outdated_members() == std::vector<unsigned>{2});
  BOOST_TEST(versions.receive(2, 2, 1));
  BOOST_TEST((versions.active() == 1 && versions.is_held() && versions.outdated_members().empty()));
  versions.finish();
  BOOST_TEST((versions.active() == 2 && !versions.is_held()));
}

BOOST_AUTO_TEST_CASE(a_node_that_holds_follows_a_finish_elsewhere) {
  VersionNegotiation versions(0, 2, 1, VersionNegotiation::Hold::kYes);
  versions.set_members({0, 1});
  BOOST_TEST(versions.receive(1, 2, 1));
  BOOST_TEST(versions.active() == 1u);
  BOOST_TEST(versions.receive(1, 2, 2, true));
  BOOST_TEST(versions.active() == 2u);
}

BOOST_AUTO_TEST_CASE(an_empty_node_holds_only_an_upgrade) {
  const auto version_after_meeting = [](ProtocolVersion supported, bool holds) {
    VersionNegotiation versions(0, 2, 1, VersionNegotiation::Hold::kIfUpgrading);
    versions.set_members({0, 1});
    BOOST_TEST(versions.receive(1, supported, 1, holds));
    versions.set_members({0});
    return versions.active();
  };
  BOOST_TEST(version_after_meeting(2, false) == 2u);
  BOOST_TEST(version_after_meeting(2, true) == 1u);
  BOOST_TEST(version_after_meeting(1, false) == 1u);
}

// Nodes restart with either release, and hear each other in any order. One of them holds whenever it runs the new one.
BOOST_AUTO_TEST_CASE(no_order_of_upgrades_and_returns_escapes_a_hold) {
  using Hold = VersionNegotiation::Hold;
  for (uint64_t seed = 0; seed < 200; ++seed) {
    Random random(seed);
    const std::vector<unsigned> members = {0, 1, 2};
    std::vector<ProtocolVersion> releases(members.size());
    std::vector<std::optional<VersionNegotiation>> nodes(members.size());
    const auto restart = [&](unsigned node, ProtocolVersion release) {
      releases[node] = release;
      nodes[node].emplace(node, release, 1, node == 0 && release == 2 ? Hold::kYes : Hold::kNo).set_members(members);
    };
    for (const unsigned node : members) restart(node, 1);
    for (int step = 0; step < 100; ++step) {
      const auto from = static_cast<unsigned>(random.below(3)), to = static_cast<unsigned>(random.below(3));
      if (from == to) {
        restart(to, random.chance(0.8) ? 2 : 1);
      } else {
        BOOST_TEST_REQUIRE(nodes[to]->receive(from, releases[from], nodes[from]->active(), nodes[from]->holds()));
      }
      BOOST_TEST_REQUIRE(nodes[to]->active() == 1u, "seed " << seed);
    }
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::cluster
