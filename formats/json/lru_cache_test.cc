#include "formats/json/lru_cache.h"

#include <boost/test/unit_test.hpp>

namespace capstan::json {

BOOST_AUTO_TEST_SUITE(lru_cache_test)

namespace {

constexpr size_t kLimitBytes = 4 << 20;
constexpr size_t kItemBytes = 128 << 10;

struct OneThreadsLimit {
  OneThreadsLimit() { CacheMemory::set_limit(kLimitBytes, 1); }
  ~OneThreadsLimit() { CacheMemory::set_limit(SIZE_MAX, 1); }
};

void fill(LruCache<CacheEntry>& cache) {
  for (uint64_t key = 0; key < 200; ++key) cache.resize(*cache.get(key), kItemBytes);
}

}  // namespace

BOOST_FIXTURE_TEST_CASE(a_cache_uses_what_the_others_leave, OneThreadsLimit) {
  LruCache<CacheEntry> first, second;
  fill(first);
  BOOST_TEST(first.memory_bytes() > kLimitBytes / 2);
  BOOST_TEST(first.memory_bytes() <= kLimitBytes);
  fill(second);
  first.trim();
  BOOST_TEST(first.memory_bytes() == kLimitBytes / 2);
  BOOST_TEST(second.memory_bytes() == kLimitBytes / 2);
  BOOST_TEST((first.find(199) != nullptr && first.find(0) == nullptr));
}

BOOST_FIXTURE_TEST_CASE(an_entry_beyond_the_limit_stays_until_the_next_trim, OneThreadsLimit) {
  LruCache<CacheEntry> cache;
  cache.resize(*cache.get(1), 2 * kLimitBytes);
  BOOST_TEST(cache.find(1) != nullptr);
  cache.trim();
  BOOST_TEST(cache.memory_bytes() == 0u);
}

BOOST_AUTO_TEST_CASE(with_enough_memory_each_cache_has_its_full_size) {
  CacheMemory::set_limit(SIZE_MAX, 1);
  LruCache<CacheEntry> cache;
  fill(cache);
  cache.trim();
  BOOST_TEST(cache.memory_bytes() == kMaxCacheBytes);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::json
