#include "server/memory/request_memory.h"

#include <boost/test/unit_test.hpp>
#include <vector>

namespace capstan {

BOOST_AUTO_TEST_SUITE(request_memory_test)

constexpr uint64_t kMib = 1 << 20;

BOOST_AUTO_TEST_CASE(the_hook_hears_of_notable_growth_only) {
  MemoryRules rules;
  std::vector<uint64_t> reports;
  rules.on_growth = [&](const MemoryNeed& need) {
    reports.push_back(need.bytes / kMib);
    return HasRoom::kNow;
  };
  uint64_t reported = 0;
  for (const uint64_t mib : {1, 3, 4, 4, 8, 9, 10, 2})
    BOOST_TEST((rules.report({mib * kMib}, reported) == HasRoom::kNow));
  BOOST_TEST(reports == (std::vector<uint64_t>{4, 8, 10}));
}

BOOST_AUTO_TEST_CASE(the_hook_postpones_only_what_can_be_postponed) {
  MemoryRules rules;
  rules.on_growth = [](const MemoryNeed&) { return HasRoom::kLater; };
  uint64_t reported = 0;
  BOOST_TEST((rules.report({.bytes = 8 * kMib, .can_postpone = false}, reported) == HasRoom::kNow));
  BOOST_TEST((rules.report({.bytes = 16 * kMib, .can_postpone = true}, reported) == HasRoom::kLater));
}

BOOST_AUTO_TEST_CASE(held_memory_counts_for_its_worker_and_its_request) {
  const MemoryRules first_worker;
  const MemoryRules second_worker;
  HeldMemory stays;
  stays.set(first_worker, 7, 100, 2 * kMib);
  {
    HeldMemory goes;
    goes.set(second_worker, 7, 50, 2 * kMib);
    goes.set(second_worker, 7, 30, 3 * kMib);
    const HeldMemory copy(goes);
    BOOST_TEST(second_worker.held_bytes->load() == 30u);
    BOOST_TEST(HeldMemory::needed_by(7) == 5 * kMib);
    BOOST_TEST((goes.share_of(7) == 3 * kMib && goes.share_of(8) == 0 && copy.share_of(7) == 0));
  }
  BOOST_TEST((first_worker.held_bytes->load() == 100 && second_worker.held_bytes->load() == 0));
  BOOST_TEST(HeldMemory::needed_by(7) == 2 * kMib);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
