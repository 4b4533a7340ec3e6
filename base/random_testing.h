// The sizes and seeds of long or random tests.
#pragma once

#include <cstdint>
#include <cstdio>
#include <cstdlib>
#include <random>
#include <string>

namespace capstan {

#ifdef CAPSTAN_SANITIZED
inline constexpr bool kSanitized = true;  // ten to thirty times slower
#else
inline constexpr bool kSanitized = false;
#endif

struct TestSizes {
  uint64_t sanitized = 0;
  uint64_t usual = 0;
  uint64_t deep = usual;  // if CAPSTAN_RUNS is set, as by `./capstan test --deep` and `./capstan sim`
};

// Chooses a number of fixed seeds, keys or steps for this build and run.
inline uint64_t test_size(const TestSizes& sizes) {
  if (kSanitized) return sizes.sanitized;
  return std::getenv("CAPSTAN_RUNS") == nullptr ? sizes.usual : sizes.deep;
}

// Calls run(seed) for new seeds in a row, and prints the first. The environment's CAPSTAN_RUNS multiplies their number,
// and CAPSTAN_FIRST_SEED repeats a run.
template <typename Run>
void with_new_seeds(const TestSizes& sizes, Run&& run) {
  const char* const wanted = std::getenv("CAPSTAN_RUNS");
  const uint64_t runs = test_size(sizes) * (wanted == nullptr ? 1 : std::stoull(wanted));
  const char* const given = std::getenv("CAPSTAN_FIRST_SEED");
  const uint64_t first = given == nullptr ? std::random_device()() : std::stoull(given);
  std::printf("%lu new seeds from %lu on\n", runs, first);
  for (uint64_t seed = first; seed < first + runs; ++seed) run(seed);
}

// The same with a fifth of the seeds under sanitizers.
template <typename Run>
void with_new_seeds(uint64_t usual, Run&& run) {
  with_new_seeds(TestSizes{.sanitized = usual / 5 + 1, .usual = usual}, run);
}

}  // namespace capstan
