#include "server/shard/commands/cold_attempt.h"

#include <absl/strings/str_split.h>

#include <boost/test/unit_test.hpp>

#include "base/random.h"
#include "lmdb-store/backend/memory_store.h"
#include "server/testing/single_node_parts.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(cold_attempt_test)

namespace {

// In these, # is a number, $ a long value, and @ the number of a key.
constexpr const char* kColdTemplates[] = {
    "HSET h@ # $ # $",
    "HINCRBY h@ n# 1",
    "HDEL h@ # #",
    "HMGET h@ # # #",
    "HEXPIRE h@ 1000# FIELDS 2 # #",
    "HPERSIST h@ FIELDS 1 #",
    "SADD s@ $ $",
    "SMOVE s@ s@ $",
    "SINTERCARD 2 s@ s@",
    "RPUSH l@ $ $",
    "LPUSH l@ $",
    "LMOVE l@ l@ LEFT RIGHT",
    "LINSERT l@ BEFORE $ $",
    "LREM l@ 1 $",
    "LRANGE l@ # #",
    "ZADD z@ # $ # $",
    "ZINCRBY z@ # $",
    "ZPOPMIN z@",
    "ZRANGEBYSCORE z@ # # WITHSCORES",
    "ZRANK z@ $",
    "ZUNIONSTORE z@ 2 z@ z@",
    "XADD x@ * f $",
    "XRANGE x@ - + COUNT #",
    "XTRIM x@ MAXLEN 1#",
    "SETRANGE t@ #000 $",
    "APPEND t@ $",
    "SETBIT t@ #0000 1",
    "GETRANGE t@ #000 #000",
};

std::vector<std::string> random_cold_command(Random& random) {
  std::vector<std::string> words = absl::StrSplit(kColdTemplates[random.below(std::size(kColdTemplates))], ' ');
  for (std::string& word : words) {
    if (word == "$") word = std::to_string(random.below(100)) + std::string(300, 'v');
    if (const size_t at = word.find('#'); at != std::string::npos)
      word.replace(at, 1, std::to_string(random.below(99)));
    if (const size_t at = word.find('@'); at != std::string::npos) word.replace(at, 1, std::to_string(random.below(2)));
  }
  return words;
}

struct ColdNode {
  lmdb_store::Keyspace& keyspace() const { return *node.state.keyspace; }
  lmdb_store::MemoryStore& store() const { return static_cast<lmdb_store::MemoryStore&>(*node.state.store); }

  // Runs the command until it replies.
  std::string run(const std::vector<std::string>& words) {
    std::unique_ptr<CommandState> state;
    for (int attempts = 0; attempts < 100; ++attempts) {
      TestCall command({words.begin(), words.end()});
      command.call.state = &state;
      const uint64_t cold_reads = store().page_cache().misses();
      const TaskOutcome outcome = node.run(command).outcome;
      waits += store().page_cache().misses() - cold_reads;
      if (outcome == TaskOutcome::kDone) return command.reply();
      BOOST_REQUIRE(command.out.empty());
      set_aside += node.parts.cold.last_miss().pages != 0 ? 1 : 0;
      for (const lmdb_store::WantedRow& row : node.parts.missing_rows.take()) fetch(row);
    }
    BOOST_FAIL("a command makes no progress: " << words[0]);
    return {};
  }
  void fetch(const lmdb_store::WantedRow& row) const {
    row.read_ahead ? row.read_ahead(*keyspace().rows().open_view()) : keyspace().fetcher().fetch_now({row});
  }

  void lose_caches() {
    node.write_journal();
    BOOST_REQUIRE(node.flushes.flush_now(node.state.journal->end()).ok());
    keyspace().memory().set_limits(0, 1 << 30);
    keyspace().memory().evict_excess();
    keyspace().memory().set_limits(1 << 30, 1 << 30);
    store().page_cache().clear();
    store().cache().note_miss();
  }

  SimulatedDisk disk{1};
  SingleNodeParts node{disk};
  uint64_t waits = 0;      // reads of cold entries within an evaluation or a join
  uint64_t set_aside = 0;  // attempts
};

}  // namespace

BOOST_AUTO_TEST_CASE(commands_that_are_set_aside_reply_as_in_memory_and_never_wait) {
  for (uint64_t seed = 1; seed <= 3; ++seed) {
    Random random(seed);
    ColdNode in_memory;
    ColdNode cold;
    for (int step = 0; step < 3000; ++step) {
      const std::vector<std::string> words = random_cold_command(random);
      if (random.chance(0.2)) cold.lose_caches();
      BOOST_REQUIRE_MESSAGE(cold.run(words) == in_memory.run(words),
                            words[0] << ", seed " << seed << ", step " << step);
      BOOST_REQUIRE_MESSAGE(cold.waits == 0, words[0] << " has waited, seed " << seed << ", step " << step);
    }
    BOOST_TEST((cold.set_aside > 1000 && in_memory.set_aside == 0));
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
