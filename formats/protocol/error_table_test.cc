#include "formats/protocol/error_table.h"

#include <boost/test/unit_test.hpp>
#include <fstream>
#include <set>

namespace capstan {

BOOST_AUTO_TEST_SUITE(error_table_test)

using Effect = ErrorClass::Effect;

BOOST_AUTO_TEST_CASE(the_manual_agrees_with_the_table) {
  std::ifstream page(CAPSTAN_SOURCE_DIR "/docs/reference/errors.md");
  BOOST_REQUIRE(page.is_open());
  std::set<const ErrorClass*> documented;
  for (std::string line; std::getline(page, line);) {
    if (!line.starts_with("| `-")) continue;
    BOOST_TEST_INFO_SCOPE(line);
    const size_t end = line.find("` | ");
    const ErrorClass& row = classify_error(line.substr(4, end - 4));
    const std::string answer = line.substr(end + 4);
    BOOST_TEST((&row != &kUnlistedError && documented.insert(&row).second));
    BOOST_TEST(answer.starts_with("No") == (row.effect == Effect::kNone));
    BOOST_TEST(answer.starts_with("**Yes**") == (row.effect == Effect::kApplied));
  }
  for (const ErrorClass& row : error_table()) {
    const bool is_as_in_redis = row.first_words == "OOM" || row.first_words == "BUSY";
    if ((row.is_temporary_refusal() && !is_as_in_redis) || row.effect != Effect::kNone)
      BOOST_TEST(documented.contains(&row), "docs/reference/errors.md lacks " << row.first_words << row.marker);
  }
}

BOOST_AUTO_TEST_CASE(only_temporary_refusals_invite_an_http_retry) {
  for (const ErrorClass& row : error_table())
    BOOST_TEST((row.http_status == 503) == row.is_temporary_refusal(), row.first_words);
}

BOOST_AUTO_TEST_CASE(only_whole_words_at_the_start_count) {
  for (const char* reply : {"", "-", "+TRYAGAIN later\r\n", "-BUSYKEY exists\r\n", "-X TRYAGAIN later\r\n"})
    BOOST_TEST(&classify_reply(reply) == &kUnlistedError, reply);
  BOOST_TEST((classify_error("ERR unknown command 'the command was executed, '").effect == Effect::kNone));
  BOOST_TEST((classify_reply(encode_error(kNoReplicasError)).cause == ErrorClass::Cause::kReplicas));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
