#include "server/eval/write_set.h"

#include <algorithm>
#include <boost/test/unit_test.hpp>
#include <deque>
#include <sstream>
#include <string>
#include <tuple>
#include <vector>

#include "base/random.h"
#include "base/random_testing.h"
#include "server/eval/evaluation_testing.h"
#include "server/table/run_command.h"

namespace capstan {

BOOST_FIXTURE_TEST_SUITE(write_set_test, EvaluationFixture)

namespace {

using Words = std::vector<std::string>;
using Family = std::vector<std::string_view>;
const KeyRef kKey(0, "a");
constexpr size_t kLongBytes = 100;

// K is a key, N a small number, L a value too long for a compact collection, and X one that needs chunks.
const Family kAnyType{"DEL K",     "EXISTS K",   "TYPE K",           "PEXPIRE K 5000", "PTTL K",
                      "PERSIST K", "RENAME K K", "COPY K K REPLACE", "DBSIZE",         "FLUSHDB"};
const Family kStrings{"SET K N", "SET K X", "SET K N PX 900", "APPEND K L", "SETRANGE K N N", "SETRANGE K 70000 N",
                      "GET K",   "STRLEN K"};
const Family kLongStrings{"SET K X",      "APPEND K X",       "APPEND K N", "SETRANGE K N X", "SETRANGE K 70000 N",
                          "SETBIT K N 1", "SETBIT K 90000 1", "GET K",      "STRLEN K"};
const Family kCounters{"SET K N", "INCRBY K N", "INCRBY K N", "INCRBYFLOAT K 0.1", "GET K"};
const Family kBitmaps{"SETBIT K N 1", "SETBIT K N 0", "SETBIT K 200 1", "GET K"};
const Family kHyperLogLogs{"PFADD K N", "PFCOUNT K", "PFMERGE K K"};
const Family kHashes{"HSET K N N", "HSET K L N", "HINCRBY K N N", "HDEL K N", "HMGET K N N", "HLEN K"};
const Family kSets{"SADD K N N", "SADD K L", "SREM K N", "SMOVE K K N", "SISMEMBER K N", "SCARD K"};
const Family kSortedSets{"ZADD K N N", "ZADD K N L", "ZINCRBY K N N", "ZPOPMAX K", "ZRANGE K 0 -1 WITHSCORES"};
const Family kLists{"RPUSH K N L", "LPUSH K N", "LSET K 0 N", "RPOPLPUSH K K", "LREM K 1 N", "LRANGE K 0 -1"};
const Family kStreams{
    "XADD K * f N", "XADD K MAXLEN 2 * f L", "xgroup create K g 0 MKSTREAM", "XREADGROUP GROUP g c STREAMS K >",
    "XRANGE K - +", "XPENDING K g"};

Words draw_words(Random& random, const Family& of_type) {
  const Family& family = random.chance(0.15) ? kAnyType : of_type;
  std::istringstream pattern{std::string(family[random.below(family.size())])};
  Words words;
  for (std::string word; pattern >> word; words.push_back(word)) {
    if (word == "K") word = random.chance(0.7) ? "a" : "b";
    if (word == "N") word = std::to_string(random.below(4));
    if (word == "L") word.assign(kLongBytes, 'l');
    if (word == "X") word.assign(lmdb_store::kChunkBytes + 100, 'x');
  }
  return words;
}

std::string run_words(Evaluation& evaluation, const Words& words, bool keeps_words = false) {
  resp::OutputBuffer out;
  resp::Writer writer(out, resp::Protocol::kResp2);
  std::vector<std::string_view> args;
  for (const std::string& word : words) args.push_back(keeps_words ? evaluation.keep(word) : word);
  Call call{.spec = find_command(args[0]), .args = args, .evaluation = &evaluation, .writer = &writer};
  if (!call.spec->subcommands.empty()) call.spec = &command_by_full_name(words[0] + '|' + words[1]);
  BOOST_REQUIRE(run_data_command(*call.spec, call) == Outcome::kDone);
  return std::string(out.view());
}

// Encodes the record. COPY and RENAME list elements in another order while their source is pending. Only compact hashes
// and sets keep the order of their elements, so the elements of other replaced keys are sorted first.
std::string normalised(Record record) {
  if (!record.has_effect()) return {};
  for (KeyEffect& key : record.keys) {
    const bool keeps_order = std::none_of(key.elements.begin(), key.elements.end(), [](const ElementEffect& effect) {
      return is_ordered(effect.kind) || effect.id.size() == kLongBytes;
    });
    if (keeps_order || !key.remove) continue;
    std::sort(key.elements.begin(), key.elements.end(), [](const ElementEffect& a, const ElementEffect& b) {
      return std::tie(a.kind, a.id) < std::tie(b.kind, b.id);
    });
  }
  std::string bytes;
  Encoder out(bytes);
  encode_record(record, out);
  return bytes;
}

// Two shards get the same records. One evaluates each transaction in one piece, after the unrelated records. The other
// suspends it after every command, and takes the unrelated records in between. Both must build the same record.
class Comparison {
 public:
  Comparison(uint64_t seed, LogId log, const Family& family)
      : random_(seed), log_(log), family_(family), whole_(log), interrupted_(log) {
    for (EvaluationFixture* const shard : {&whole_, &interrupted_}) shard->evaluation().notifier().set_classes(~0u);
  }

  void run() {
    for (int64_t now_ms = 1000; now_ms < 4000; now_ms += 500) {
      if (random_.chance(0.3)) add_sibling(now_ms);
      std::vector<Words> commands(1 + random_.below(6));
      for (Words& words : commands) words = draw_words(random_, family_);
      const std::string actual = run_interrupted(commands, now_ms);
      BOOST_REQUIRE_EQUAL(actual, run_whole(commands, now_ms));
      BOOST_REQUIRE_EQUAL(interrupted_.events(), whole_.events());
      BOOST_REQUIRE((normalised(interrupted_.record()) == normalised(whole_.record())));
      BOOST_REQUIRE_EQUAL(interrupted_.propose().size(), whole_.propose().size());
    }
  }

 private:
  void add_sibling(int64_t now_ms) {
    ElementEffect effect{.value = "2", .additive = random_.chance(0.5)};
    if (&family_ == &kHashes) effect.kind = ElementKind::kField, effect.id = "1";
    for (EvaluationFixture* const shard : {&whole_, &interrupted_}) {
      shard->apply_all();
      shard->apply_concurrent(kKey, effect, Hlc::at_ms(now_ms - 1));
    }
  }

  void write_unrelated(EvaluationFixture& shard, bool apply) {
    shard.begin();
    shard.evaluation().strings().set(KeyRef(1, "unrelated"), "value");
    shard.propose();
    if (apply || !log_.agreed()) shard.apply_all();
  }

  std::string run_whole(const std::vector<Words>& commands, int64_t now_ms) {
    for (size_t i = 0; i <= commands.size(); ++i) write_unrelated(whole_, true);
    whole_.begin(now_ms, Hlc::at_ms(now_ms));
    std::string replies;
    for (const Words& words : commands) replies += run_words(whole_.evaluation(), words);
    return replies;
  }

  std::string run_interrupted(const std::vector<Words>& commands, int64_t now_ms) {
    write_unrelated(interrupted_, random_.chance(0.5));
    interrupted_.begin(now_ms, Hlc::at_ms(now_ms));
    std::string replies;
    Evaluation& evaluation = interrupted_.evaluation();
    const bool keeps_keys = &family_ == &kLongStrings && log_.agreed();  // as a transaction's branch does
    if (keeps_keys) take_provisional_dot();
    for (Words words : commands) {
      replies += run_words(evaluation, words, keeps_keys);
      if (!keeps_keys) evaluation.effects().own_bytes();
      ChangedKeys::Cache keys = keeps_keys ? evaluation.changes().take_keys_with_many_changes() : ChangedKeys::Cache();
      WriteSet suspended = evaluation.suspend();
      for (std::string& word : words) std::fill(word.begin(), word.end(), '#');
      words.clear();
      write_unrelated(interrupted_, random_.chance(0.5));
      interrupted_.resume(std::move(suspended));
      if (keeps_keys) take_provisional_dot();
      evaluation.changes().restore(std::move(keys));
    }
    if (keeps_keys) interrupted_.resume(evaluation.suspend());
    return replies;
  }

  void take_provisional_dot() {
    const Dot dot{log_, uint64_t{1} << 47};
    Clock context = interrupted_.record().context;
    context.set(log_, dot.number - 1);
    interrupted_.evaluation().resume(interrupted_.evaluation().suspend(), dot, context);
  }

  Random random_;
  const LogId log_;
  const Family& family_;
  EvaluationFixture whole_;
  EvaluationFixture interrupted_;
};

void compare_with_uninterrupted(const Family& family) {
  const auto run = [&](uint64_t seed) {
    for (const LogId log : {EvaluationFixture::kRaftLog, LogId{7}}) {
      BOOST_TEST_CONTEXT("seed " << seed << ", log " << log.value) Comparison(seed, log, family).run();
    }
  };
  for (uint64_t seed = 1; seed <= 40; ++seed) run(seed);
  // These copy a pending hash, set, stream and sorted set.
  for (const uint64_t seed : {1'979'852'569u, 3'245'224'964u, 3'366'599'206u, 3'716'972'777u}) run(seed);
  with_new_seeds(10, run);
}

}  // namespace

BOOST_AUTO_TEST_CASE(strings_resume) { compare_with_uninterrupted(kStrings); }
BOOST_AUTO_TEST_CASE(long_strings_resume) { compare_with_uninterrupted(kLongStrings); }
BOOST_AUTO_TEST_CASE(counters_resume) { compare_with_uninterrupted(kCounters); }
BOOST_AUTO_TEST_CASE(bitmaps_resume) { compare_with_uninterrupted(kBitmaps); }
BOOST_AUTO_TEST_CASE(hyperloglogs_resume) { compare_with_uninterrupted(kHyperLogLogs); }
BOOST_AUTO_TEST_CASE(hashes_resume) { compare_with_uninterrupted(kHashes); }
BOOST_AUTO_TEST_CASE(sets_resume) { compare_with_uninterrupted(kSets); }
BOOST_AUTO_TEST_CASE(sorted_sets_resume) { compare_with_uninterrupted(kSortedSets); }
BOOST_AUTO_TEST_CASE(lists_resume) { compare_with_uninterrupted(kLists); }
BOOST_AUTO_TEST_CASE(streams_resume) { compare_with_uninterrupted(kStreams); }

BOOST_AUTO_TEST_CASE(arguments_are_borrowed_until_they_are_copied_once) {
  const std::string value = "value";
  const auto address = [this] { return static_cast<const void*>(record().keys[0].elements[0].value.data()); };
  begin();
  evaluation().strings().set(kKey, value);
  resume(evaluation().suspend());
  BOOST_TEST(address() == static_cast<const void*>(value.data()));
  evaluation().effects().own_bytes();
  const void* const copy = address();
  BOOST_TEST(copy != static_cast<const void*>(value.data()));
  resume(evaluation().suspend());
  evaluation().effects().own_bytes();
  BOOST_TEST(address() == copy);
}

BOOST_AUTO_TEST_CASE(suspended_write_sets_are_invisible_and_independent) {
  std::deque<WriteSet> suspended;
  for (const char* const name : {"first", "second", "dropped"}) {
    begin();
    BOOST_TEST(evaluation().databases().count(0) == 0);
    evaluation().strings().set(KeyRef(0, name), name);
    suspended.push_back(evaluation().suspend());
    BOOST_TEST(!record().has_effect());
  }
  for (const size_t index : {1, 0}) {
    resume(std::move(suspended[index]));
    commit();
  }
  BOOST_TEST(evaluation().databases().count(0) == 2);
  for (const char* const name : {"first", "second"})
    BOOST_TEST(evaluation().strings().get(KeyRef(0, name)).value == name);
}

BOOST_AUTO_TEST_CASE(time_and_flags_resume_with_the_writes) {
  begin();
  evaluation().strings().set(kKey, "pending");
  propose();
  begin(1000, Hlc::at_ms(1000));
  evaluation().keys().set_expiry(kKey, 1001);
  evaluation().note_damage(Damage::kInRead);
  WriteSet suspended = evaluation().suspend();
  begin(5000, Hlc::at_ms(5000));
  resume(std::move(suspended));
  BOOST_TEST((evaluation().saw_pending() && evaluation().damage() == Damage::kInRead));
  BOOST_TEST((evaluation().now_ms() == 1000 && record().hlc == Hlc::at_ms(1000)));
  BOOST_TEST(evaluation().keys().exists(kKey));
}

BOOST_AUTO_TEST_CASE(a_resumed_context_still_covers_the_weak_writes_that_were_read) {
  const Dot weak = apply_concurrent(kKey, {.value = "weak"});
  begin();
  evaluation().strings().get(kKey);
  resume(evaluation().suspend());
  BOOST_TEST((evaluation().saw_unsettled() && record().context.covers(weak)));
}

BOOST_AUTO_TEST_CASE(a_weak_write_during_the_suspension_comes_before_the_write_set) {
  for (const bool clears : {false, true}) {
    begin();
    evaluation().strings().set(kKey, "strong");
    if (clears) evaluation().databases().clear(0);
    WriteSet suspended = evaluation().suspend();
    apply_concurrent(kKey, {.value = "weak"});
    resume(std::move(suspended));
    commit();
    BOOST_TEST(evaluation().strings().get(kKey).value == (clears ? "" : "strong"));
    BOOST_TEST(!evaluation().conflicts().has_outcome(), "no sibling is left");
  }
}

BOOST_AUTO_TEST_CASE(a_write_set_resumes_over_rows_that_have_left_memory) {
  begin();
  evaluation().strings().set(kKey, "1");
  commit();
  evaluation().strings().add(kKey, Number::integer(2), "3");
  WriteSet suspended = evaluation().suspend();
  move_rows_to_disk();
  resume(std::move(suspended));
  BOOST_TEST(!evaluation().keys().resident(kKey));
  keyspace().rows().read_now(evaluation().rows().missing());
  BOOST_TEST(evaluation().strings().get(kKey).value == "3");
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
