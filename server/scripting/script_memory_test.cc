#include "server/scripting/script_memory.h"

#include <boost/test/unit_test.hpp>

namespace capstan::scripting {

BOOST_AUTO_TEST_SUITE(script_memory_test)

namespace {

constexpr uint64_t kMebibyte = 1 << 20;

std::shared_ptr<ScriptMemory> node_with(uint64_t request_mib) {
  auto node = std::make_shared<ScriptMemory>();
  node->configure(request_mib * kMebibyte, 512 * kMebibyte, 2);
  return node;
}

}  // namespace

BOOST_AUTO_TEST_CASE(reservations_go_to_the_waiters_in_order) {
  const auto node = node_with(176);
  ScriptClaim first, gone, second, third, late;
  BOOST_TEST(first.grow(*node, 100 * kMebibyte));
  for (ScriptClaim* const claim : {&gone, &second, &third}) BOOST_TEST(!claim->grow(*node, 20 * kMebibyte));
  first.end_run();  // its request may run again
  gone = {};
  BOOST_TEST(second.is_waiting());
  first = {};
  BOOST_TEST((!second.is_waiting() && third.is_waiting()));
  BOOST_TEST(!late.grow(*node, 20 * kMebibyte));
  BOOST_TEST(second.grow(*node, 176 * kMebibyte));
  second = {};
  BOOST_TEST((!third.is_waiting() && late.is_waiting()));
}

BOOST_AUTO_TEST_CASE(smaller_scripts_run_beside_a_reservation) {
  const auto node = node_with(176);
  ScriptClaim large, medium, small, next;
  BOOST_TEST(large.grow(*node, 5 * kMebibyte));
  BOOST_TEST(large.grow(*node, 100 * kMebibyte));
  BOOST_TEST(medium.grow(*node, 9 * kMebibyte));
  BOOST_TEST(small.grow(*node, ScriptClaim::kFreeBytes));
  medium.end_run();
  BOOST_TEST(next.grow(*node, 9 * kMebibyte));
  BOOST_TEST(!small.grow(*node, 2 * kMebibyte));
}

BOOST_AUTO_TEST_CASE(a_large_node_runs_many_large_scripts) {
  const auto node = node_with(12 << 10);
  std::vector<ScriptClaim> claims(20);
  for (ScriptClaim& claim : claims) BOOST_TEST(claim.grow(*node, 512 * kMebibyte));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::scripting
