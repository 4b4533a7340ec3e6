// On x86-64, the binary128 code is compared with the processor's own arithmetic.
#include "base/extended_float.h"

#include <boost/test/unit_test.hpp>
#include <cmath>
#include <string>
#include <utility>
#include <vector>

#include "base/random.h"

#ifdef __x86_64__
// glibc does not declare it for clang.
extern "C" __float128 parse_quad(const char*, char**) __asm__("strtof128");
#endif

namespace capstan {

BOOST_AUTO_TEST_SUITE(extended_float_test)

BOOST_AUTO_TEST_CASE(results_have_a_significand_of_64_bits) {
  BOOST_TEST(add_extended(1, 0x1p-64L) == 1);
  BOOST_TEST(add_extended(1, 0x1.0000000000000002p-64L) == 0x1.0000000000000002p0L);
  BOOST_TEST(parse_extended("0.1", nullptr) == 0xc.ccccccccccccccdp-7L);
}

#ifdef __x86_64__

BOOST_AUTO_TEST_CASE(binary128_sums_equal_those_of_the_processor) {
  Random random(1);
  const auto draw = [&](int64_t exponent) {
    // Significands near a power of two make ties.
    const uint64_t bits = random.chance(0.5) ? random.next() : (uint64_t{1} << 63) + random.below(5) - 2;
    return std::ldexp(static_cast<long double>(bits), static_cast<int>(exponent)) * (random.chance(0.5) ? 1 : -1);
  };
  for (const int64_t exponent : {-16445, -16400, 0, 16320}) {
    for (int i = 0; i < 10'000; ++i) {
      const long double a = draw(exponent);
      const long double b = draw(exponent - random.between(0, 130));
      BOOST_REQUIRE(binary128::add<__float128>(a, b) == static_cast<__float128>(a + b));
      BOOST_REQUIRE(binary128::add<__float128>(b, a) == static_cast<__float128>(a + b));
    }
  }
}

BOOST_AUTO_TEST_CASE(binary128_parsing_equals_strtold) {
  std::vector<std::string> texts = {"0",
                                    "inf",
                                    "1e-4950",
                                    "1e-4960",
                                    "1e-5000",
                                    "0x1p-16450",
                                    "1e5000",
                                    "0x1.ffffffffffffffffp16383",
                                    "18446744073709551617",
                                    "18446744073709551617.00000000000000000000001",
                                    "18446744073709551618.99999999999999999999999"};
  Random random(1);
  for (int exponent = -500; exponent < 500; ++exponent)
    texts.push_back(std::to_string(random.next()) + "e" + std::to_string(exponent));
  for (const std::string& digits : texts) {
    for (const std::string& text : {digits, "-" + digits}) {
      errno = 0;
      const long double expected = std::strtold(text.c_str(), nullptr);
      const int expected_error = std::exchange(errno, 0);
      const bool same = binary128::parse(parse_quad, text.c_str(), nullptr) == static_cast<__float128>(expected);
      const bool same_error = errno == expected_error;
      BOOST_TEST((same && same_error), text);
    }
  }
}

#endif

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
