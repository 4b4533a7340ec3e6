#include "base/shared_bytes.h"

#include <boost/test/unit_test.hpp>

namespace capstan {

BOOST_AUTO_TEST_SUITE(shared_bytes_test)

BOOST_AUTO_TEST_CASE(a_string_is_adopted_without_a_copy) {
  std::string text(1000, 'x');
  const void* const address = text.data();
  const SharedBytes bytes(std::move(text));
  BOOST_TEST(static_cast<const void*>(bytes.view().data()) == address);
  BOOST_TEST(SharedBytes("short").view() == "short");
  BOOST_TEST(SharedBytes().empty());
}

BOOST_AUTO_TEST_CASE(a_buffer_counts_once_until_its_last_slice_is_gone) {
  const uint64_t before = SharedBytes::total_bytes();
  SharedBytes whole(std::string(999, 'x') + "y");
  SharedBytes end = whole.slice(whole.view().substr(998));
  BOOST_TEST(SharedBytes::total_bytes() == before + 1000);
  whole = {};
  BOOST_TEST(end.view() == "xy");
  BOOST_TEST(SharedBytes::total_bytes() == before + 1000);
  end = {};
  BOOST_TEST(SharedBytes::total_bytes() == before);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
