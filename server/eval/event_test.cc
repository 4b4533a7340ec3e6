#include "server/eval/event.h"

#include <boost/test/unit_test.hpp>

namespace capstan {

BOOST_AUTO_TEST_SUITE(event_test)

namespace {

std::string normal_form(std::string_view letters) {
  const std::optional<uint32_t> flags = parse_event_flags(letters);
  return flags ? event_letters(*flags) : "refused";
}

}  // namespace

BOOST_AUTO_TEST_CASE(letters_have_an_order) {
  BOOST_TEST(normal_form("") == "");
  BOOST_TEST(normal_form("xEgK") == "gxKE");
  BOOST_TEST(normal_form("EE") == "E");
  BOOST_TEST(normal_form("dtexzhsl$g") == "A");
  BOOST_TEST(normal_form("texzhsl$g") == "g$lshzxet");
  BOOST_TEST(normal_form("mnEKA") == "AnKEm");
  BOOST_TEST(normal_form("KEa") == "refused");
  BOOST_TEST(normal_form("K E") == "refused");
}

BOOST_AUTO_TEST_CASE(without_a_channel_nothing_is_wanted) {
  BOOST_TEST(wanted_events(*parse_event_flags("Amn")) == 0u);
  BOOST_TEST(wanted_events(*parse_event_flags("KE")) == 0u);
  BOOST_TEST(wanted_events(*parse_event_flags("K$x")) == (2u | 64u));
  BOOST_TEST(wanted_events(*parse_event_flags("E$x")) == (2u | 64u));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
