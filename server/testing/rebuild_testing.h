// Keyspaces with random histories, for the tests of state transfers.
#pragma once

#include <boost/test/unit_test.hpp>
#include <deque>
#include <memory>
#include <string>
#include <vector>

#include "base/hash.h"
#include "base/random_testing.h"
#include "lmdb-store/backend/memory_store.h"
#include "lmdb-store/keyspace/flush.h"
#include "quorum/model/element_value.h"
#include "quorum/testing/random_record.h"
#include "resp/parser.h"
#include "server/replication/transfer/rebuild.h"
#include "server/replication/transfer/rebuild_source.h"

namespace capstan::rebuild_testing {

using consensus::Configuration;
using consensus::Index;
using lmdb_store::Keyspace;
using lmdb_store::MemoryStore;

inline constexpr LogId kAgreed{LogId::kAgreedBit | 7};
inline constexpr ShardId kShard = 3;

// The words of the one message in the buffer, which is emptied.
struct Message {
  explicit Message(resp::OutputBuffer& out) : bytes(out.view()), parser(limits) {
    limits.max_bulk_bytes = uint64_t{1} << 30;
    const resp::Parsed parsed = parser.next(bytes, words);
    BOOST_REQUIRE(parsed.outcome == resp::Outcome::kCommand && parsed.consumed == bytes.size());
    out.clear();
  }
  std::string bytes;
  resp::Limits limits;
  resp::Parser parser;
  resp::Arguments words;
};

struct Replica {
  Replica() : keyspace(std::move(Keyspace::open(store, {}).value())) {}
  // Everything to LMDB, and nothing of it in memory.
  void forget_rows() {
    if (!keyspace->flusher().needs_flush()) return;
    BOOST_REQUIRE(keyspace->flusher().begin(0, lmdb_store::Flusher::kWhole)->run().ok());
    while (keyspace->flusher().finish()) {
    }
    keyspace->memory().set_limits(0, 1 << 20);
    for (int pass = 0; pass < 3; ++pass) keyspace->memory().evict(1'000'000);
  }
  MemoryStore store;
  std::unique_ptr<Keyspace> keyspace;
};

// A leader that has applied all of its log.
struct Source : Replica {
  explicit Source(uint64_t seed, uint64_t piece_bytes = RebuildSource::kPieceBytes)
      : records(seed), log({0, 0, Configuration({{1, "n1"}})}), side(kShard, kAgreed, *keyspace, piece_bytes) {}

  void change(bool also_writers = false) {
    Record record = records.next();
    for (KeyEffect& effect : record.keys) effect.key = effect.key.substr(0, 2);
    if (record.keys.size() > 1) record.keys.resize(1);
    if (also_writers && records.random().chance(0.3) && fits_writer(record)) return write(record);
    commit(record);
  }
  // Splices and assignments are for log R.
  static bool fits_writer(const Record& record) {
    return std::none_of(record.keys.begin(), record.keys.end(), [](const KeyEffect& key) {
      return std::any_of(key.elements.begin(), key.elements.end(), [](const ElementEffect& element) {
        return element.splices() || element.action == ElementEffect::Action::kAssign;
      });
    });
  }
  // One of three collections that grow to some hundred elements, until they are removed and become others.
  void change_collection() {
    static constexpr std::string_view kNames[] = {"a", "b", "c"};
    Random& random = records.random();
    Record record;
    KeyEffect& key = record.keys.emplace_back();
    key.key = kNames[random.below(3)];
    KeyState state;
    keyspace->reader().state_of(0, key.key, state);
    key.remove = !state.exists() || random.chance(0.003);
    const auto kind = key.remove ? static_cast<ElementKind>(1 + random.below(4)) : state.visible_kind();
    std::deque<std::string> texts;
    for (uint64_t left = 1 + random.below(20); left > 0; --left) {
      const std::string_view id = texts.emplace_back("i" + std::to_string(random.below(800)));
      const auto same = [id](const ElementEffect& other) { return other.id == id; };
      if (std::any_of(key.elements.begin(), key.elements.end(), same)) continue;
      key.elements.push_back(effect_on(kind, id, key.remove ? nullptr : state.find(kind, id), texts));
    }
    if (random.chance(0.05)) {
      ElementEffect& ttl = key.elements.emplace_back();
      ttl.kind = ElementKind::kTtl;
      std::string& time = texts.emplace_back();
      append_time(int64_t{1} << 40, time);
      ttl.value = time;
    }
    commit(record);
  }
  ElementEffect effect_on(ElementKind kind, std::string_view id, const ElementState* old,
                          std::deque<std::string>& texts) {
    Random& random = records.random();
    ElementEffect effect;
    effect.kind = kind;
    effect.id = id;
    if (old != nullptr && random.chance(0.4)) {
      effect.action = ElementEffect::Action::kRemove;
    } else if (old != nullptr && holds_numbers(kind) && random.chance(0.6)) {
      effect.action = ElementEffect::Action::kAdd;
      effect.anchor = old->versions[0].dot;
      effect.addend = Number::integer(static_cast<int64_t>(random.below(9)));
    } else if (kind == ElementKind::kField || kind == ElementKind::kScore) {
      std::string& value = texts.emplace_back();
      append_number(kind, Number::integer(static_cast<int64_t>(random.below(100))), value);
      effect.value = value;
    }
    return effect;
  }
  void commit(Record& record) {
    log.append({1, apply({kAgreed, log.last() + 1}, record), {}});
    settled = record.context;
    settled.set(kAgreed, 0);
  }
  // One of two writers' logs.
  void write(Record& record) {
    const LogId writer{3 + records.random().below(2)};
    const Dot dot{writer, writers.last()[writer] + 1};
    record.retires.reset();
    record.evaluated.reset();
    writers.add(dot, apply(dot, record));
  }
  std::string apply(const Dot& dot, Record& record) {
    record.dot = dot;
    record.hlc = Hlc{++stamps << 16};
    record.context = keyspace->meta().applied();
    if (record.evaluated)
      std::erase_if(record.evaluated->seen, [&](const Dot& last) { return !record.context.covers(last); });
    std::string bytes;
    Encoder out(bytes);
    encode_record(record, out);
    keyspace->applier().apply(record, Replay::kNo);
    return bytes;
  }
  resp::OutputBuffer answer(resp::OutputBuffer& question) {
    resp::OutputBuffer out;
    const Message message(question);
    BOOST_REQUIRE(side.answer(message.words, true, {log, writers, settled, retired, 1}, 0, out).ok());
    return out;
  }

  RandomRecords records;
  uint64_t stamps = 0;
  consensus::Log log;
  RecordLogs writers;
  Clock settled;
  RetiredWriters retired;
  RebuildSource side;
};

inline void expect_same(Keyspace& one, Keyspace& other) {
  BOOST_REQUIRE(one.meta().applied() == other.meta().applied());
  for (Database database = 0; database < kDatabases; ++database) {
    BOOST_REQUIRE_EQUAL(one.slots().keys(database), other.slots().keys(database));
    std::vector<lmdb_store::ScannedKey> keys;
    for (uint64_t position = 0, first = true; first || position != 0; first = false) {
      one.scanner().scan(database, position, 100, lmdb_store::kEverything, keys, position);
    }
    for (const lmdb_store::ScannedKey& key : keys) {
      KeyState here, there;
      BOOST_REQUIRE(one.reader().state_of(database, key.name, here) &&
                    other.reader().state_of(database, key.name, there));
      BOOST_REQUIRE(here == there);
    }
  }
}

// Applies the records that the replica lacks, as replication would.
inline void catch_up(const Source& source, Replica& old) {
  RecordLogs since;
  since.skip_to(old.keyspace->meta().applied());
  for (Index next = since.last()[kAgreed] + 1; next <= source.log.last(); ++next) {
    since.add({kAgreed, next}, source.log.entry(next).record);
  }
  for (const auto& [writer, log] : source.writers.logs()) {
    for (uint64_t next = since.last()[writer] + 1; next <= log.last(); ++next) since.add({writer, next}, log.at(next));
  }
  since.join(*old.keyspace, source.retired, [](const Record&) {});
}

}  // namespace capstan::rebuild_testing
