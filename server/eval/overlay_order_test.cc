#include "server/eval/overlay_order.h"

#include <boost/test/unit_test.hpp>
#include <vector>

#include "base/random.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(overlay_order_test)

// Each place has a mark, which may do nothing. The elements below are at the even words.
static void expect_ranks(const OverlayOrder& order, const std::vector<OverlayOrder::Mark>& marks) {
  uint64_t rank = 0;
  size_t wrong = 0;
  for (const OverlayOrder::Mark& mark : marks) {
    wrong += (order.find(mark.place) != nullptr) != (mark.hides || mark.shows != nullptr);
    wrong += mark.rank_below + static_cast<uint64_t>(order.difference_before(mark.place)) != rank;
    if (mark.shows != nullptr) {
      wrong += order.locate(rank++).shown != mark.shows;
    } else if (mark.place.word % 2 == 0 && !mark.hides) {
      const OverlayOrder::Location at = order.locate(rank++);
      wrong += at.shown != nullptr || at.rank_below != mark.rank_below;
      size_t before = mark.place.word, after = mark.place.word;
      while (before > 0 && order.find(marks[before - 1].place) == nullptr) --before;
      while (after < marks.size() && order.find(marks[after].place) == nullptr) ++after;
      wrong += at.begin != marks[before].rank_below;
      wrong += at.end != (after < marks.size() ? marks[after].rank_below : UINT64_MAX);
    }
  }
  BOOST_TEST(wrong == 0u);
  BOOST_TEST(marks.size() / 2 + static_cast<uint64_t>(order.difference()) == rank);
}

BOOST_AUTO_TEST_CASE(ranks_agree_with_a_list_while_the_tree_grows_and_shrinks) {
  constexpr uint64_t kPlaces = 3000;  // enough for three levels
  const std::vector<lmdb_store::ElementView> elements(kPlaces);
  std::vector<OverlayOrder::Mark> marks;
  for (uint64_t word = 0; word < kPlaces; ++word) marks.push_back({{word, {}}, (word + 1) / 2});
  OverlayOrder order;
  Random random(1);
  for (const double chance : {0.3, 1.0, 0.03, 0.5}) {
    const uint64_t first = random.below(kPlaces);
    for (uint64_t i = 0; i < kPlaces; ++i) {
      OverlayOrder::Mark& mark = marks[(first + i * 7) % kPlaces];
      mark.shows = random.chance(chance) ? &elements[mark.place.word] : nullptr;
      mark.hides = mark.place.word % 2 == 0 && (mark.shows != nullptr || random.chance(chance));
      order.set(mark);
    }
    expect_ranks(order, marks);
  }
  for (const OverlayOrder::Mark& mark : marks) order.set({mark.place});
  BOOST_TEST((order.difference() == 0 && order.locate(5).rank_below == 5 && order.locate(5).end == UINT64_MAX));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
