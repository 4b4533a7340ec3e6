#include "quorum/model/position.h"

#include <algorithm>
#include <boost/test/unit_test.hpp>
#include <vector>

#include "base/random.h"

namespace capstan {

namespace {

void check_sorted(const std::vector<std::string>& positions) {
  for (const std::string& position : positions) BOOST_REQUIRE(!position.empty() && position.back() != 0);
  const auto out_of_order = std::adjacent_find(positions.begin(), positions.end(), std::greater_equal<>());
  BOOST_REQUIRE(out_of_order == positions.end());
}

// Inserts as a command does: before the element of that rank.
void insert(std::vector<std::string>& list, size_t rank) {
  const auto at = list.begin() + static_cast<ptrdiff_t>(rank);
  if (list.empty()) {
    list.push_back(first_position());
  } else if (rank == 0) {
    list.insert(at, position_before(list.front()));
  } else if (rank == list.size()) {
    list.push_back(position_after(list.back()));
  } else {
    list.insert(at, position_between(list[rank - 1], list[rank]));
  }
}

size_t longest(const std::vector<std::string>& list) {
  size_t most = 0;
  for (const std::string& position : list) most = std::max(most, position.size());
  return most;
}

}  // namespace

BOOST_AUTO_TEST_SUITE(position_test)

BOOST_AUTO_TEST_CASE(a_million_pushes_on_either_end_stay_short_and_in_order) {
  std::string last = first_position(), first = last;
  for (int i = 0; i < 1'000'000; ++i) {
    const std::string after = position_after(last), before = position_before(first);
    BOOST_REQUIRE(last < after && before < first);
    BOOST_REQUIRE(after.back() != 0 && before.back() != 0);
    last = after;
    first = before;
  }
  BOOST_TEST(last.size() == 4);
  BOOST_TEST(first.size() == 4);
}

BOOST_AUTO_TEST_CASE(a_queue_goes_through_zero) {
  std::string at = first_position();
  for (int i = 0; i < 40'000; ++i) at = position_before(at);
  for (int i = 0; i < 40'000; ++i) at = position_after(at);
  BOOST_TEST(at == first_position());
}

BOOST_AUTO_TEST_CASE(random_inserts_at_random_places) {
  Random random(20);
  for (int run = 0; run < 20; ++run) {
    std::vector<std::string> list;
    for (int i = 0; i < 2'000; ++i) {
      insert(list, random.below(list.size() + 1));
      // Places become free, and neighbours then are of different depths.
      if (random.below(3) == 0) list.erase(list.begin() + static_cast<ptrdiff_t>(random.below(list.size())));
    }
    check_sorted(list);
    BOOST_TEST(longest(list) < 60);
  }
}

BOOST_AUTO_TEST_CASE(many_inserts_at_one_place_stay_short) {
  for (const size_t behind : {size_t{1}, size_t{0}}) {
    std::vector<std::string> list = {first_position(), position_after(first_position())};
    for (size_t i = 0; i < 10'000; ++i) insert(list, behind == 1 ? 1 : list.size() - 1);
    check_sorted(list);
    BOOST_TEST(longest(list) <= 6);
  }
}

BOOST_AUTO_TEST_CASE(between_any_two_neighbours_there_is_room) {
  // The narrowest place again and again: between what was inserted last and its lower, then its upper neighbour.
  std::string low = first_position(), high = position_after(low);
  for (int i = 0; i < 200; ++i) {
    const std::string middle = position_between(low, high);
    BOOST_REQUIRE(low < middle && middle < high);
    BOOST_REQUIRE(middle.back() != 0);
    (i % 2 == 0 ? low : high) = middle;
  }
}

BOOST_AUTO_TEST_CASE(positions_grow_slowly_while_insertions_halve_a_gap) {
  Random random(9);
  for (const uint64_t logs : {1, 3}) {
    for (const double to_the_right : {-1.0, 0.1, 0.5, 0.9}) {  // -1: it alternates
      const LogId writers[] = {LogId{LogId::kAgreedBit | 1}, LogId{random.next() >> 1}, LogId{random.next() >> 1}};
      std::string low = first_position(), high = position_after(low);
      for (int i = 0; i < 2000; ++i) {
        const std::string middle = position_of(writers[random.below(logs)], position_between(low, high));
        check_sorted({low, middle, high});
        BOOST_REQUIRE_LE(middle.size(), kLongPositionBytes);
        ((to_the_right < 0 ? i % 2 == 0 : random.chance(to_the_right)) ? low : high) = middle;
      }
    }
  }
}

BOOST_AUTO_TEST_CASE(positions_grow_slowly_while_batches_land_within_the_previous_one) {
  for (const LogId log : {LogId{LogId::kAgreedBit | 1}, LogId{12345}}) {
    for (const auto& [count, batches] : {std::pair{2, 1500}, {10, 700}, {100, 350}, {1000, 220}}) {
      std::string low = first_position(), high = position_after(low);
      for (int i = 0; i < batches; ++i) {
        std::vector<std::string> batch{low};
        for (int left = count; left > 0; --left)
          batch.push_back(position_of(log, position_between(batch.back(), high, left)));
        batch.push_back(high);
        BOOST_REQUIRE(std::ranges::adjacent_find(batch, std::greater_equal<>()) == batch.end());
        BOOST_REQUIRE_MESSAGE(longest(batch) <= kLongPositionBytes, i << " batches of " << count);
        low = batch[count / 2];
        high = batch[count / 2 + 1];
      }
    }
  }
}

BOOST_AUTO_TEST_CASE(many_inserts_at_one_place_of_a_long_path_add_little) {
  for (const bool moves_low : {false, true}) {
    std::string low = first_position(), high = position_after(low);
    for (int i = 0; i < 100; ++i) (i % 2 == 0 ? low : high) = position_between(low, high);
    const size_t before = std::max(low.size(), high.size());
    for (int i = 0; i < 50'000; ++i) {
      const std::string middle = position_between(low, high);
      BOOST_REQUIRE(low < middle && middle < high && middle.size() <= before + 16);
      (moves_low ? low : high) = middle;
    }
  }
}

// Two writers push to the same list at the same time: both elements are there, and there is room around them.
BOOST_AUTO_TEST_CASE(no_two_logs_have_the_same_position) {
  Random random(7);
  for (int i = 0; i < 1000; ++i) {
    const std::string place = random.chance(0.5) ? first_position() : position_after(first_position());
    const LogId writers[] = {LogId{random.next() >> 1}, LogId{random.next() >> 1}};
    std::vector<std::string> list{place, position_of(writers[0], place), position_of(writers[1], place)};
    std::sort(list.begin(), list.end());
    BOOST_TEST(list.front() == place);
    list.push_back(position_after(list.back()));
    for (size_t rank : {0u, 1u, 3u, 5u}) insert(list, rank);
    check_sorted(list);
  }
}

// Also where the neighbours' places differ only in what makes them a log's own.
BOOST_AUTO_TEST_CASE(writers_insert_between_any_two) {
  Random random(8);
  const LogId writers[] = {LogId{random.next() >> 1}, LogId{random.next() >> 1}};
  for (int run = 0; run < 50; ++run) {
    std::vector<std::string> list;
    for (int i = 0; i < 300; ++i) {
      const size_t rank = random.chance(0.5) ? random.below(list.size() + 1) : random.chance(0.5) ? 0 : list.size();
      insert(list, rank);
      const size_t log = random.below(3);
      if (log < 2) list[rank] = position_of(writers[log], list[rank]);
      check_sorted(list);
    }
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
