#include "server/memory/waiting_line.h"

#include <boost/test/unit_test.hpp>
#include <map>

#include "base/random.h"
#include "base/random_testing.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(waiting_line_test)

namespace {

using Line = WaitingLine<int>;
using Keys = std::vector<int>;

Keys serve_all(Line& line) {
  Keys order;
  line.serve([] { return true; }, [&order](int key) { order.push_back(key); });
  return order;
}

}  // namespace

BOOST_AUTO_TEST_CASE(small_requests_pass_until_they_add_up_to_the_oldest) {
  Line line;
  line.add(1, 1000);
  for (int key = 2; key <= 5; ++key) line.add(key, 400);
  BOOST_TEST(serve_all(line) == Keys({5, 4, 3, 1, 2}));
}

BOOST_AUTO_TEST_CASE(equal_requests_alternate_between_the_newest_and_the_oldest) {
  Line line;
  for (int key = 1; key <= 5; ++key) line.add(key, 100);
  BOOST_TEST(serve_all(line) == Keys({5, 1, 4, 2, 3}));
}

BOOST_AUTO_TEST_CASE(clients_that_return_at_once_go_round) {
  Line line;
  for (int key = 0; key < 10; ++key) line.add(key, 100);
  std::map<int, int> turns;
  for (int turn = 0; turn < 1000; ++turn) {
    line.serve_one([&](int key) {
      ++turns[key];
      line.add(key, 100);
    });
  }
  for (int key = 0; key < 10; ++key) BOOST_TEST((turns[key] >= 99 && turns[key] <= 101));
}

BOOST_AUTO_TEST_CASE(a_key_has_one_turn_in_each_call) {
  Line line;
  line.add(1, 1);
  line.add(2, 1000);
  Keys order;
  line.serve([] { return true; },
             [&](int key) {
               BOOST_TEST((line.take_turn(key) && !line.take_turn(key) && line.wanted_by(key) != 0));
               order.push_back(key);
               line.add(key, 1);
             });
  BOOST_TEST(order == Keys({1, 2}));
  BOOST_TEST((line.size() == 2 && !line.take_turn(1)));
}

BOOST_AUTO_TEST_CASE(waiters_within_their_fair_part_need_no_room) {
  Line line;
  line.add(1, 1000);
  line.add(2, 10);
  Keys order;
  line.serve([](uint64_t) { return false; }, [] { return uint64_t{100}; }, [&order](int key) { order.push_back(key); });
  BOOST_TEST(order == Keys({2}));
}

BOOST_AUTO_TEST_CASE(a_revisit_keeps_the_order_and_drops_who_has_gone) {
  Line line;
  for (int key = 1; key <= 4; ++key) line.add(key, 100);
  line.revisit([&line](int key) {
    BOOST_TEST(!line.take_turn(key));
    if (key != 2) line.add(key, 1);
  });
  BOOST_TEST(serve_all(line) == Keys({4, 1, 3}));
}

// Whatever arrives later, a waiter is served once those before it have been, and each of them has been passed by at
// most its own size or kMaxPasses turns.
BOOST_AUTO_TEST_CASE(no_waiter_starves) {
  with_new_seeds(20, [](uint64_t seed) {
    Random random(seed);
    Line line;
    std::map<int, uint64_t> wanted;  // by key, and so by age
    int next_key = 0;
    uint64_t passed_bytes = 0;
    uint64_t passes = 0;
    const auto forget = [&](int key) {
      const bool is_oldest = key == wanted.begin()->first;
      passed_bytes = is_oldest ? 0 : passed_bytes;
      passes = is_oldest ? 0 : passes;
      wanted.erase(key);
    };
    for (int step = 0; step < 5000; ++step) {
      for (uint64_t count = 1 + random.below(2); count > 0 && wanted.size() < 200; --count) {
        const uint64_t bytes = random.chance(0.1) ? 0 : uint64_t{1} << random.below(seed % 2 == 0 ? 24 : 4);
        line.add(next_key, wanted[next_key] = bytes);
        ++next_key;
      }
      if (const int key = next_key - 1 - static_cast<int>(random.below(50));
          wanted.size() > 1 && wanted.contains(key)) {
        line.remove(key);
        forget(key);
      }
      line.serve_one([&](int key) {
        const auto& [oldest, owed] = *wanted.begin();
        BOOST_REQUIRE(key == oldest || (passed_bytes < owed && passes < Line::kMaxPasses));
        for (const auto& [other, bytes] : wanted) BOOST_REQUIRE(key == oldest || wanted[key] <= 2 * bytes);
        passed_bytes += wanted[key];
        ++passes;
        forget(key);
      });
      BOOST_REQUIRE(line.size() == wanted.size());
    }
  });
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
