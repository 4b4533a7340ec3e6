// The order of a stream's element ids, and its merge rules on three replicas that exchange records late.
#include <boost/test/unit_test.hpp>
#include <deque>
#include <map>
#include <set>

#include "base/random.h"
#include "base/random_testing.h"
#include "lmdb-store/backend/memory_store.h"
#include "quorum/testing/oracle/state.h"
#include "server/commands/data/streams/idempotency_records.h"
#include "server/table/run_command.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(stream_test)

namespace {

const KeyRef kStreamKey(0, "s");
using Entries = std::map<StreamId, std::string>;  // with the text of their fields

struct StreamReplica {
  explicit StreamReplica(LogId its_log) : log(its_log) { evaluation.dependencies().attach(&pending, nullptr); }

  Evaluation& begin(Hlc stamp = {}, int64_t now_ms = 1) {
    const Clock& applied = keyspace->meta().applied();
    evaluation.begin(log.agreed(), now_ms, {{log, applied[log] + 1}, stamp, applied});
    return evaluation;
  }

  void deliver(const Record& record) {
    if (!reference.admits(record)) return;
    reference.apply(record);
    keyspace->applier().apply(record, Replay::kNo);
  }

  Entries entries() {
    Entries found;
    Stream(begin(), kStreamKey).for_each({}, UINT64_MAX, [&](const StreamEntry& entry) {
      std::string& text = found[entry.id];
      entry.for_each_field([&](std::string_view name, std::string_view value) { text.append(name).append(value); });
    });
    return found;
  }

  const LogId log;
  lmdb_store::MemoryStore store;
  std::unique_ptr<lmdb_store::Keyspace> keyspace = std::move(lmdb_store::Keyspace::open(store, {}).value());
  PendingKeys pending{*keyspace};
  Evaluation evaluation{*keyspace};
  State reference;
};

class StreamHistory {
 public:
  explicit StreamHistory(uint64_t seed) : random_(seed) {
    for (const LogId log : {LogId{LogId::kAgreedBit | 1}, LogId{random_.next() / 2}, LogId{random_.next() / 2}})
      replicas_.emplace_back(log);
    create_group();
    deliver_all();
  }

  void check_merges() {
    for (int step = 0; step < 50; ++step) change(next_replica());
    deliver_all();
    consume("0");
    Entries expected = added_;
    std::erase_if(expected, [&](const auto& entry) { return removed_.contains(entry.first); });
    BOOST_REQUIRE_EQUAL(added_.size(), appends_);
    for (const auto& entry : expected) BOOST_REQUIRE_EQUAL(delivered_.count(entry.first), 1u);
    for (StreamReplica& replica : replicas_) {
      BOOST_REQUIRE(replica.entries() == expected);
      Stream stream(replica.begin(), kStreamKey);
      BOOST_REQUIRE_EQUAL(stream.length(), expected.size());
      BOOST_REQUIRE(stream.last_id() == (added_.empty() ? StreamId() : added_.rbegin()->first));
      BOOST_REQUIRE(stream.max_deleted_id() == max_deleted_);
      BOOST_REQUIRE_LE(stream.entries_added(), appends_);
    }
  }

  // The group acknowledges all that it gets, so only ACKED's regard for undelivered marks keeps a late entry.
  void check_acknowledged_removals() {
    for (int step = 0; step < 60; ++step) {
      StreamReplica& replica = next_replica();
      append(replica);
      if (random_.chance(0.3)) consume(draw(3));
      for (const StreamId id : delivered_) run(replicas_[0], {"XACK", "s", "g", StreamIdText(id).view()});
      if (random_.chance(0.2)) run(replicas_[0], {"XTRIM", "s", "MAXLEN", draw(3), "ACKED"});
      const StreamId any = std::next(added_.begin(), static_cast<ptrdiff_t>(random_.below(added_.size())))->first;
      run(replicas_[0], {"XDELEX", "s", "ACKED", "IDS", "1", StreamIdText(any).view()});
    }
    deliver_all();
    consume("0");
    for (const auto& entry : added_) BOOST_REQUIRE_EQUAL(delivered_.count(entry.first), 1u);
    BOOST_REQUIRE_LT(replicas_[0].entries().size(), added_.size());
  }

  void check_concurrent_del() {
    for (int step = 0; step < 50; ++step) {
      StreamReplica& replica = next_replica();
      if (random_.chance(0.15)) run(replica, {"DEL", "s"});
      if (random_.chance(0.3)) create_group();
      change(replica);
      change_newer_state();
      for (const auto& entry : replica.entries()) BOOST_REQUIRE(fields_.contains(entry.second));
      Stream stream(replica.begin(), kStreamKey);
      uint64_t owned = 0;
      for (ConsumerGroup& group : ConsumerGroup::all(stream)) {
        for (const StreamConsumer& consumer : group.consumers()) owned += group.pending_count(consumer);
        owned += group.released_count();
        BOOST_REQUIRE(group.position().last_delivered <= stream.last_id());
        check_time_order(stream, group);
      }
      check_idempotency_records(stream);
      BOOST_REQUIRE_EQUAL(stream.elements().count(StreamKey(StreamSection::kPending)), owned);
      BOOST_REQUIRE_EQUAL(stream.elements().count(StreamKey(StreamSection::kPendingByConsumer)), owned);
    }
  }

  // XSETID lets a trimmed entry's ID be used again while it is pending.
  void check_reused_ids() {
    StreamReplica& leader = replicas_[0];
    for (int step = 0; step < 100; ++step) {
      if (random_.chance(0.8)) run(leader, {"XADD", "s", "1-*", "f", "v"});
      if (random_.chance(0.2)) run(leader, {"XTRIM", "s", "MAXLEN", draw(2)});
      if (random_.chance(0.5)) run(leader, {"XSETID", "s", "1-" + draw(8)});
      if (random_.chance(0.3)) run(leader, {"XREADGROUP", "GROUP", "g", "c", "STREAMS", "s", ">"});
      if (random_.chance(0.3))
        run(leader, {"XREADGROUP", "GROUP", "g", "c", "COUNT", "2", "CLAIM", "0", "STREAMS", "s", ">"});
      Stream stream(leader.begin(), kStreamKey);
      for (ConsumerGroup& group : ConsumerGroup::all(stream)) check_time_order(stream, group);
    }
  }

 private:
  std::string draw(uint64_t below) { return std::to_string(random_.below(below)); }
  void create_group() { run(replicas_[0], {"XGROUP", "CREATE", "s", "g", "0", "MKSTREAM"}); }

  StreamReplica& next_replica() {
    StreamReplica& replica = replicas_[random_.below(replicas_.size())];
    const double chance = random_.unit();
    for (const Record& record : records_) {
      if (random_.chance(chance)) replica.deliver(record);
    }
    return replica;
  }

  void deliver_all() {
    for (StreamReplica& replica : replicas_) {
      for (const Record& record : records_) replica.deliver(record);
    }
  }

  // Clocks are skewed, and so slow that many commands share a millisecond. No two records share a timestamp.
  std::string run(StreamReplica& replica, const std::vector<std::string_view>& args) {
    const uint64_t tick = 1 + records_.size() + random_.below(10);
    const Hlc stamp{tick * 4096 + records_.size()};
    resp::OutputBuffer out;
    resp::Writer writer(out, resp::Protocol::kResp2);
    Evaluation& evaluation = replica.begin(stamp, static_cast<int64_t>(1 + tick / 16));
    const CommandSpec* spec = find_command(args[0]);
    if (!spec->subcommands.empty()) spec = find_subcommand(*spec, args[1]);
    Call call{.spec = spec, .args = args, .evaluation = &evaluation, .writer = &writer};
    BOOST_REQUIRE(run_data_command(*spec, call) == Outcome::kDone);
    if (!evaluation.effects().empty()) {
      Encoder encoder(encoded_.emplace_back());
      encode_record(evaluation.effects().record(), encoder);
      Decoder in(encoded_.back());
      replica.deliver(records_.emplace_back(decode_record(replica.log, in).value()));
    }
    return std::string(out.view());
  }

  void consume(std::string_view count) {
    const std::string reply =
        run(replicas_[0], {"XREADGROUP", "GROUP", "g", draw(2), "COUNT", count, "STREAMS", "s", ">"});
    for (const auto& entry : added_) {
      if (reply.find(std::string("\n").append(StreamIdText(entry.first).view()).append("\r")) != reply.npos)
        delivered_.insert(entry.first);
    }
  }

  void append(StreamReplica& replica) {
    const std::string name = draw(12) + "=";
    const std::string value = std::to_string(++appends_).append(random_.chance(0.03) ? 100 : 0, 'x');
    run(replica, {"XADD", "s", "*", name, value});
    const bool is_new = added_.emplace(Stream(replica.begin(), kStreamKey).last_id(), name + value).second;
    BOOST_REQUIRE(is_new || replica.log.agreed());  // after a DEL, the Raft log starts afresh as Redis does
    fields_.insert(name + value);
  }

  void change_newer_state() {
    StreamReplica& leader = replicas_[0];
    fields_.insert("once=1");
    if (random_.chance(0.1)) run(leader, {"XCFGSET", "s", "IDMP-MAXSIZE", "2"});
    if (random_.chance(0.4)) run(leader, {"XADD", "s", "IDMP", "p" + draw(2), draw(6), "*", "once=", "1"});
    if (random_.chance(0.2))
      run(leader, {"XREADGROUP", "GROUP", "g", draw(3), "COUNT", "2", "CLAIM", "0", "STREAMS", "s", ">"});
    const StreamIdText first(Stream(leader.begin(), kStreamKey).first_entry_id());
    if (random_.chance(0.2)) run(leader, {"XNACK", "s", "g", "FAIL", "IDS", "1", first.view(), "FORCE"});
    if (random_.chance(0.05)) run(leader, {"XGROUP", "DELCONSUMER", "s", "g", draw(3)});
  }

  // CLAIM finds each pending entry that the stream has, and the index has nothing else.
  static void check_time_order(Stream& stream, ConsumerGroup& group) {
    std::multiset<StreamId> expected;
    uint64_t indexed = 0;
    for (const PendingEntry& entry : group.pending({})) {
      if (stream.find(entry.id)) expected.insert(entry.id);
      indexed += entry.order != 0 ? 1 : 0;
    }
    std::multiset<StreamId> found;
    for (const PendingEntry& entry : group.take_idle(INT64_MAX, UINT64_MAX)) found.insert(entry.id);
    BOOST_REQUIRE(found == expected);
    BOOST_REQUIRE_EQUAL(stream.elements().count(StreamKey(StreamSection::kPendingByTime)), indexed);
  }

  static void check_idempotency_records(Stream& stream) {
    IdempotencyRecords records(stream);
    uint64_t listed = 0;
    for (uint64_t index = 0; index < records.producer_count(); ++index) {
      const rdb::Producer producer = records.producer_at(index);
      BOOST_REQUIRE(!producer.records.empty() && producer.records.size() <= records.state().max_size);
      for (const rdb::IdempotencyRecord& record : producer.records)
        BOOST_REQUIRE(records.find(producer.name, record.message) ==
                      (StreamId{record.entry.ms, record.entry.sequence}));
      listed += producer.records.size();
    }
    BOOST_REQUIRE_EQUAL(records.count(), listed);
    BOOST_REQUIRE_EQUAL(stream.elements().count(StreamKey(StreamSection::kRecordsByName)), listed);
  }

  void change(StreamReplica& replica) {
    if (random_.chance(0.3)) consume(draw(3));
    if (random_.chance(0.1)) run(replicas_[0], {"XAUTOCLAIM", "s", "g", draw(3), "0", "0"});
    const Entries before = replica.entries();
    if (before.empty() || random_.chance(0.6)) return append(replica);
    const auto chosen = std::next(before.begin(), static_cast<ptrdiff_t>(random_.below(before.size())));
    if (random_.chance(0.8)) {
      run(replica, {"XDEL", "s", StreamIdText(chosen->first).view()});
      removed_.insert(chosen->first);
      max_deleted_ = std::max(max_deleted_, chosen->first);
    } else {
      run(replica, {"XTRIM", "s", "MAXLEN", std::to_string(std::distance(chosen, before.end()) - 1)});
      for (auto entry = before.begin(); entry != std::next(chosen); ++entry) removed_.insert(entry->first);
    }
  }

  Random random_;
  std::deque<StreamReplica> replicas_;  // the first one leads
  std::deque<std::string> encoded_;
  std::deque<Record> records_;
  size_t appends_ = 0;
  Entries added_;
  std::set<std::string> fields_;
  std::set<StreamId> removed_;
  std::multiset<StreamId> delivered_;
  StreamId max_deleted_;
};

void for_stream_histories(void (StreamHistory::*check)()) {
  const auto run = [check](uint64_t seed) {
    BOOST_TEST_CONTEXT("seed " << seed) {
      StreamHistory history(seed);
      (history.*check)();
    }
  };
  for (uint64_t seed = 1; seed <= 100; ++seed) run(seed);
  with_new_seeds(50, run);
}

}  // namespace

BOOST_AUTO_TEST_CASE(keys_sort_like_their_ids) {
  constexpr uint64_t kNumbers[] = {0, 1, 239, 240, 255, 256, 257, 65536, uint64_t{1} << 56, UINT64_MAX};
  StreamKey previous(StreamSection::kPendingByConsumer);
  for (const uint64_t ms : kNumbers) {
    for (const uint64_t sequence : kNumbers) {
      const StreamId id{ms, sequence};
      const StreamKey key(id);
      BOOST_REQUIRE(previous.end().view() < key.view() && !key.view().ends_with('\0'));
      BOOST_REQUIRE(read_stream_id(key.view()) == id);
      previous = key;
    }
  }
}

BOOST_AUTO_TEST_CASE(concurrent_appends_are_all_kept_and_delivered_once) {
  for_stream_histories(&StreamHistory::check_merges);
}

BOOST_AUTO_TEST_CASE(acked_keeps_entries_that_arrive_late) {
  for_stream_histories(&StreamHistory::check_acknowledged_removals);
}

BOOST_AUTO_TEST_CASE(what_survives_a_concurrent_del_is_a_valid_stream) {
  for_stream_histories(&StreamHistory::check_concurrent_del);
}

BOOST_AUTO_TEST_CASE(a_weak_append_after_a_del_does_not_take_the_id_of_a_pending_entry) {
  StreamHistory(1886673522).check_concurrent_del();
}

BOOST_AUTO_TEST_CASE(claim_finds_a_pending_id_that_is_used_again) {
  for_stream_histories(&StreamHistory::check_reused_ids);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
