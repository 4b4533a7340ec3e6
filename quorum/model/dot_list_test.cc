#include "quorum/model/dot_list.h"

#include <boost/test/unit_test.hpp>

namespace capstan {

BOOST_AUTO_TEST_SUITE(dot_list_test)

BOOST_AUTO_TEST_CASE(copies_are_independent_and_all_empty_lists_are_equal) {
  const Dot dot{LogId{5}, 1};
  DotList list;
  BOOST_TEST((list.empty() && list.begin() == list.end() && !list.erase(dot)));
  list.push_back(dot);
  DotList copy;
  copy = list;
  BOOST_TEST(list.erase(dot));
  BOOST_TEST((list.empty() && list == DotList()));
  BOOST_TEST((copy.all() == std::vector{dot}));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
