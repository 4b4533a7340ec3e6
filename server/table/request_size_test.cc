#include "server/table/request_size.h"

#include <boost/test/unit_test.hpp>
#include <string>
#include <vector>

#include "server/process/request_limit.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(request_size_test)

namespace {

RequestSize counted(const std::vector<std::string_view>& words, RecentKeys* earlier = nullptr) {
  return size_of_command(*find_command(words[0]), words, earlier);
}

}  // namespace

BOOST_AUTO_TEST_CASE(only_writes_have_keys_and_elements) {
  const RequestSize read = counted({"mget", "a", "b"});
  BOOST_TEST((read.bytes == 6 && read.arguments == 3 && read.keys == 0));
  BOOST_TEST(counted({"mset", "a", "1", "b", "2"}).keys == 2u);
  BOOST_TEST(counted({"set", "a", "1", "ex", "2"}).few_elements == 0u);
  BOOST_TEST(counted({"hset", "h", "a", "1", "b", "2"}).few_elements == 2u);
  BOOST_TEST(counted({"hdel", "h", "a", "b", "c"}).few_elements == 3u);
  std::vector<std::string_view> many(102, "sadd");
  BOOST_TEST(counted(many).many_elements == 100u);
}

BOOST_AUTO_TEST_CASE(a_transaction_counts_a_repeated_key_once) {
  RecentKeys earlier;
  RequestSize size = counted({"rpush", "list", "a"}, &earlier);
  size += counted({"rpush", "list", "b", "c"}, &earlier);
  BOOST_TEST((size.commands == 2 && size.keys == 1 && size.few_elements == 1 && size.further_elements == 2));
}

// The transaction of the suite large_writes, which takes up to 590 MiB.
BOOST_AUTO_TEST_CASE(a_node_of_1_gib_takes_100000_jobs) {
  const std::string data(130, 'x');
  RecentKeys earlier;
  RequestSize size{.commands = 0, .may_span_shards = true};
  for (int i = 0; i < 100'000; ++i) {
    const std::string name = "job:" + std::to_string(i);
    size += counted({"hset", name, "status", "queued", "origin", "default", "created_at", "2027-01-03T08:56:41Z",
                     "timeout", "180", "data", data},
                    &earlier);
    size += counted({"rpush", "queue", name}, &earlier);
    size += counted({"sadd", "jobs", name}, &earlier);
    size += counted({"zadd", "due", "12345", name}, &earlier);
  }
  for (const bool is_clustered : {false, true}) {
    const RequestLimit limit = RequestLimit::of_node(uint64_t{1} << 30, is_clustered);
    BOOST_TEST(limit.allows(size));
    BOOST_TEST(limit.cost(size) > uint64_t{590} << 20);
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
