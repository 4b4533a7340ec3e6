#include "server/eval/pending.h"

#include <boost/test/unit_test.hpp>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "base/hash.h"
#include "base/random_testing.h"
#include "lmdb-store/backend/memory_store.h"
#include "quorum/testing/random_record.h"

namespace capstan {

using lmdb_store::Keyspace;
using lmdb_store::MemoryStore;

BOOST_AUTO_TEST_SUITE(pending_test)

namespace {

const LogId kAgreed{LogId::kAgreedBit | 7};

bool is_only_for_raft(const ElementEffect& effect) {
  return effect.splices() || effect.action == ElementEffect::Action::kAssign;
}

void make_valid_for_writer(Record& record) {
  for (KeyEffect& effect : record.keys) {
    for (ElementEffect& element : effect.elements) {
      if (is_only_for_raft(element)) element = {.value = element.value};
    }
  }
}

std::unique_ptr<Keyspace> open(MemoryStore& store) {
  Result<std::unique_ptr<Keyspace>> opened = Keyspace::open(store, {});
  BOOST_REQUIRE(opened.ok());
  return std::move(*opened);
}

KeyState state_in(Keyspace& keyspace, Database database, std::string_view key) {
  KeyState state;
  const lmdb_store::FoundRow found = keyspace.rows().find(database, key, hash64(key), true);
  if (found.row == nullptr || found.row->absent()) return state;
  std::vector<lmdb_store::WantedRow> missing;
  while (!keyspace.reader().decode(*found.row, state, missing)) keyspace.rows().read_now(missing);
  return state;
}

// A SET of that value, or a DEL.
Record record_of(uint64_t number, std::string_view key, std::string_view value, bool removes = false) {
  Record record;
  record.dot = {kAgreed, number};
  record.hlc = Hlc{number};
  record.context.set(kAgreed, number - 1);
  KeyEffect effect;
  effect.key = key;
  effect.remove = true;
  if (!removes) {
    effect.elements.emplace_back();
    effect.elements.back().value = value;
  }
  record.keys.push_back(effect);
  return record;
}

// So that random records meet.
void keep_one_common_key(Record& record) {
  if (record.keys.size() > 1) record.keys.resize(1);
  for (KeyEffect& effect : record.keys) {
    effect.database = static_cast<Database>(effect.database % 2);
    effect.key = effect.key.substr(0, 1);
  }
}

}  // namespace

BOOST_AUTO_TEST_CASE(what_is_pending_shows_until_it_is_applied) {
  MemoryStore store;
  const auto keyspace = open(store);
  PendingKeys pending(*keyspace);
  BOOST_TEST(pending.find(0, "k") == nullptr);
  const Record first = record_of(1, "k", "one"), second = record_of(2, "k", "two");
  pending.add(first);
  BOOST_TEST(pending.find(0, "k")->state().find(ElementKind::kString)->versions[0].value == "one");
  BOOST_TEST(!state_in(*keyspace, 0, "k").exists(), "nobody else sees it");
  BOOST_TEST(pending.find(1, "k") == nullptr);
  pending.add(second);
  keyspace->applier().apply(first, Replay::kNo);
  pending.applied(first);
  BOOST_TEST(pending.find(0, "k")->state().find(ElementKind::kString)->versions[0].value == "two");
  keyspace->applier().apply(second, Replay::kNo);
  pending.applied(second);
  BOOST_TEST(pending.empty());
}

BOOST_AUTO_TEST_CASE(a_pending_removal_shows_as_a_key_without_elements) {
  MemoryStore store;
  const auto keyspace = open(store);
  PendingKeys pending(*keyspace);
  keyspace->applier().apply(record_of(1, "k", "there"), Replay::kNo);
  pending.add(record_of(2, "k", {}, true));
  BOOST_REQUIRE(pending.find(0, "k") != nullptr);
  BOOST_TEST(pending.find(0, "k")->state().empty());
}

BOOST_AUTO_TEST_CASE(what_is_lost_with_the_leadership_was_never_there) {
  MemoryStore store;
  const auto keyspace = open(store);
  PendingKeys pending(*keyspace);
  keyspace->applier().apply(record_of(1, "k", "there"), Replay::kNo);
  pending.add(record_of(2, "k", "lost"));
  pending.drop();
  BOOST_TEST(pending.find(0, "k") == nullptr);
  // Another leader's record has the number.
  pending.add(record_of(2, "k", "another"));
  BOOST_TEST(pending.find(0, "k")->state().find(ElementKind::kString)->versions[0].value == "another");
}

// Whatever is pending or applied: the leader sees what applying all of it at once gives, records of all kinds; also
// where a writer's records are joined below what is pending.
BOOST_AUTO_TEST_CASE(pending_and_applied_records_give_what_applied_ones_do) {
  const auto run = [](uint64_t seed) {
    BOOST_TEST_CONTEXT("seed " << seed) {
      MemoryStore store, other_store;
      const auto keyspace = open(store), at_once = open(other_store);
      PendingKeys pending(*keyspace);
      RandomRecords records(seed);
      std::deque<std::string> under_way;  // encoded
      uint64_t number = 0;
      const auto apply_one = [&] {
        Record record;
        Decoder in(under_way.front());
        BOOST_REQUIRE(decode_record_into(kAgreed, in, record));
        keyspace->applier().apply(record, Replay::kNo);
        pending.applied(record);
        under_way.pop_front();
      };
      const auto each_pending = [&](absl::FunctionRef<void(const Record&)> join) {
        for (const std::string& bytes : under_way) {
          Record record;
          Decoder in(bytes);
          BOOST_REQUIRE(decode_record_into(kAgreed, in, record));
          join(record);
        }
      };
      const LogId writer{5};
      for (int step = 0; step < 100; ++step) {
        Record record = records.next();
        const bool written = seed % 2 == 1 && records.random().chance(0.2);
        record.clears.clear();
        record.retires.reset();
        record.context = keyspace->meta().applied();
        record.dot = written ? Dot{writer, keyspace->meta().applied()[writer] + 1} : Dot{kAgreed, ++number};
        if (!written) record.context.set(kAgreed, number - 1);
        if (written) record.evaluated.reset();
        if (record.evaluated)
          std::erase_if(record.evaluated->seen, [&](const Dot& last) { return !record.context.covers(last); });
        keep_one_common_key(record);
        if (written) {
          make_valid_for_writer(record);
          keyspace->applier().apply(record, Replay::kNo);
          pending.note_joined(record);
          if (pending.stale()) pending.rejoin(each_pending);
        } else {
          under_way.emplace_back();
          Encoder out(under_way.back());
          encode_record(record, out);
          pending.add(record);
        }
        at_once->applier().apply(record, Replay::kNo);
        // A transaction that missed weak writes keeps its keys locked until it is applied, so nothing reads them.
        while (record.evaluated && !record.evaluated->seen.empty() && !under_way.empty()) apply_one();
        for (const KeyEffect& effect : record.keys) {
          const PendingKey* const its = pending.find(effect.database, effect.key);
          BOOST_REQUIRE((its != nullptr ? its->state() : state_in(*keyspace, effect.database, effect.key)) ==
                        state_in(*at_once, effect.database, effect.key));
        }
        while (!under_way.empty() && records.random().chance(0.4)) apply_one();
      }
      while (!under_way.empty()) apply_one();
      BOOST_REQUIRE(pending.empty());
      BOOST_REQUIRE_EQUAL(keyspace->slots().keys(0), at_once->slots().keys(0));
    }
  };
  run(3957979552);  // a TTL of several versions on a collection
  run(3063760267);  // a weak write survives a transaction
  with_new_seeds(200, run);
}

BOOST_AUTO_TEST_CASE(a_weak_write_leaves_a_large_pending_collection_undecoded) {
  for (const ElementKind kind : {ElementKind::kField, ElementKind::kScore, ElementKind::kPosition}) {
    MemoryStore store, other_store;
    const auto keyspace = open(store), at_once = open(other_store);
    PendingKeys pending(*keyspace);
    Random random(static_cast<uint64_t>(kind));
    std::vector<std::string> texts;  // of 8 bytes, so that they are scores too
    for (int i = 0; i < 200; ++i) texts.push_back(std::to_string(10'000'000 + i));
    std::deque<Record> under_way;
    for (uint64_t step = 0; step < 500; ++step) {
      const bool fills = step < texts.size();
      const LogId log = fills || random.chance(0.4) ? LogId{5} : kAgreed;
      Record record{{log, at_once->meta().applied()[log] + 1}, Hlc{step + 1}, keyspace->meta().applied()};
      record.context.set(log, record.dot.number - 1);
      ElementEffect effect{
          .kind = kind, .id = texts[fills ? step : random.below(4)], .value = texts[random.below(200)]};
      if (!fills && random.chance(0.3))
        effect = {.action = ElementEffect::Action::kRemove, .kind = kind, .id = effect.id};
      record.keys.push_back({.key = "k", .elements = {effect}});
      at_once->applier().apply(record, Replay::kNo);
      if (log == kAgreed) {
        pending.add(under_way.emplace_back(record));
      } else {
        keyspace->applier().apply(record, Replay::kNo);
        pending.note_joined(record);
        pending.rejoin([&](auto join) { std::for_each(under_way.begin(), under_way.end(), join); });
      }
      for (; !under_way.empty() && random.chance(0.4); under_way.pop_front()) {
        keyspace->applier().apply(under_way.front(), Replay::kNo);
        pending.applied(under_way.front());
      }
      if (under_way.empty()) continue;
      const KeyState wanted = state_in(*at_once, 0, "k");
      const PendingKey& key = *pending.find(0, "k");
      BOOST_REQUIRE(key.collection() != nullptr && key.collection()->form().count == wanted.elements().size());
      BOOST_REQUIRE(key.state() == wanted && key.digest(hash64("k"), 0) == wanted.digest(hash64("k")));
    }
  }
}

// It is written between a FLUSHALL and its commit: it stays, and is seen.
BOOST_AUTO_TEST_CASE(what_a_writer_puts_outlives_a_pending_clear) {
  MemoryStore store;
  const auto keyspace = open(store);
  PendingKeys pending(*keyspace);
  keyspace->applier().apply(record_of(1, "old", "there"), Replay::kNo);
  Record clear;
  clear.dot = {kAgreed, 2};
  clear.context.set(kAgreed, 1);
  clear.clears.push_back(0);
  pending.add(clear);
  Record written = record_of(1, "new", "written");
  written.dot.log = LogId{5};
  written.context = keyspace->meta().applied();
  keyspace->applier().apply(written, Replay::kNo);
  pending.note_joined(written);
  BOOST_REQUIRE(pending.stale());
  pending.rejoin([&](absl::FunctionRef<void(const Record&)> join) { join(clear); });
  BOOST_TEST(pending.find(0, "new")->exists());
  BOOST_TEST(!pending.find(0, "old")->exists());
  keyspace->applier().apply(clear, Replay::kNo);
  pending.applied(clear);
  BOOST_TEST(pending.empty());
  BOOST_TEST(state_in(*keyspace, 0, "new").exists());
}

namespace {

// Gives the same records to an object that joins them at once, and to one that joins most of them lazily.
struct EagerAndLazy {
  void add(const Record& record, bool is_lazy) {
    std::string bytes;
    Encoder out(bytes);
    encode_record(record, out);
    under_way.emplace_back(std::move(bytes));
    eager.add(record);
    is_lazy ? lazy.add_lazily(record, under_way.back()) : lazy.add(record);
  }
  static Record decoded(const SharedBytes& bytes) {
    Decoder in(bytes.view());
    return decode_record(kAgreed, in).value();
  }
  void apply_one() {
    const Record record = decoded(under_way.front());
    keyspace->applier().apply(record, Replay::kNo);
    eager.applied(record);
    lazy.applied(record);
    under_way.pop_front();
  }
  void join_weak(const Record& record) {
    keyspace->applier().apply(record, Replay::kNo);
    for (PendingKeys* const pending : {&eager, &lazy}) {
      pending->note_joined(record);
      pending->rejoin([this](absl::FunctionRef<void(const Record&)> join) {
        for (const SharedBytes& bytes : under_way) join(decoded(bytes));
      });
    }
  }
  KeyState state(PendingKeys& pending, Database database, std::string_view key) const {
    const PendingKey* const found = pending.find(database, key);
    return found != nullptr ? found->state() : state_in(*keyspace, database, key);
  }
  static size_t existing_keys(PendingKeys& pending) {
    size_t count = 0;
    pending.for_each(0, [&count](std::string_view, const PendingKey& key) { count += key.exists() ? 1 : 0; });
    return count;
  }

  MemoryStore store;
  std::unique_ptr<Keyspace> keyspace = open(store);
  PendingKeys eager{*keyspace};
  PendingKeys lazy{*keyspace};
  std::deque<SharedBytes> under_way;
};

void compare_eager_and_lazy(uint64_t seed) {
  EagerAndLazy both;
  RandomRecords records(seed);
  Random& random = records.random();
  const auto any_key = [&random] { return std::string_view("abc").substr(random.below(3), 1); };
  const LogId writer{5};
  uint64_t number = 0;
  for (int step = 0; step < 100; ++step) {
    Record record = records.next();
    const bool is_weak = random.chance(0.15);
    record.clears.clear();
    if (random.chance(0.03)) record.clears.push_back(0);
    record.retires.reset();
    record.evaluated.reset();
    record.context = both.keyspace->meta().applied();
    record.dot = is_weak ? Dot{writer, record.context[writer] + 1} : Dot{kAgreed, ++number};
    record.context.set(record.dot.log, record.dot.number - 1);
    if (record.keys.size() > 2) record.keys.resize(2);
    for (size_t i = 0; i < record.keys.size(); ++i) {
      record.keys[i].database = static_cast<Database>(i);
      record.keys[i].key = any_key();
    }
    if (is_weak) make_valid_for_writer(record);
    is_weak ? both.join_weak(record) : both.add(record, random.chance(0.7));
    if (const std::string_view key = any_key(); random.chance(0.5)) {
      const auto database = static_cast<Database>(random.below(2));
      BOOST_REQUIRE(both.state(both.lazy, database, key) == both.state(both.eager, database, key));
    }
    if (random.chance(0.05)) BOOST_REQUIRE_EQUAL(both.existing_keys(both.lazy), both.existing_keys(both.eager));
    while (!both.under_way.empty() && random.chance(0.4)) both.apply_one();
  }
  while (!both.under_way.empty()) both.apply_one();
  BOOST_REQUIRE(both.lazy.empty() && both.lazy.size() == 0);
}

}  // namespace

BOOST_AUTO_TEST_CASE(keys_that_are_joined_lazily_read_the_same) {
  with_new_seeds(200, [](uint64_t seed) {
    BOOST_TEST_CONTEXT("seed " << seed) { compare_eager_and_lazy(seed); }
  });
}

BOOST_FIXTURE_TEST_CASE(a_lazy_value_takes_memory_only_once_it_is_read, EagerAndLazy) {
  const std::string value(kLargeBytes, 'x');
  add(record_of(1, "k", value), true);
  BOOST_TEST((!lazy.empty() && lazy.memory_bytes() < 1000 && eager.memory_bytes() > kLargeBytes));
  BOOST_TEST(lazy.find(0, "k")->exists());
  BOOST_TEST(lazy.memory_bytes() > kLargeBytes);
  apply_one();
  BOOST_TEST((lazy.empty() && lazy.memory_bytes() < 1000 && eager.memory_bytes() < 1000));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
