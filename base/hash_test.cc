#include "base/hash.h"

#include <boost/test/unit_test.hpp>
#include <string>

#include "base/random.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(hash_test)

// XXH3 has other code for inputs of up to 16, 128 and 240 bytes, and for the seed 0.
BOOST_AUTO_TEST_CASE(pieces_hash_like_their_concatenation) {
  Random random(1);
  std::string bytes;
  for (int size = 0; size < 3000; ++size) {
    const std::string_view whole = bytes;
    const size_t cut = random.below(whole.size() + 1);
    const std::string_view pieces[] = {whole.substr(0, cut), {}, whole.substr(cut)};
    for (const uint64_t seed : {uint64_t{0}, random.next()})
      BOOST_REQUIRE_EQUAL(hash64_of_pieces(pieces, seed), hash64(whole, seed));
    bytes += static_cast<char>(random.next());
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
