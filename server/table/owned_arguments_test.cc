#include "server/table/owned_arguments.h"

#include <algorithm>
#include <boost/test/unit_test.hpp>
#include <string>
#include <vector>

namespace capstan {

BOOST_AUTO_TEST_SUITE(owned_arguments_test)

using WordViews = std::vector<std::string_view>;

BOOST_AUTO_TEST_CASE(shared_words_outlive_their_first_owner) {
  const WordViews words{"set", "", "value"};
  OwnedArguments first(words);
  const OwnedArguments second = first.share(first.words());
  BOOST_TEST((second.words().data() == first.words().data() && second.unshared_bytes() == 0));
  first = {};
  BOOST_TEST((first.words().empty() && first.share().bytes() == 0));
  BOOST_TEST(std::ranges::equal(second.words(), words));
  BOOST_TEST((second.bytes() == 8 && second.unshared_bytes() > 8));
}

BOOST_AUTO_TEST_CASE(a_part_copies_only_the_words_from_elsewhere) {
  OwnedArguments whole(WordViews{"mset", "a", "1", "b", "2"});
  std::string name = "exists";
  OwnedArguments part = whole.share(WordViews{name, whole.words()[3], whole.words()[4]});
  BOOST_TEST((part.words()[2].data() == whole.words()[4].data()));
  name = "change";
  whole = {};
  const OwnedArguments part_of_part = part.share(part.words().first(2));
  BOOST_TEST((std::ranges::equal(part.words(), WordViews{"exists", "b", "2"}) && part.bytes() == 8));
  part = {};
  BOOST_TEST(std::ranges::equal(part_of_part.words(), WordViews{"exists", "b"}));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
