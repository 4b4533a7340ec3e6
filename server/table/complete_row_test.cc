#include "server/table/complete_row.h"

#include <boost/test/unit_test.hpp>

namespace capstan {
BOOST_AUTO_TEST_SUITE(complete_row_test)

namespace {

constexpr CommandDefaults kSetDefaults = {.keys = {1, 1, 1},
                                          .scope = Scope::kShard,
                                          .categories = "set",
                                          .group = "set",
                                          .complexity = "O(1)",
                                          .elements = ElementKind::kMember};

}  // namespace

BOOST_AUTO_TEST_CASE(defaults_fill_only_the_fields_that_a_row_leaves_out) {
  const CommandSpec plain = complete_row({.name = "scard"}, kSetDefaults);
  BOOST_TEST((plain.keys == KeyPositions{1, 1, 1} && plain.scope == Scope::kShard));
  BOOST_TEST((plain.categories == "set" && plain.group == "set" && plain.complexity == "O(1)"));
  BOOST_TEST((plain.elements == ElementKind::kMember));

  const CommandSpec own = complete_row(
      {.name = "sintercard", .keys = {.numkeys = 1}, .scope = Scope::kSplit, .complexity = "O(N)"}, kSetDefaults);
  BOOST_TEST((own.keys == KeyPositions{.numkeys = 1} && own.scope == Scope::kSplit && own.complexity == "O(N)"));
}

BOOST_AUTO_TEST_CASE(containers_and_their_help_get_no_keys) {
  static constexpr CommandSpec kOnlyHelp[] = {{.name = "help"}};
  const CommandSpec container = complete_row({.name = "object", .subcommands = kOnlyHelp}, kSetDefaults);
  BOOST_TEST((container.keys == KeyPositions{} && container.scope == Scope::kConnection));
  BOOST_TEST((container.group == "set" && container.categories.empty()));

  const CommandSpec subcommand = complete_row(kOnlyHelp[0], kSetDefaults);
  BOOST_TEST((subcommand.keys == KeyPositions{} && subcommand.scope == Scope::kConnection));
  BOOST_TEST(subcommand.categories == "set");
}

BOOST_AUTO_TEST_SUITE_END()
}  // namespace capstan
