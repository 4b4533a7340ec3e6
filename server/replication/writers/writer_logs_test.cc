// The writers' logs of one node, with messages from another written by hand. How nodes agree on them is the simulator's
// matter (group_simulation_test.cc).
#include "server/replication/writers/writer_logs.h"

#include <boost/test/unit_test.hpp>
#include <memory>
#include <string>
#include <vector>

#include "lmdb-store/backend/memory_store.h"
#include "lmdb-store/testing/journal_testing.h"
#include "resp/parser.h"
#include "server/replication/writers/writer_journal.h"

namespace capstan {

using consensus::kMillisecond;
using lmdb_store::Keyspace;

BOOST_AUTO_TEST_SUITE(writer_logs_test)

namespace {

constexpr ShardId kShard = 3;

struct Node {
  Node() {
    disk.options.segment_bytes = 256 * 1024;
    BOOST_REQUIRE(disk.start().ok());
    start();
  }
  void start() {
    keyspace = std::move(Keyspace::open(store, {}).value());
    WriterRecovery recovery({}, keyspace->meta().applied(), 4096);
    for (const lmdb_store::TestEntry& entry : disk.recovered) {
      if (entry.position < keyspace->meta().flushed_position() || !is_writers_entry(entry.type)) continue;
      BOOST_REQUIRE(recovery.replay(entry.type, entry.position, entry.payload).ok());
    }
    BOOST_REQUIRE(recovery.end().ok());
    WriterLogs::Services services{disk.journal(),
                                  *keyspace,
                                  retired,
                                  [] { return std::vector<std::string>{"other"}; },
                                  [this](std::string_view) { return &out; },
                                  [](const Record&) {}};
    WriterLogs::Options options;
    options.log_bytes = 1 << 16;
    options.pinned_bytes = 10'000;
    logs = std::make_unique<WriterLogs>(kShard, std::move(services), options, std::move(recovery), ++starts);
    logs->join();
  }

  void flush(lmdb_store::Position position) {
    BOOST_REQUIRE(keyspace->flusher().begin(position, lmdb_store::Flusher::kWhole)->run().ok());
    while (keyspace->flusher().finish()) {
    }
  }
  void flush_and_release() {
    lmdb_store::Journal& journal = disk.journal();
    BOOST_REQUIRE(journal.write().ok() && journal.sync().ok());
    const lmdb_store::Position position = std::min(logs->flushable_position(), journal.end());
    BOOST_REQUIRE_GE(position, keyspace->meta().flushed_position());
    flush(position);
    journal.release(kShard, position);
    journal.release(kShard + 1, journal.end());
  }
  void lose_power() {
    logs.reset();
    disk.stop();
    disk.files.lose_power();
    BOOST_REQUIRE(disk.start().ok());
    start();
  }

  void write(const std::string& value) {
    Record record;
    record.dot = logs->next();
    record.hlc = Hlc{++stamps << 16};
    record.context = keyspace->meta().applied();
    record.keys.push_back({.database = 0, .remove = true, .key = "key", .elements = {{.value = value}}});
    BOOST_REQUIRE(logs->write(record).ok());
  }
  void turn(const std::optional<Clock>& needed = {}) {
    BOOST_REQUIRE(disk.journal().write().ok() && disk.journal().sync().ok());
    logs->written();
    logs->spread("", needed, now += 100 * kMillisecond);
  }
  // What the other node says that it holds.
  void hear(const Clock& holds, bool got, bool at_once = true) {
    std::string clock;
    Encoder encoder(clock);
    holds.encode(encoder);
    const std::vector<std::string_view> words{kWritersMessage, kWritersVersion,     "3",  "holds", "0",
                                              got ? "1" : "0", at_once ? "1" : "0", clock};
    BOOST_REQUIRE(logs->receive("other", words, false).ok());
  }
  Clock held() const { return logs->held(); }
  // How many bytes have left for the other node since the last call.
  size_t sent() {
    size_t bytes = out.size();
    out.clear();
    return bytes;
  }

  lmdb_store::TestNode disk;
  lmdb_store::MemoryStore store;
  std::unique_ptr<Keyspace> keyspace;
  RetiredWriters retired;
  resp::OutputBuffer out;
  std::unique_ptr<WriterLogs> logs;
  consensus::Time now = 0;
  uint64_t stamps = 0;
  uint64_t starts = 0;
};

void add_record(RecordLogs& logs, const Dot& dot, std::string_view value) {
  Record record;
  record.dot = dot;
  record.keys.push_back({.database = 0, .key = "key", .elements = {{.value = value}}});
  std::string bytes;
  Encoder out(bytes);
  encode_record(record, out);
  logs.add(dot, bytes);
}

}  // namespace

// Else a large record on a slow link would be followed by more and more copies, until the link breaks.
BOOST_AUTO_TEST_CASE(what_is_on_its_way_is_not_sent_again) {
  Node node;
  node.write(std::string(50'000, 'x'));
  node.turn();
  BOOST_TEST(node.sent() > 50'000u);
  node.hear({}, false);
  BOOST_TEST(node.sent() < 100u);  // an empty answer, which follows the pushed record
  for (const bool at_once : {true, false, true}) {
    node.hear({}, false, at_once);
    BOOST_TEST(node.sent() == 0u);
  }
  // It has come, and was lost all the same (a full disk).
  node.hear({}, true);
  BOOST_TEST(node.sent() > 50'000u);
  // Another connection.
  node.logs->peer_connected("other");
  node.hear({}, false);
  BOOST_TEST(node.sent() > 50'000u);
  node.hear(node.held(), true);
  BOOST_TEST(node.sent() == 0u);
}

// A replica that is rebuilt journals what comes, and so holds it; for its new state it asks again.
BOOST_AUTO_TEST_CASE(what_a_rebuild_needs_is_not_cut) {
  Node node;
  for (int i = 0; i < 10; ++i) node.write("v");
  const LogId log = node.logs->identity().log;
  node.logs->settle(node.held());
  node.hear(node.held(), false);
  node.turn(Clock{{log, 4}});
  BOOST_TEST(node.logs->logs().logs().at(log).base() == 4u);
  node.turn(Clock());
  BOOST_TEST(node.logs->logs().logs().at(log).base() == 4u);
  node.turn();
  BOOST_TEST(node.logs->logs().logs().at(log).base() == 10u);
}

// The journal is that of other shards, too, which may write for days while this one has no majority.
BOOST_AUTO_TEST_CASE(what_does_not_settle_does_not_keep_the_journal) {
  Node node;
  node.write("settled");
  node.logs->settle(node.held());
  for (int i = 0; i < 20; ++i) node.write("v" + std::to_string(i));
  const lmdb_store::Position before = node.logs->flushable_position();
  node.turn();
  BOOST_TEST(node.logs->flushable_position() == before);
  for (int i = 0; i < 40; ++i) BOOST_REQUIRE(node.disk.put(std::string(400, 'x'), kShard + 1).ok());
  node.turn();
  node.turn();
  const lmdb_store::Position after = node.logs->flushable_position();
  BOOST_TEST(after > before + 10'000);
  const Clock held = node.held();

  // A start finds them there.
  node.flush(after);
  node.lose_power();
  BOOST_TEST((node.held() == held));
  BOOST_TEST(node.logs->logs().logs().begin()->second.base() == 1u);
}

// Through evictions, copies within the journal, released segments, and power losses in the middle of a copy.
BOOST_AUTO_TEST_CASE(unsettled_records_can_always_be_read_back) {
  for (uint64_t seed = 1; seed <= 8; ++seed) {
    Random random(seed);
    Node node;
    node.lose_power();
    std::map<Dot, std::string> unsettled;
    for (int round = 0; round < 400; ++round) {
      if (random.chance(0.3)) {
        const Dot dot = node.logs->next();
        node.write(unsettled[dot] = std::to_string(round) + std::string(random.below(1500), 'v'));
      }
      if (!unsettled.empty() && random.chance(0.1))
        node.logs->settle(Clock{unsettled.extract(unsettled.begin()).key()});
      if (random.chance(0.1)) node.hear(node.held(), true);
      BOOST_REQUIRE(node.disk.put(std::string(random.below(12'000), 'x'), kShard + 1).ok());
      node.turn();
      if (random.chance(0.2)) node.flush_and_release();
      if (random.chance(0.02)) node.lose_power();
      if (round % 10 != 0) continue;
      for (const auto& [dot, value] : unsettled) {
        std::string record;
        node.logs->read_records(dot.log, dot.number, 1, [&](std::string_view bytes) { record = bytes; });
        BOOST_REQUIRE_MESSAGE(record.ends_with(value), "seed " << seed << ", round " << round);
      }
    }
    BOOST_TEST(!node.disk.files.exists(node.disk.segment(5)), "seed " << seed);
  }
}

// Release 0.1 wrote such a copy without pieces.
BOOST_AUTO_TEST_CASE(a_log_that_was_copied_as_one_journal_entry_is_recovered) {
  constexpr uint64_t kRecords = 20;
  Node node;
  for (uint64_t number = 1; number <= kRecords; ++number) node.write(std::string(2000, 'v') + std::to_string(number));
  const LogId log = node.logs->identity().log;
  lmdb_store::Journal& journal = node.disk.journal();
  BOOST_REQUIRE(journal.write().ok());
  const auto read = [&](uint64_t number) {
    std::string record;
    node.logs->read_records(log, number, 1, [&](std::string_view bytes) { record = bytes; });
    return record;
  };
  std::string records;
  for (uint64_t number = 1; number <= kRecords; ++number) Encoder(records).bytes(read(number));
  BOOST_REQUIRE(reserve_writers_entry(journal, kMaxVarintBytes + records.size(), true));
  Encoder head(journal.begin_entry(kWriterRecordsEntry, kShard));
  head.u64(log.value);
  head.varint(1);
  const lmdb_store::Position copy = journal.end_entry(records).value();
  BOOST_REQUIRE(journal.write().ok() && journal.sync().ok());

  node.flush(copy);
  node.lose_power();
  for (uint64_t number = 1; number <= kRecords; ++number)
    BOOST_TEST(read(number).ends_with("v" + std::to_string(number)));
}

BOOST_AUTO_TEST_CASE(a_full_log_dictionary_loses_no_write) {
  Node node;
  for (uint64_t log = 1; node.keyspace->logs().index_of(LogId{log}); ++log) {
  }
  for (const std::string_view member : {"a", "b"}) {
    Record record;
    record.dot = node.logs->next();
    record.context = node.keyspace->meta().applied();
    record.keys.push_back({.database = 0, .key = "set", .elements = {{.kind = ElementKind::kMember, .id = member}}});
    BOOST_REQUIRE(node.logs->write(record).ok());
  }
  node.flush_and_release();
  node.lose_power();
  KeyState state;
  BOOST_REQUIRE(node.keyspace->reader().state_of(0, "set", state));
  BOOST_TEST(state.elements().size() == 2u);
}

BOOST_AUTO_TEST_CASE(every_start_takes_a_new_identity) {
  Node node;
  node.write("synced");
  node.turn();
  const LogId before = node.logs->identity().log;
  node.lose_power();
  BOOST_TEST((node.logs->next().log != before));
  BOOST_TEST(node.held()[before] == 1u);
}

// The records that came with it make no sense without the state that they build on, even if they were written again.
BOOST_AUTO_TEST_CASE(a_rebuild_that_was_not_stored_leaves_nothing) {
  Node node;
  const LogId writer{5};
  RecordLogs rebuilt;
  rebuilt.skip_to(Clock{{writer, 7}});
  add_record(rebuilt, {writer, 8}, "value");
  BOOST_REQUIRE(node.logs->adopt(rebuilt));
  BOOST_TEST(node.held()[writer] == 8u);
  const lmdb_store::Position before = node.logs->flushable_position();
  for (int i = 0; i < 40; ++i) BOOST_REQUIRE(node.disk.put(std::string(400, 'x'), kShard + 1).ok());
  node.turn();
  node.turn();
  BOOST_TEST(node.logs->flushable_position() > before);
  node.lose_power();
  BOOST_TEST(node.held()[writer] == 0u);
  node.logs->join();

  // Nor later, when another state reaches that far.
  node.turn();
  node.keyspace->rebuilder().begin(Clock{{writer, 7}});
  node.keyspace->rebuilder().end({});
  node.flush(node.keyspace->meta().flushed_position());
  node.lose_power();
  BOOST_TEST(node.held()[writer] == 7u);
}

BOOST_AUTO_TEST_CASE(a_start_understands_half_of_what_came_with_a_rebuild) {
  Node node;
  const LogId writer{5};
  RecordLogs rebuilt;
  rebuilt.skip_to(Clock{{writer, 7}});
  const std::string value(50'000, 'x');
  for (uint64_t number = 8; number < 40; ++number) add_record(rebuilt, {writer, number}, value);
  node.disk.files.set_capacity(1);
  BOOST_REQUIRE(!node.logs->adopt(rebuilt));
  BOOST_TEST(node.held()[writer] > 7u);
  node.turn();
  node.flush(node.logs->flushable_position());
  node.disk.files.set_capacity(UINT64_MAX);
  node.lose_power();
  BOOST_TEST(node.held()[writer] == 0u);
}

// A node that restarted during a cut has two logs. The second can arrive whole while it waits for the first.
BOOST_AUTO_TEST_CASE(a_backlog_that_waited_for_its_cause_also_waits_for_flushes) {
  Node node;
  node.keyspace->memory().set_limits(1 << 20, 1 << 17);
  const auto receive = [&node](const Dot& dot, const Clock& context) {
    const std::string log = std::to_string(dot.log.value);
    const std::string number = std::to_string(dot.number);
    const std::string value(200, 'x');
    Record record;
    record.dot = dot;
    record.context = context;
    record.keys.push_back({.database = 0, .key = number, .elements = {{.value = value}}});
    std::string bytes;
    Encoder out(bytes);
    encode_record(record, out);
    const std::vector<std::string_view> words{
        kWritersMessage, kWritersVersion, "3", "records", "0", log, number, bytes};
    BOOST_REQUIRE(node.logs->receive("other", words, false).value());
    node.logs->join();
  };
  const Dot cause{LogId{5}, 1};
  const Dot last{LogId{6}, 4000};
  for (uint64_t number = 1; number <= last.number; ++number) receive({last.log, number}, Clock{cause});
  receive(cause, {});

  for (int flushes = 0; !node.keyspace->meta().applied().covers(last); ++flushes) {
    BOOST_REQUIRE_LT(flushes, 100);
    node.logs->join();  // new credit causes a loop iteration
    while (node.logs->has_more_to_join()) node.logs->join();
    const uint64_t unflushed = node.keyspace->unflushed_bytes();
    node.logs->join();
    BOOST_TEST(node.keyspace->unflushed_bytes() == unflushed);
    BOOST_TEST(unflushed < 3 * node.keyspace->memory().dirty_limit());
    node.flush_and_release();
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
