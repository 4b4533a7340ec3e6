#include "server/feed/change_log.h"

#include <boost/test/unit_test.hpp>
#include <map>

#include "base/random.h"
#include "formats/feed/transfer_marks.h"
#include "lmdb-store/testing/fault_file.h"
#include "server/feed/read_changes.h"

namespace capstan::backup {
namespace {

constexpr uint64_t kWritesPerLog = 60;
constexpr uint64_t kTransactionBytes = 10'000;
using CounterImages = std::map<char, char>;

CounterImages counters_at(const Clock& clock) {
  CounterImages counters;
  for (const Dot& end : clock) {
    for (uint64_t number = 1; number <= end.number; ++number) ++counters[static_cast<char>(number % 7)];
  }
  return counters;
}

// Applies two logs of increments in a random order. Each transaction holds a counter's name and its new value.
struct LoggingReplica {
  explicit LoggingReplica(uint64_t seed, uint64_t max_bytes = 2 << 20) : random(seed), files(seed), limit(max_bytes) {
    BOOST_REQUIRE(files.make_directory("/shard").ok());
    start(origin);
  }
  void start(const Clock& clock) {
    log.reset();
    log.emplace(files, "/shard", clock, now_ms);
    log->record(limit, now_ms);
  }
  void apply(uint64_t count, uint64_t writes_per_log = kWritesPerLog, uint64_t bytes = kTransactionBytes) {
    while (count > 0 && log->end()[LogId{1}] + log->end()[LogId{2}] < 2 * writes_per_log) {
      const LogId writer{1 + random.below(2)};
      const uint64_t number = log->end()[writer] + 1;
      if (number > writes_per_log) continue;
      const auto name = static_cast<char>(number % 7);
      const auto value = static_cast<char>(counters_at(log->end())[name] + 1);
      log->append({{writer, number}, 0, name + std::string(bytes, value)}, ++now_ms);
      --count;
    }
  }
  std::optional<Frame> read(const Clock& reader) {
    Result<Frame> frame = read_changes(*log, {reader}, 1);
    return frame ? std::optional(std::move(*frame)) : std::nullopt;
  }

  const Clock origin{{LogId{1}, 1}};
  Random random;
  lmdb_store::FaultFileSystem files;
  uint64_t limit;
  int64_t now_ms = 1;
  std::optional<ChangeLog> log;
};

struct CheckingReader {
  // Reads one frame, and checks that the result is the state of its clock. Returns false at a gap.
  bool advance(LoggingReplica& replica) {
    const std::optional<Frame> frame = replica.read(clock);
    if (!frame) return false;
    BOOST_REQUIRE(clock.covers(frame->from) && frame->next.clock.covers(clock));
    BOOST_REQUIRE(frame->next.clock != clock || frame->caught_up);
    Decoder in(frame->transactions);
    for (Transaction each; each.decode(in);) counters[each.changes[0]] = each.changes[1];
    clock = frame->next.clock;
    BOOST_REQUIRE(counters == counters_at(clock));
    return true;
  }
  bool catch_up(LoggingReplica& replica) {
    while (clock != replica.log->end()) {
      if (!advance(replica)) return false;
    }
    return true;
  }

  Clock clock{{LogId{1}, 1}};
  CounterImages counters = counters_at(clock);
};

}  // namespace

BOOST_AUTO_TEST_SUITE(change_log_test)

BOOST_AUTO_TEST_CASE(a_reader_that_switches_replicas_has_the_state_of_its_clock) {
  for (uint64_t seed = 1; seed <= 30; ++seed) {
    Random random(seed);
    LoggingReplica replicas[] = {LoggingReplica(seed), LoggingReplica(~seed)};
    for (LoggingReplica& replica : replicas) replica.apply(UINT64_MAX);
    for (CheckingReader reader; reader.clock != replicas[0].log->end();)
      BOOST_REQUIRE(reader.advance(replicas[random.below(2)]));
  }
}

// After each start the records since the checkpoint are applied again, in another order.
BOOST_AUTO_TEST_CASE(crashes_and_power_failures_leave_no_gap) {
  for (uint64_t seed = 1; seed <= 40; ++seed) {
    LoggingReplica replica(seed, 5 << 20);  // the dropped tails count towards the limit
    Random& random = replica.random;
    Clock stored = replica.origin;
    CheckingReader live;
    for (int round = 0; round < 12; ++round) {
      if (random.below(2) == 0) replica.files.crash_at(replica.files.operations() + random.below(20));
      replica.apply(random.below(20));
      replica.log->checkpoint(replica.now_ms)();
      if (!replica.files.crashed() && random.below(4) != 0) stored = replica.log->end();
      replica.apply(random.below(20));
      if (!replica.files.crashed() && replica.log->end().covers(live.clock)) BOOST_REQUIRE(live.advance(replica));
      random.below(2) == 0 ? replica.files.lose_power() : replica.files.restart();
      replica.start(stored);
    }
    replica.apply(UINT64_MAX);
    BOOST_REQUIRE(live.catch_up(replica));
    BOOST_REQUIRE(CheckingReader().catch_up(replica));
  }
}

BOOST_AUTO_TEST_CASE(dropped_and_unknown_transactions_are_a_gap) {
  LoggingReplica replica(1);
  replica.apply(UINT64_MAX);
  BOOST_TEST(!replica.read({{LogId{3}, 1}}));
  replica.log->trim(10);
  BOOST_TEST(replica.read(replica.origin).has_value());
  replica.log->trim(20);
  BOOST_TEST(!replica.read(replica.origin));
  replica.log->record(100'000, replica.now_ms);
  replica.log->trim(0);
  BOOST_TEST(replica.log->bytes() < 300'000u);
  BOOST_TEST(replica.read(replica.log->end()).has_value());
  for (replica.log->clear(replica.origin); replica.log->in_use();) replica.log->turn(replica.now_ms);
  BOOST_TEST(replica.files.used_bytes() == 0u);
}

BOOST_AUTO_TEST_CASE(the_size_limit_holds_but_spares_one_large_transaction) {
  LoggingReplica replica(1, 500'000);
  replica.apply(400, 1000);
  BOOST_TEST(replica.files.used_bytes() < 650'000u);
  CheckingReader reader{replica.log->end()};
  replica.apply(5, 1000);
  replica.apply(1, 1000, 2'000'000);
  replica.apply(5, 1000);
  BOOST_TEST(reader.catch_up(replica));
}

BOOST_AUTO_TEST_CASE(a_log_that_ends_before_the_stored_rows_is_dropped) {
  LoggingReplica replica(1);
  replica.apply(50);
  replica.log->checkpoint(replica.now_ms)();
  replica.apply(1);
  replica.start(Clock(replica.log->end()));
  BOOST_TEST(!replica.read(replica.origin));
  BOOST_TEST(replica.files.used_bytes() == 0u);
}

BOOST_AUTO_TEST_CASE(damage_is_a_gap_and_never_a_wrong_change) {
  for (uint64_t seed = 1; seed <= 60; ++seed) {
    LoggingReplica replica(seed);
    replica.apply(60);
    replica.log->checkpoint(replica.now_ms)();
    const std::vector<std::string> paths = replica.files.paths();
    const std::string& path = paths[replica.random.below(paths.size() - 1)];
    const uint64_t end = seed % 3 == 0 ? 64 : replica.files.content(path).size();
    replica.files.flip_bit(path, replica.random.below(end), static_cast<unsigned>(replica.random.below(8)));
    replica.start(Clock(replica.log->end()));
    BOOST_REQUIRE(!CheckingReader().catch_up(replica));
    CheckingReader recent{replica.log->end()};
    replica.apply(20);
    BOOST_REQUIRE(recent.catch_up(replica));
  }
}

BOOST_AUTO_TEST_CASE(a_full_disk_loses_nothing_until_memory_runs_out) {
  LoggingReplica replica(1, 1 << 30);
  replica.files.set_capacity(100'000);
  replica.apply(60);
  BOOST_TEST(CheckingReader().catch_up(replica));
  replica.files.set_capacity(UINT64_MAX);
  replica.log->checkpoint(replica.now_ms)();
  replica.files.lose_power();
  replica.start(Clock(replica.log->end()));
  CheckingReader reader;
  BOOST_TEST(reader.catch_up(replica));

  replica.files.set_capacity(1'000'000);
  for (int i = 0; i < 30; ++i) {
    replica.apply(1, kWritesPerLog, 1'000'000);
    BOOST_REQUIRE(reader.catch_up(replica));
  }
  BOOST_TEST(replica.log->bytes() < 22'000'000u);
  BOOST_TEST(!replica.read(replica.origin));
}

BOOST_AUTO_TEST_CASE(the_quick_encoding_of_a_string_is_the_general_one) {
  for (const size_t size : {0, 1, 113, 114, 115, 116, 127, 128, 16'370, 16'383, 16'384}) {
    for (const int64_t expire_at_ms : {kNeverExpires, int64_t{0}, INT64_MAX}) {
      const std::string text(size, 'x');
      std::string body;
      ElementImage{ElementKind::kString, {}, {{Hlc{UINT64_MAX - size}, text}}}.encode(body);
      const Change change{Change::Type::kReplace, 15, text, expire_at_ms, body};
      std::string general = "before";
      std::string quick = general;
      change.encode(general);
      encode_string_change(change, Hlc{UINT64_MAX - size}, text, quick);
      BOOST_REQUIRE(quick == general);
    }
  }
}

BOOST_AUTO_TEST_CASE(a_flush_is_not_repeated_for_a_reader_that_has_crossed_a_later_merge) {
  std::string flush;
  std::string acquisition;
  Change{Change::Type::kClear, 0}.encode(flush);
  TransferMark{.step = TransferMark::Step::kAcquisition, .source = 1, .slots = {100, 200}, .merges = true}.encode(
      acquisition);
  LoggingReplica replica(1);
  const LogId agreed{1};
  const LogId writer{2};
  replica.log->append({{writer, 1}, 0, "a late write"}, 2);
  replica.log->append({{agreed, 2}, 0, flush}, 3);
  replica.log->append({{agreed, 3}, 0, acquisition}, 4);
  BOOST_TEST(!replica.read(Clock{{agreed, 3}}).has_value());
  BOOST_TEST(replica.read(Clock{{agreed, 2}}).has_value());
  BOOST_TEST(replica.read(Clock{{agreed, 3}, {writer, 1}}).has_value());
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::backup
