#include "server/client/connection_placement.h"

#include <boost/test/unit_test.hpp>

#include "server/config/descriptor_limit.h"

BOOST_AUTO_TEST_SUITE(connection_placement_test)

using namespace capstan;

namespace {

using Counts = std::vector<unsigned>;

// The workers accept in turn. Returns how many connections each has in the end.
Counts place(unsigned workers, const std::vector<unsigned>& owners, unsigned connections) {
  ConnectionPlacement placement(workers);
  Counts counts(workers);
  for (unsigned i = 0; i < connections; ++i) {
    const unsigned acceptor = (i * 7 + 1) % workers;
    const unsigned worker = placement.choose(acceptor, owners);
    placement.opened(worker);
    if (worker != acceptor) placement.arrived(worker);
    ++counts[worker];
  }
  return counts;
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_lone_client_gets_the_worker_of_the_shard) {
  ConnectionPlacement placement(4);
  const std::vector<unsigned> owners = {0};
  for (unsigned acceptor = 0; acceptor < 4; ++acceptor) {
    BOOST_TEST(placement.choose(acceptor, owners) == 0U);
    placement.opened(0);
    if (acceptor != 0) placement.arrived(0);
    placement.closed(0);
  }
}

BOOST_AUTO_TEST_CASE(the_more_other_workers_there_are_the_fewer_connections_an_owner_takes) {
  BOOST_TEST(place(1, {0}, 48) == Counts({48}));
  BOOST_TEST(place(2, {0}, 48) == Counts({24, 24}));
  BOOST_TEST(place(3, {0}, 45) == Counts({5, 20, 20}));
  BOOST_TEST(place(4, {0}, 49) == Counts({1, 16, 16, 16}));
  BOOST_TEST(place(4, {0}, 56) == Counts({2, 18, 18, 18}));
  BOOST_TEST(place(4, {0, 1, 2, 3}, 48) == Counts({12, 12, 12, 12}));
  BOOST_TEST(place(8, {0, 1}, 112) == Counts({2, 2, 18, 18, 18, 18, 18, 18}));
}

BOOST_AUTO_TEST_CASE(an_acceptor_keeps_what_no_other_worker_serves_better) {
  ConnectionPlacement placement(3);
  const std::vector<unsigned> owners = {0, 1, 2};
  for (unsigned acceptor = 0; acceptor < 3; ++acceptor) BOOST_TEST(placement.choose(acceptor, owners) == acceptor);
}

BOOST_AUTO_TEST_CASE(a_stuck_worker_holds_few_descriptors) {
  ConnectionPlacement placement(2);
  const std::vector<unsigned> owners = {0};
  size_t handed_over = 0;
  for (int i = 0; i < 1000; ++i) {
    if (placement.choose(1, owners) == 0) {
      ++handed_over;
    } else {
      placement.opened(1);
    }
  }
  BOOST_TEST(handed_over == kClientsInTransit);
  placement.arrived(0);
  BOOST_TEST(placement.choose(1, owners) == 0U);
}

BOOST_AUTO_TEST_SUITE_END()
