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

// Calls run(seed) for consecutive seeds, and prints the first. They are fixed, unless the environment has CAPSTAN_RUNS,
// which also multiplies their number. CAPSTAN_FIRST_SEED repeats a run.
template <typename Run>
void with_new_seeds(const TestSizes& sizes, Run&& run) {
  const char* const wanted = std::getenv("CAPSTAN_RUNS");
  const uint64_t runs = test_size(sizes) * (wanted == nullptr ? 1 : std::stoull(wanted));
  const char* const given = std::getenv("CAPSTAN_FIRST_SEED");
  constexpr uint64_t kFixedSeed = 825427813;
  uint64_t first = wanted == nullptr ? kFixedSeed : std::random_device()();
  if (given != nullptr) first = std::stoull(given);
  std::printf("%lu seeds from %lu on\n", runs, first);
  for (uint64_t seed = first; seed < first + runs; ++seed) run(seed);
}

// The same with a fifth of the seeds under sanitizers.
template <typename Run>
void with_new_seeds(uint64_t usual, Run&& run) {
  with_new_seeds(TestSizes{.sanitized = usual / 5 + 1, .usual = usual}, run);
}

}  // namespace capstan
