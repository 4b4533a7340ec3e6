// The fixture for the tests of Keyspace and its parts.
#pragma once

#include <boost/test/unit_test.hpp>
#include <map>
#include <set>

#include "base/hash.h"
#include "base/random.h"
#include "lmdb-store/backend/memory_store.h"
#include "lmdb-store/keyspace/keyspace.h"
#include "quorum/model/effects.h"
#include "quorum/model/element_value.h"
#include "quorum/model/version.h"
#include "quorum/testing/oracle/state.h"

namespace capstan::lmdb_store::keyspace_testing {

inline constexpr LogId kAgreed{LogId::kAgreedBit | 7};
inline constexpr LogId kWriter{5};
inline constexpr LogId kOtherWriter{9};

inline Keyspace::Options small_options() {
  Keyspace::Options options;
  options.batch_pages = 1;  // a transaction per few rows: flushes that are cut short stop in the middle
  return options;
}

// A keyspace, the journal it would have, and the plain map of quorum/testing/oracle/state.h that it must equal.
struct World {
  explicit World(uint64_t seed, const Keyspace::Options& with = small_options()) : random(seed), options(with) {
    open();
  }
  ~World() { finish(); }

  void open() {
    Result<std::unique_ptr<Keyspace>> opened = Keyspace::open(store, options);
    BOOST_REQUIRE(opened.ok());
    keyspace = std::move(*opened);
    Record record;
    for (const auto& [log, bytes] : journal) {
      Decoder in(bytes);
      BOOST_REQUIRE(decode_record_into(log, in, record));
      if (keyspace->meta().applied().covers(record.dot)) continue;
      keyspace->applier().apply(record, Replay::kYes);
    }
  }
  void crash() {
    finish();
    keyspace.reset();
    open();
  }
  void finish() {
    if (!keyspace || !keyspace->flusher().flushing()) return;
    write_flush();
    while (keyspace->flusher().finish()) {
    }
    job.reset();
  }
  // LMDB has it, the keyspace has not taken notice.
  void write_flush() {
    if (keyspace->flusher().flushing() && !job->done()) (void)job->run();
  }
  void begin_flush(uint64_t bytes = Flusher::kWhole) {
    if (keyspace->flusher().flushing() || !keyspace->flusher().needs_flush()) return;
    job = keyspace->flusher().begin(0, bytes);
  }

  // The effects gathered in `effects` become the next record of log, whose author had applied everything, or `context`.
  void commit(LogId log = kAgreed) { commit(log, state.applied()); }
  void commit(LogId log, const Clock& context) {
    Record& record = effects.record();
    record.context = context;
    record.dot = Dot{log, state.applied()[log] + 1};
    record.hlc = Hlc::at_ms(1000 + static_cast<int64_t>(++steps));
    std::string bytes;
    Encoder out(bytes);
    encode_record(record, out);
    keyspace->applier().apply(record, Replay::kNo);
    state.apply(record);
    journal.emplace_back(log, std::move(bytes));
    Clock& seen = authors[log] = context;
    seen.set(log, record.dot.number);
    closures.push_back(seen);
    effects.reset();
  }
  // What the author of log has applied by now: what it had, and now everything, or some records with their causes.
  Clock next_context(LogId log) {
    Clock context = authors[log];
    if (random.chance(0.4)) return state.applied();
    for (uint64_t more = random.below(3); more > 0 && !closures.empty(); --more) {
      context.merge(closures[random.below(closures.size())]);
    }
    return context;
  }

  void put(Database database, std::string_view name, std::string_view value, bool remove = true,
           ElementKind kind = ElementKind::kString, std::string_view id = {}, bool additive = false) {
    const std::string_view key = effects.keep(name);  // keys given to effects must outlive the record
    if (remove) effects.remove(database, key);
    ElementEffect effect;
    effect.kind = kind;
    effect.id = id;
    effect.value = effects.keep(value);
    effect.additive = additive;
    effects.element(database, key, effect);
  }
  void expire(Database database, std::string_view key, int64_t at_ms) {
    std::string value;
    append_time(at_ms, value);
    put(database, key, value, false, ElementKind::kTtl);
  }
  // A time put again with its key, under the stamp that it had.
  void repeat_expiry(Database database, std::string_view key, int64_t at_ms, Hlc stamp) {
    std::string value;
    append_time(at_ms, value);
    ElementEffect effect{.kind = ElementKind::kTtl, .value = effects.keep(value), .stamp = stamp};
    effects.element(database, key, effect);
  }
  // The string's versions that an author with that context sees.
  std::vector<Dot> seen_versions(Database database, std::string_view key, const Clock& context) const {
    std::vector<Dot> dots;
    const KeyState* now = state.find(database, key);
    const ElementState* text = now ? now->find(ElementKind::kString) : nullptr;
    for (const Version& version : text ? text->versions : Versions()) {
      if (context.covers(version.dot)) dots.push_back(version.dot);
    }
    return dots;
  }
  // add or splice of the string's winning version; nothing if there is none.
  void amend(Database database, std::string_view key, const ElementEffect& change) {
    const KeyState* now = state.find(database, key);
    const ElementState* text = now ? now->find(ElementKind::kString) : nullptr;
    if (!text) return;
    if (change.action == ElementEffect::Action::kSplice && !is_simple(text->versions)) return;
    ElementEffect effect = change;
    effect.anchor = text->versions[winner(text->versions)].dot;
    effects.element(database, effects.keep(key), effect);
  }

  std::optional<std::string> text(Database database, const std::string& key) {
    const FoundRow found = keyspace->rows().find(database, key, hash64(key), true);
    if (!found.row) return std::nullopt;
    KeyState decoded;
    std::vector<WantedRow> missing;
    while (!keyspace->reader().decode(*found.row, decoded, missing)) keyspace->rows().read_now(missing);
    const ElementState* element = decoded.find(ElementKind::kString);
    if (!element) return std::nullopt;
    std::string scratch;
    return std::string(*value_of(element->versions, scratch));
  }
  std::set<std::string> scan_all(Database database, size_t count) {
    std::set<std::string> names;
    std::vector<ScannedKey> page;
    for (uint64_t position = 0;;) {
      page.clear();
      keyspace->scanner().scan(database, position, count, kEverything, page, position);
      for (const auto& key : page) BOOST_TEST(names.insert(key.name).second, "met twice: " << key.name);
      if (position == 0) return names;
    }
  }

  void check() {
    BOOST_TEST((keyspace->meta().applied() == state.applied()));
    std::map<Database, uint64_t> keys;
    std::map<Database, uint64_t> expiring;
    std::map<std::pair<Database, Slot>, uint64_t> leaves;
    std::map<Database, std::set<std::string>> names;
    for (const auto& [name, expected] : state.keys()) {
      const uint64_t hash = hash64(name.second);
      const FoundRow found = keyspace->rows().find(name.first, name.second, hash);
      BOOST_REQUIRE_MESSAGE(found.row || expected.empty(), "missing key " << name.second);
      if (!found.row) continue;
      KeyState decoded;
      std::vector<WantedRow> missing;
      while (!keyspace->reader().decode(*found.row, decoded, missing)) keyspace->rows().read_now(missing);
      BOOST_REQUIRE_MESSAGE(decoded == expected, "wrong state of " << name.second);
      BOOST_TEST(keyspace->reader().digest(*found.row, hash) == expected.digest(hash));
      const int64_t now_ms = random.between(1, 9000);
      const KeyInfo info = keyspace->reader().info(*found.row, now_ms);
      BOOST_TEST(info.exists == expected.exists());
      if (expected.exists()) {
        BOOST_TEST((info.kind == expected.visible_kind()));
        BOOST_TEST(info.expired == KeyReader::info(expected, now_ms).expired);
        BOOST_TEST(info.first_deadline_ms == expected.field_deadlines().first_ms);
      }
      keys[name.first] += expected.exists() ? 1 : 0;
      expiring[name.first] += expected.exists() && expected.expire_at_ms() != kNeverExpires ? 1 : 0;
      leaves[{name.first, slot_of(name.second)}] += expected.digest(hash);
      names[name.first].insert(name.second);
    }
    for (Database database = 0; database < 3; ++database) {
      BOOST_TEST(keyspace->slots().keys(database) == keys[database]);
      BOOST_TEST(keyspace->slots().expiring(database) == expiring[database]);
      BOOST_TEST((scan_all(database, 1 + random.below(5)) == names[database]));
    }
    for (const auto& [at, digest] : leaves) BOOST_TEST(keyspace->slots().at(at.first, at.second).digest == digest);
  }

  // Keys whose elements lie in pages.
  size_t large() {
    size_t count = 0;
    for (const auto& [name, expected] : state.keys()) {
      const FoundRow found = keyspace->rows().find(name.first, name.second, hash64(name.second));
      CollectionForm form;
      count += found.row && parse_collection_form(found.row->payload(), form) && form.large;
    }
    return count;
  }
  // Without keys LMDB has nothing of them, whatever flushes failed or were cut off before.
  void check_nothing_stays() {
    finish();
    for (Database database = 0; database < 3; ++database) effects.clear(database);
    commit();
    for (int pass = 0; pass < 5; ++pass) begin_flush(), finish();  // some may fail
    const auto view = store.read();
    for (const Table table : {Table::kKeys, Table::kElements, Table::kExpiry, Table::kSlots}) {
      BOOST_TEST(!(*view)->cursor(table)->seek({}));
    }
    for (const std::string_view mark : {"dead", "building"}) {
      const auto cursor = (*view)->cursor(Table::kMeta);
      BOOST_TEST((!cursor->seek(mark) || !cursor->key().starts_with(mark)));
    }
  }

  Random random;
  Keyspace::Options options;
  MemoryStore store;
  std::unique_ptr<Keyspace> keyspace;
  std::shared_ptr<FlushJob> job;
  State state;
  Effects effects;
  std::vector<std::pair<LogId, std::string>> journal;
  std::map<LogId, Clock> authors;  // the context of each log's last record, and the record
  std::vector<Clock> closures;     // each record with its context
  uint64_t steps = 0;
  bool only_agreed = false;
};

// A World with shorthands for database 0.
struct Fixture : World {
  Fixture() : World(1) {}

  FoundRow find(std::string_view key) { return keyspace->rows().find(0, key, hash64(key)); }
  void set(std::string_view key, std::string_view value) {
    put(0, key, value);
    commit();
  }
  void add_members(std::string_view key, uint64_t count) {
    for (uint64_t i = 0; i < count; ++i) put(0, key, "", false, ElementKind::kMember, effects.keep(std::to_string(i)));
    commit();
  }
  void flush(uint64_t bytes = Flusher::kWhole) {
    begin_flush(bytes);
    finish();
  }
  void evict_all() {
    keyspace->memory().set_limits(0, options.dirty_bytes);
    for (int pass = 0; pass < 5; ++pass) keyspace->memory().evict(100'000);
  }
  // Afterwards no row is in memory, and find() reads none.
  void reopen_as_large_store() {
    flush();
    options.inline_read_bytes = 0;
    crash();
  }
};

}  // namespace capstan::lmdb_store::keyspace_testing
