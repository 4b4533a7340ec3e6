#include "bench/load/workload.h"

#include <algorithm>
#include <boost/test/unit_test.hpp>
#include <cmath>
#include <set>
#include <vector>

#include "base/slot.h"

namespace capstan::bench {

namespace {

// The first letter of each of `count` requests.
std::string initials(const WorkloadOptions& options, uint64_t count) {
  CommandWriter writer(options, 1);
  std::string found;
  for (uint64_t i = 0; i < count; ++i) {
    std::string out;
    writer.append({.in_connection = i}, out);
    found += out.at(std::string_view("*1\r\n$1\r\n").size());
  }
  return found;
}

}  // namespace

BOOST_AUTO_TEST_SUITE(workload_test)

BOOST_AUTO_TEST_CASE(a_rotation_repeats_each_request_by_its_weight) {
  BOOST_TEST(initials({.requests = {{"A", 3}, {"B"}, {"C", 2}}, .rotate = true}, 13) == "AAABCCAAABCCA");
}

BOOST_AUTO_TEST_CASE(a_mix_is_drawn_by_weight) {
  const std::string drawn = initials({.requests = {{"A", 19}, {"B"}}}, 100'000);
  BOOST_CHECK_CLOSE(static_cast<double>(std::ranges::count(drawn, 'B')), 5000, 5);
  BOOST_TEST(drawn.find("BB") != std::string::npos);
}

BOOST_AUTO_TEST_CASE(the_mixed_workload_has_its_share_of_gets) {
  for (const uint32_t percent : {0U, 95U, 100U}) {
    const std::string drawn = initials({.operation = Operation::kMixed, .get_percent = percent}, 10'000);
    BOOST_CHECK_CLOSE(static_cast<double>(std::ranges::count(drawn, 'G')), 100.0 * percent, 1);
  }
}

BOOST_AUTO_TEST_CASE(a_request_can_name_its_caller_and_serial) {
  std::string out;
  CommandWriter({.requests = {{"ID c<caller> <serial>"}}}, 9).append({.in_run = 42, .caller = 7}, out);
  BOOST_TEST(out == "*3\r\n$2\r\nID\r\n$15\r\nc9-000000000007\r\n$19\r\n1000000000000000042\r\n");
}

BOOST_AUTO_TEST_CASE(a_command_is_resp_with_a_key_of_twelve_digits) {
  WorkloadOptions options{.operation = Operation::kIncr, .sequential = true, .keys = 1000};
  std::string out = "before";
  CommandWriter(options, 1).append({.in_run = 42}, out);
  BOOST_TEST(out == "before*2\r\n$4\r\nINCR\r\n$16\r\nkey:000000000042\r\n");
}

BOOST_AUTO_TEST_CASE(a_load_by_slot_sets_every_key_once) {
  constexpr uint32_t kKeys = 50'000;
  const auto order = std::make_shared<const std::vector<uint32_t>>(keys_by_slot("key:", kKeys));
  CommandWriter writer({.operation = Operation::kGet, .sequential = true, .keys = kKeys, .order = order}, 1);
  std::vector<std::string> names;
  for (uint32_t i = 0; i < kKeys; ++i) {
    std::string out;
    writer.append({.in_run = i}, out);
    names.push_back(out.substr(out.find("key:"), 16));
  }
  BOOST_TEST(std::ranges::is_sorted(names, {}, slot_of));
  BOOST_TEST(std::set(names.begin(), names.end()).size() == kKeys);
}

BOOST_AUTO_TEST_CASE(a_request_may_have_several_commands_and_keys) {
  CommandWriter writer({.sequential = true, .key_prefix = "", .requests = {{"MULTI; DEL <key>  {a}<key> ; ;EXEC"}}}, 1);
  std::string out;
  BOOST_TEST(writer.append({.in_run = 7}, out).replies == 3U);
  BOOST_TEST(out ==
             "*1\r\n$5\r\nMULTI\r\n*3\r\n$3\r\nDEL\r\n$12\r\n000000000007\r\n$15\r\n{a}000000000007\r\n"
             "*1\r\n$4\r\nEXEC\r\n");
}

BOOST_AUTO_TEST_CASE(values_have_their_size_and_differ) {
  WorkloadOptions options{.operation = Operation::kSet, .sequential = true, .keys = 3, .value_bytes = 5};
  CommandWriter writer(options, 1);
  std::set<std::string> values;
  for (uint64_t i = 0; i < 10; ++i) {
    std::string out;
    writer.append({.in_run = i}, out);
    std::string head = "*3\r\n$3\r\nSET\r\n$16\r\nkey:00000000000" + std::to_string(i % 3) + "\r\n$5\r\n";
    BOOST_TEST(out.substr(0, head.size()) == head);
    BOOST_TEST(out.size() == head.size() + 7);
    values.insert(out.substr(head.size()));
  }
  BOOST_TEST(values.size() > 5u);
}

BOOST_AUTO_TEST_CASE(collection_workloads_write_to_one_key) {
  std::string hset, lpush;
  CommandWriter({.operation = Operation::kHset, .sequential = true, .value_bytes = 0}, 1).append({.in_run = 7}, hset);
  BOOST_TEST(hset == "*4\r\n$4\r\nHSET\r\n$6\r\nmyhash\r\n$16\r\nkey:000000000007\r\n$0\r\n\r\n");
  CommandWriter({.operation = Operation::kLpush, .value_bytes = 0}, 1).append({.in_run = 7}, lpush);
  BOOST_TEST(lpush == "*3\r\n$5\r\nLPUSH\r\n$6\r\nmylist\r\n$0\r\n\r\n");
}

BOOST_AUTO_TEST_CASE(zipfian_frequencies_follow_the_power_law) {
  Random random(1);
  std::vector<double> counts(10);
  const Zipfian zipfian(counts.size());
  for (int i = 0; i < 300'000; ++i) ++counts.at(zipfian.draw(random));
  for (size_t rank = 1; rank < counts.size(); ++rank)
    BOOST_CHECK_CLOSE(counts[0] / counts[rank], std::pow(rank + 1, 0.99), 4);
}

BOOST_AUTO_TEST_CASE(a_budget_hands_out_every_command_once) {
  Budget budget(10);
  uint64_t next = 0;
  for (Budget::Share share = budget.take(4); share.count > 0; share = budget.take(4)) {
    BOOST_TEST(share.first == next);
    next += share.count;
  }
  BOOST_TEST(next == 10u);
  Budget endless;
  BOOST_TEST(endless.take(7).count == 7u);
  endless.stop();
  BOOST_TEST(endless.take(7).count == 0u);
}

BOOST_AUTO_TEST_CASE(the_compressible_share_of_a_value_repeats_one_character) {
  std::string out;
  CommandWriter({.value_bytes = 500, .compressible_percent = 50}, 1).append({}, out);
  BOOST_TEST(out.ends_with(std::string(250, '0') + "\r\n"));
  BOOST_TEST(!out.ends_with(std::string(255, '0') + "\r\n"));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::bench
