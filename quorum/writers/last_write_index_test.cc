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
    BOOST_TEST(is_exact == (backlog < LastWriteIndex::kExactKeys));
  }
}

BOOST_AUTO_TEST_CASE(few_other_keys_count_beside_a_large_backlog) {
  const std::pair<uint64_t, uint64_t> loads[] = {{1'000'000, 1'000'000}, {5'000'000, 500'000}};
  for (const auto& [writes, backlog] : loads) {
    Random random(1);
    LastWriteIndex index;
    index.set_memory(2 << 20);
    for (uint64_t position = 1; position <= writes; ++position) {
      index.add(random.next(), position);
      if (position > backlog && position % 1000 == 0) index.settle(position - backlog);
    }
    unsigned false_positives = 0;
    for (int i = 0; i < 10'000; ++i) false_positives += index.find(random.next()) != 0 ? 1 : 0;
    BOOST_TEST(false_positives < 150U);
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
