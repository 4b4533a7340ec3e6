#include "formats/json/strings.h"

#include <boost/test/unit_test.hpp>
#include <nlohmann/json.hpp>
#include <random>
#include <span>
#include <vector>

#include "formats/json/scanner.h"

namespace capstan::json {
namespace {

using namespace std::string_view_literals;

bool decodes_as_utf8(std::string_view text) {
  Scanner in{text};
  while (in.take_code_point()) {
  }
  return in.at_end();
}

// Runs of letters put the pieces at every position of a block.
std::string mix_of(std::span<const std::string_view> pieces, std::mt19937& random) {
  std::string text;
  const size_t longest_run = random() % 40;
  for (size_t left = random() % 200 == 0 ? 3000 : random() % 12; left > 0; --left)
    text.append(random() % (longest_run + 1), 'a').append(pieces[random() % pieces.size()]);
  return text;
}

BOOST_AUTO_TEST_SUITE(strings_test)

BOOST_AUTO_TEST_CASE(the_check_of_utf8_agrees_with_the_decoder) {
  constexpr auto kBounds = "\x00\x7f\x80\x8f\x90\x9f\xa0\xbf\xc0\xc1\xc2\xdf\xe0\xe1\xed\xef\xf0\xf1\xf4\xf5\xff"sv;
  std::mt19937 random(1);
  for (size_t all = 0; all < kBounds.size() * kBounds.size() * kBounds.size() * kBounds.size(); ++all) {
    std::string text = random() % 2 == 0 ? "é" : "";
    text.append(random() % 36, 'a');
    for (size_t i = 0, rest = all; i < 4; ++i, rest /= kBounds.size()) text += kBounds[rest % kBounds.size()];
    text.append(random() % 2 * (random() % 36), 'a');
    if (is_utf8(text) != decodes_as_utf8(text)) BOOST_FAIL("sequence " << all);
  }
}

BOOST_AUTO_TEST_CASE(every_byte_is_escaped_as_by_the_library) {
  std::string ascii;
  for (int byte = 0; byte < 128; ++byte) ascii += static_cast<char>(byte);
  std::vector<std::string_view> pieces{"é", "日", "😀", "\"\"\"\"", "\1\1\1\1\1\1\1\1\1\1\1\1\1\1\1\1\1"};
  for (const char& byte : ascii) pieces.emplace_back(&byte, 1);
  std::mt19937 random(2);
  for (int round = 0; round < 5000; ++round) {
    const std::string bytes = mix_of(pieces, random);
    std::string text = "\"";
    append_escaped(text, bytes);
    text += '"';
    BOOST_REQUIRE_EQUAL(text, nlohmann::json(bytes).dump());
    BOOST_REQUIRE_EQUAL(escaped_size(bytes) + 2, text.size());
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace
}  // namespace capstan::json
