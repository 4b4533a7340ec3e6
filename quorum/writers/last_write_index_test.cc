#include "quorum/writers/last_write_index.h"

#include <boost/test/unit_test.hpp>
#include <vector>

#include "base/random.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(last_write_index_test)

// The positions pass 2^32, because the index stores only their low halves.
BOOST_AUTO_TEST_CASE(answers_are_exact_within_the_capacity_and_never_too_low_beyond_it) {
  constexpr uint64_t kFirstPosition = (uint64_t{1} << 32) - 200'000;
  for (const uint64_t backlog : {10, 50'000, 300'000}) {
    Random random(backlog);
    LastWriteIndex index;
    std::vector<uint64_t> last_writes(400'000);
    uint64_t settled = 0;
    bool is_exact = true;
    for (uint64_t position = kFirstPosition; position < kFirstPosition + 600'000; ++position) {
      const uint64_t written = random.below(last_writes.size());
      index.add(written, last_writes[written] = position);
      if (random.chance(0.001)) index.settle(settled = position - backlog);
      if (!random.chance(0.01)) continue;
      const uint64_t asked = random.chance(0.1) ? written : random.below(last_writes.size());
      const uint64_t right = last_writes[asked] > settled ? last_writes[asked] : 0;
      BOOST_REQUIRE(index.find(asked) >= right && index.find(asked) <= position);
      is_exact &= index.find(asked) == right;
    }
    BOOST_TEST(is_exact == (backlog < LastWriteIndex::kMinCapacity));
  }
}

BOOST_AUTO_TEST_CASE(more_memory_holds_more_keys) {
  LastWriteIndex index;
  index.set_memory(16 << 20);
  for (uint64_t key = 1; key <= 700'000; ++key) index.add(key, key);
  BOOST_TEST(index.find(0) == 0U);
  BOOST_TEST(index.find(5) == 5U);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
