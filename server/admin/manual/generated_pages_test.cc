#include <boost/test/unit_test.hpp>
#include <cstdlib>
#include <fstream>
#include <iterator>
#include <string>

#include "server/admin/manual/markdown.h"
#include "server/admin/manual/pages.h"

namespace capstan::manual {
namespace {

std::string read_source_file(const std::string& path) {
  std::ifstream file(CAPSTAN_SOURCE_DIR "/" + path);
  return {std::istreambuf_iterator<char>(file), std::istreambuf_iterator<char>()};
}

// `./capstan docs` sets the variable.
void check_page(const std::string& path, const std::string& generated) {
  if (std::getenv("CAPSTAN_REWRITE_PAGES") != nullptr) std::ofstream(CAPSTAN_SOURCE_DIR "/" + path) << generated;
  BOOST_TEST((read_source_file(path) == generated), path + " is stale; run ./capstan docs");
}

}  // namespace

BOOST_AUTO_TEST_SUITE(generated_pages_test)

BOOST_AUTO_TEST_CASE(the_committed_pages_match_the_tables) {
  check_page("docs/reference/compatibility.md", compatibility_page());
  check_page("docs/reference/commands.md", commands_page());
  check_page("docs/reference/directives.md", directives_page(read_source_file("conf/capstan.conf")));
  check_page("docs/reference/metrics.md", metrics_page());
  check_page("docs/reference/problems.md", problems_page());
}

BOOST_AUTO_TEST_CASE(paths_of_pages_become_relative_links) {
  Markdown page;
  page.paragraph("See docs/reference/problems.md#disk-full. Or [the guide](docs/guide/monitoring.md), in docs/.");
  BOOST_TEST(page.text() ==
             "See [problems.md](problems.md#disk-full). Or [the guide](../guide/monitoring.md), in docs/.\n");
}

BOOST_AUTO_TEST_CASE(plain_text_is_escaped_except_for_code) {
  BOOST_TEST(escaped("tls-* <a> `tls-* <a>`") == "tls-\\* \\<a> `tls-* <a>`");
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::manual
