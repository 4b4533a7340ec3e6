#include "server/admin/health/problems.h"

#include <boost/test/unit_test.hpp>

namespace capstan::health {
namespace {

Row reported(std::string_view node, std::string_view problem, std::string_view severity, const Texts& shards,
             bool may_be_stale = false) {
  return Row()
      .set("node", node)
      .set("problem", problem)
      .set("severity", severity)
      .set("message", "{shards} {has} it")
      .set("shards", shards)
      .set("may-be-stale", may_be_stale);
}

}  // namespace

BOOST_AUTO_TEST_SUITE(problems_test)

BOOST_AUTO_TEST_CASE(reports_are_joined_and_critical_ones_come_first) {
  const Rows merged = merge_problems(
      {reported("n1", "disk-low", "warning", {}), reported("n2", "no-leader", "critical", {"10"}),
       reported("n3", "of-a-later-release", "critical", {"1"}), reported("n1", "no-leader", "critical", {"2", "10"})},
      true);
  BOOST_REQUIRE(merged.size() == 3);
  BOOST_TEST(merged[0].text("message") == "shards 2, 10 have it");
  BOOST_TEST(merged[0].texts("nodes") == Texts({"n1", "n2"}));
  BOOST_TEST(merged[1].text("message") == "shard 1 has it");
}

BOOST_AUTO_TEST_CASE(a_follower_alone_counts_only_while_a_node_is_missing) {
  const Row follower = reported("n1", "restore-incomplete", "critical", {}, true);
  BOOST_TEST(merge_problems({follower}, true).empty());
  BOOST_TEST(merge_problems({follower}, false).size() == 1U);
  BOOST_TEST(merge_problems({follower, reported("n2", "restore-incomplete", "critical", {})}, true).size() == 1U);
}

BOOST_AUTO_TEST_CASE(a_damaged_answer_is_refused_or_merges) {
  const std::string bytes = encode_rows({reported("n1", "no-leader", "critical", {"1", "2"})});
  BOOST_TEST(encode_rows(decode_rows(bytes).value()) == bytes);
  for (size_t i = 1; i < bytes.size(); ++i) {
    BOOST_TEST(!decode_rows(bytes.substr(0, i)));
    for (const char wrong : {'\x00', '\x03', '\xff'}) {
      const std::optional<Rows> rows = decode_rows(std::string(bytes).replace(i, 1, 1, wrong));
      BOOST_TEST((!rows || !merge_problems(*rows, false).empty()));
    }
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::health
