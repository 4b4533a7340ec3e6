#include "lmdb-store/keyspace/keyspace.h"

#include <boost/test/unit_test.hpp>
#include <iostream>
#include <map>
#include <set>

#include "base/hash.h"
#include "base/random.h"
#include "base/random_testing.h"
#include "lmdb-store/backend/memory_store.h"
#include "lmdb-store/collections/collection.h"
#include "lmdb-store/keyspace/flush_merge.h"
#include "lmdb-store/testing/keyspace_testing.h"
#include "lmdb-store/testing/store_testing.h"
#include "quorum/model/effects.h"
#include "quorum/model/element_value.h"
#include "quorum/model/version.h"
#include "quorum/testing/oracle/state.h"

namespace capstan::lmdb_store {
namespace {

using namespace keyspace_testing;

std::string some_key(Random& random) {
  std::string name = "k" + std::to_string(random.below(12));
  switch (random.below(6)) {
    case 0:
      return "{tag}" + name;
    case 1:
      return name + std::string(600, 'x');
    default:
      return name;
  }
}

std::string some_value(Random& random) {
  switch (random.below(8)) {
    case 0:
      return std::string(kChunkBytes + random.below(3 * kChunkBytes), static_cast<char>('a' + random.below(26)));
    case 1:
      return std::string(random.below(300), 'v');
    default:
      return std::to_string(random.between(-50, 50));
  }
}

// RESOLVE, of some of the siblings that are seen, and of what may be gone.
void random_resolve(World& world, Database database, std::string_view key, const Clock& context) {
  ElementEffect effect;
  effect.value = world.effects.keep(some_value(world.random));
  effect.has_over = true;
  for (const Dot& dot : world.seen_versions(database, key, context)) {
    if (world.random.chance(0.6)) effect.over.push_back(dot);
  }
  for (const Dot& entry : context) {
    if (world.random.chance(0.1)) effect.over.push_back(entry);
  }
  world.effects.element(database, key, effect);
}

// add or, in log R, splice of a version that is seen, or (no author does that) of one that may be gone.
void random_amend(World& world, LogId log, Database database, std::string_view key, const Clock& context) {
  Random& random = world.random;
  std::vector<Dot> seen = world.seen_versions(database, key, context);
  if (random.chance(0.1) && context[log] != 0) seen = {Dot{log, 1 + random.below(context[log])}};
  if (seen.empty()) return;
  ElementEffect amend;
  amend.anchor = seen[random.below(seen.size())];
  amend.action = log.agreed() && random.chance(0.5) ? ElementEffect::Action::kSplice : ElementEffect::Action::kAdd;
  if (amend.action == ElementEffect::Action::kSplice) {
    amend.value = "splice";
    amend.offset = random.chance(0.3) ? random.below(3 * kChunkBytes) : random.below(20);
  } else {
    amend.addend = random.chance(0.2) ? Number::real(0.5L) : Number::integer(random.between(-3, 3));
  }
  world.effects.element(database, key, amend);
}

void add_deadline(Random& random, ElementEffect& effect) {
  if (effect.action == ElementEffect::Action::kRemove) return;
  effect.deadline.at_ms = random.between(1, 9000);
  if (!effect.amends()) return;
  effect.deadline.changed = Hlc{1 + random.below(50)};
  if (random.chance(0.1)) effect.deadline.at_ms = kNeverExpires;
  if (random.chance(0.5)) effect.action = ElementEffect::Action::kExpire;
}

// Collections, each usually of its own kind: some elements are put, removed and added to, or so many at once that no
// key row holds them.
void random_elements(World& world, LogId log, Database database, const Clock& context) {
  Random& random = world.random;
  const uint64_t number = random.below(6);
  const std::string_view key = world.effects.keep("c" + std::to_string(number));
  if (world.effects.find(database, key)) return;
  if (random.chance(0.05)) return world.effects.remove(database, key);
  if (random.chance(0.1)) return world.expire(database, key, random.between(1, 9000));
  const ElementKind kind = static_cast<ElementKind>(1 + (random.chance(0.03) ? random.below(4) : number % 4));
  const KeyState* const state = world.state.find(database, key);
  const uint64_t ids = random.chance(0.3) ? 300 : 20;
  for (uint64_t left = random.chance(0.05) ? 150 : 1 + random.below(4); left > 0; --left) {
    std::string id = "i" + std::to_string(random.below(ids));
    if (random.chance(0.01)) id += std::string(100, 'l');
    if (world.effects.find(database, key, kind, id)) continue;
    ElementEffect effect;
    effect.kind = kind;
    effect.id = world.effects.keep(id);
    const ElementState* const old = state == nullptr ? nullptr : state->find(kind, id);
    if (old != nullptr && random.chance(0.5)) {
      effect.action = ElementEffect::Action::kRemove;
    } else if (old != nullptr && holds_numbers(kind) && random.chance(0.5) &&
               (log.agreed() || context.covers(old->versions[0].dot))) {
      effect.action = ElementEffect::Action::kAdd;
      effect.anchor = old->versions[0].dot;
      effect.addend = random.chance(0.3) ? Number::real(0.5L) : Number::integer(random.between(-3, 3));
    } else if (kind == ElementKind::kScore) {
      std::string score;
      append_number(kind, Number::real(static_cast<long double>(random.below(4))), score);
      effect.value = world.effects.keep(score);
    } else if (kind != ElementKind::kMember) {
      effect.value = world.effects.keep(std::to_string(random.below(1000)));
    }
    if (kind == ElementKind::kField && random.chance(number == 0 ? 0.98 : 0.3)) add_deadline(random, effect);
    world.effects.element(database, key, effect);
  }
}

void random_effect(World& world, LogId log, const Clock& context) {
  Random& random = world.random;
  const Database database = static_cast<Database>(random.below(3));
  if (random.chance(0.4)) return random_elements(world, log, database, context);
  const std::string_view key = world.effects.keep(some_key(random));
  if (world.effects.find(database, key)) return;
  const int64_t time = random.chance(0.2) ? kNeverExpires : random.between(1, 9000);
  switch (random.below(14)) {
    case 0:
    case 1:
    case 2:
      return world.put(database, key, some_value(random));
    case 3:
      return world.put(database, key, some_value(random), false);
    case 4:
      return world.put(database, key, "1", false, ElementKind::kString, {}, true);
    case 5:
      return world.expire(database, key, time);
    case 6:
      if (random.chance(0.5)) world.put(database, key, some_value(random), random.chance(0.3));
      return world.repeat_expiry(database, key, time, Hlc::at_ms(random.between(1, 1000)));
    case 7:
      return world.effects.remove(database, key);
    case 8:
      return world.put(database, key, "f", random.chance(0.5), ElementKind::kField, "field");
    case 9:
      if (random.chance(0.2)) world.effects.clear(database);
      return;
    case 10:
      return random_resolve(world, database, key, context);
    default:
      return random_amend(world, log, database, key, context);
  }
}

void random_step(World& world) {
  Random& random = world.random;
  switch (random.below(20)) {
    case 0:
      return world.begin_flush(random.chance(0.3) ? Flusher::kWhole : 1 + random.below(1000));
    case 1:
      return random.chance(0.5) ? world.finish() : world.write_flush();
    case 2:
      if (!world.keyspace->flusher().flushing())
        world.keyspace->memory().set_limits(random.chance(0.5) ? 0 : uint64_t{1} << 30, 1 << 20);
      world.keyspace->memory().evict(1000);
      return;
    case 3:
      if (random.chance(0.3)) world.store.fail_commits(random.below(4), ErrorCode::kFull);
      return;
    case 4:
      if (random.chance(0.3)) world.crash();
      return;
    default:
      break;
  }
  const LogId log = world.only_agreed || random.chance(0.6) ? kAgreed : random.chance(0.5) ? kWriter : kOtherWriter;
  const Clock context = world.next_context(log);
  for (uint64_t count = 1 + random.below(3); count > 0; --count) random_effect(world, log, context);
  if (!world.effects.empty()) world.commit(log, context);
}

// What a key row cannot hold makes a collection large, however few its elements are.
void put_members(World& world, std::string_view key, int count) {
  for (int i = 0; i < count; ++i) {
    std::string member = std::to_string(i);
    member.resize(100, '.');
    world.put(0, key, {}, false, ElementKind::kMember, world.effects.keep(member));
  }
}

std::unique_ptr<LmdbEnvironment> copy_to_file(Store& store, const std::string& directory) {
  auto file = open_environment(directory, {.syncs = false});
  for (unsigned i = 0; i < kTables; ++i) put_all(*file, static_cast<Table>(i), rows_of(store, static_cast<Table>(i)));
  return file;
}

// Merges the next job into a copy of the store, and then flushes it in place.
void compare_merge_with_flush(World& world) {
  world.finish();
  world.store.fail_commits(0, ErrorCode::kFull, 0);
  world.begin_flush();
  if (!world.keyspace->flusher().flushing() || world.job->clears()) return;
  const TemporaryDirectory directory;
  const auto merged = copy_to_file(world.store, directory.path + "/merged");
  const auto file = merged->begin_merge({{}, world.job->bytes, 64 << 10, PacedWork::urgent(merged->pacer())});
  FlushMerge merge(*world.job, world.keyspace->rows().row_keys(), *file.value());
  BOOST_REQUIRE(merge.run().ok());
  const std::vector<CollectionJob> before = world.job->collections;
  BOOST_REQUIRE(world.job->run().ok());
  const auto in_place = copy_to_file(world.store, directory.path + "/in-place");
  for (unsigned i = 0; i < kTables; ++i) {
    const auto table = static_cast<Table>(i);
    BOOST_REQUIRE_MESSAGE(rows_of(*merged, table) == rows_of(*in_place, table), "different " << kTableNames[i]);
  }
  BOOST_TEST(merge.rows_written() == world.job->rows_written());
  for (size_t i = 0; i < before.size(); ++i)
    BOOST_TEST(world.job->collections[i].named == (before[i].named || merge.has_named(before[i].generation)));
}

}  // namespace

BOOST_AUTO_TEST_SUITE(keyspace_test)

BOOST_AUTO_TEST_CASE(what_is_put_is_read_before_and_after_a_flush_and_a_restart) {
  World world(1);
  world.put(0, "a", "1");
  world.commit();
  BOOST_TEST(*world.text(0, "a") == "1");
  world.begin_flush();
  world.put(0, "a", "2");
  world.commit();
  world.finish();
  BOOST_TEST(*world.text(0, "a") == "2");
  world.crash();
  BOOST_TEST(*world.text(0, "a") == "2");
  BOOST_TEST(world.keyspace->slots().keys(0) == 1u);
}

BOOST_AUTO_TEST_CASE(a_long_string_lies_in_chunks_that_a_splice_changes_one_by_one) {
  World world(1);
  std::string value(5 * kChunkBytes + 17, 'x');
  world.put(0, "long", value);
  world.commit();
  world.begin_flush();
  world.finish();
  ElementEffect splice_effect;
  splice_effect.action = ElementEffect::Action::kSplice;
  splice_effect.offset = 3 * kChunkBytes - 2;
  splice_effect.value = "abcd";
  world.amend(0, "long", splice_effect);
  world.commit();
  splice(value, splice_effect.offset, splice_effect.value);
  BOOST_TEST((*world.text(0, "long") == value));
  // Two chunks and the key row, not six.
  BOOST_TEST(world.keyspace->memory().dirty_bytes() < 3 * kChunkBytes);
  world.crash();
  BOOST_TEST((*world.text(0, "long") == value));
}

BOOST_AUTO_TEST_CASE(replaced_and_removed_long_strings_leave_no_chunks_behind) {
  World world(1);
  for (int i = 0; i < 3; ++i) {
    world.put(0, "long", std::string((4 - i) * kChunkBytes, 'x'));
    world.commit();
    world.begin_flush();
    world.finish();
  }
  world.effects.remove(0, "long");
  world.commit();
  world.begin_flush();
  world.finish();
  const auto view = world.store.read();
  BOOST_TEST(!(*view)->cursor(Table::kElements)->seek({}));
  BOOST_TEST(!(*view)->cursor(Table::kKeys)->seek({}));
  BOOST_TEST(!(*view)->cursor(Table::kSlots)->seek({}));
}

BOOST_AUTO_TEST_CASE(a_cleared_database_is_empty_at_once_and_on_disk_after_the_flush) {
  World world(1);
  for (int i = 0; i < 100; ++i) world.put(i % 2, "k" + std::to_string(i), "v"), world.commit();
  world.begin_flush();
  world.finish();
  world.effects.clear(0);
  world.commit();
  BOOST_TEST(!world.text(0, "k0"));
  BOOST_TEST(world.keyspace->slots().keys(0) == 0u);
  world.put(0, "k2", "new");
  world.commit();
  world.check();
  world.begin_flush();
  world.finish();
  world.crash();
  BOOST_TEST(*world.text(0, "k2") == "new");
  BOOST_TEST(!world.text(0, "k0"));
  BOOST_TEST(*world.text(1, "k1") == "v");
}

BOOST_AUTO_TEST_CASE(expired_keys_are_found_in_memory_and_on_disk_and_only_while_they_are_due) {
  World world(1);
  std::vector<std::pair<Database, std::string>> due;
  for (const char* name : {"soon", "later", "persisted"}) {
    world.put(0, name, "v");
    world.expire(0, name, name == std::string("later") ? 90000 : 5000);
    world.commit();
  }
  world.expire(0, "persisted", kNeverExpires);
  world.commit();
  for (int pass = 0; pass < 3; ++pass) {
    due.clear();
    world.keyspace->expiry().expired_keys(6000, 10, due);
    BOOST_REQUIRE(due.size() == 1u);
    BOOST_TEST(due[0].second == "soon");
    if (pass == 0) world.begin_flush(), world.finish();
    if (pass == 1) world.crash();
  }
  due.clear();
  world.keyspace->expiry().expired_keys(5000, 10, due);
  BOOST_TEST(due.empty());
  world.put(0, "soon", "w", false);
  world.commit();
  BOOST_TEST(!world.keyspace->expiry().expired_keys(6000, 10, due));
  BOOST_TEST(due.size() == 1u, "changed since the flush, it is in the index of LMDB, too");
}

BOOST_AUTO_TEST_CASE(the_search_for_expired_keys_says_when_it_stops_halfway) {
  World world(1);
  const auto name = [](int i) { return "k" + std::to_string(i); };
  for (int i = 0; i < 100; ++i) world.put(0, name(i), "v"), world.expire(0, world.effects.keep(name(i)), 5000 + i);
  world.commit();
  world.begin_flush();
  world.finish();
  for (int i = 0; i < 100; ++i) world.effects.remove(0, world.effects.keep(name(i)));
  world.commit();
  std::vector<std::pair<Database, std::string>> due;
  BOOST_TEST(world.keyspace->expiry().expired_keys(6000, 10, due), "LMDB's index names keys that are gone");
  int calls = 1;
  while (world.keyspace->expiry().expired_keys(6000, 10, due)) ++calls;
  BOOST_TEST(calls <= 100);
  BOOST_TEST(due.empty());
}

BOOST_AUTO_TEST_CASE(evicted_rows_come_back_from_disk) {
  World world(1);
  for (int i = 0; i < 500; ++i) world.put(0, "k" + std::to_string(i), std::to_string(i)), world.commit();
  world.begin_flush();
  world.finish();
  world.keyspace->memory().set_limits(0, 1 << 20);
  while (world.keyspace->memory().evict(1000)) {
  }
  world.keyspace->memory().evict(1000);
  BOOST_TEST(world.keyspace->rows().size() == 0u);
  for (int i = 0; i < 500; ++i) BOOST_TEST(*world.text(0, "k" + std::to_string(i)) == std::to_string(i));
  BOOST_TEST(!world.text(0, "k500"));
}

// Were each member looked for among all the others, this would take minutes.
BOOST_AUTO_TEST_CASE(one_record_can_make_a_large_collection) {
  constexpr int kMembers = 200'000;
  World world(1);
  Keyspace& keyspace = *world.keyspace;
  for (const std::string_view first : {"", "few", "text"}) {
    Effects effects;
    const auto put = [&](std::string_view member) {
      effects.element(0, "set", {.kind = ElementKind::kMember, .id = effects.keep(member)});
    };
    const auto commit = [&] {
      Record& record = effects.record();
      record.context = keyspace.meta().applied();
      record.dot = Dot{kAgreed, keyspace.meta().applied()[kAgreed] + 1};
      record.hlc = Hlc::at_ms(1000);
      keyspace.applier().apply(record, Replay::kNo);
      effects.reset();
    };
    effects.remove(0, "set");
    if (first == "few") put(first), commit();
    if (first == "text") effects.element(0, "set", {.value = "text"}), commit(), effects.remove(0, "set");
    for (int i = 0; i < kMembers; ++i) put(std::to_string(i));
    commit();
    CollectionForm form;
    BOOST_REQUIRE(parse_collection_form(keyspace.rows().find(0, "set", hash64("set")).row->payload(), form));
    BOOST_TEST(form.count == kMembers + (first == "few" ? 1u : 0u));
  }
}

// The row table allocates this with its first row, and keeps it.
constexpr uint64_t kFixedIndexBytes = 128 << 10;

BOOST_AUTO_TEST_CASE(pages_that_were_read_once_count_as_memory) {
  constexpr uint64_t kSets = 20, kMembers = 1000, kMemberBytes = 16;
  World world(1);
  for (uint64_t set = 0; set < kSets; ++set) {
    for (uint64_t i = 0; i < kMembers; ++i) {
      std::string member = std::to_string(i);
      member.resize(kMemberBytes, '.');
      world.put(0, "s" + std::to_string(set), {}, false, ElementKind::kMember, world.effects.keep(member));
    }
    world.commit();
  }
  world.begin_flush();
  world.crash();
  const uint64_t before = world.keyspace->memory().used_bytes() + kFixedIndexBytes;
  for (uint64_t set = 0; set < kSets; ++set) {
    const std::string name = "s" + std::to_string(set);
    const TableRow* const row = world.keyspace->rows().find(0, name, hash64(name), true).row;
    CollectionForm form;
    BOOST_REQUIRE((row != nullptr && parse_collection_form(row->payload(), form) && form.large));
    uint64_t members = 0;
    world.keyspace->collections().pages(form, row->sort_key).visit([&](const ElementView&) { ++members; });
    BOOST_TEST(members == kMembers);
  }
  world.keyspace->memory().evict(1);
  BOOST_TEST(world.keyspace->memory().used_bytes() > before + kSets * kMembers * kMemberBytes);
  world.keyspace->memory().set_limits(0, 1 << 20);
  while (world.keyspace->memory().evict(100)) {
  }
  BOOST_TEST(world.keyspace->memory().used_bytes() < before + kMembers * kMemberBytes);
}

BOOST_AUTO_TEST_CASE(a_string_takes_the_place_of_a_large_collection_that_nobody_reads) {
  World world(1);
  for (int i = 0; i < 5000; ++i) {
    world.put(0, "key", {}, false, ElementKind::kMember, world.effects.keep("member " + std::to_string(i)));
  }
  world.commit();
  world.begin_flush();
  world.crash();
  const uint64_t before = world.store.reads();
  world.put(0, "key", "text");
  world.commit();
  BOOST_TEST(world.store.reads() - before <= 2u);
  BOOST_TEST(*world.text(0, "key") == "text");
  world.crash();
  BOOST_TEST(*world.text(0, "key") == "text");
}

BOOST_AUTO_TEST_CASE(dropped_collections_are_freed_as_fast_as_they_come) {
  World world(1);
  for (const int members : {1, 500}) {
    for (int round = 0; round < 20; ++round) {
      for (int i = 0; i < 10; ++i) {
        put_members(world, "s", members);
        world.commit();
        world.effects.remove(0, "s");
        world.commit();
      }
      BOOST_TEST(!world.keyspace->memory().evict(1));
    }
  }
}

BOOST_AUTO_TEST_CASE(what_a_flush_has_does_not_hold_up_what_is_dropped) {
  World world(1);
  put_members(world, "flushed", 500);
  world.commit();
  world.begin_flush();
  put_members(world, "new", 500);
  world.commit();
  for (const char* key : {"new", "flushed"}) world.effects.remove(0, key);
  world.commit();
  world.keyspace->memory().evict(1000);
  world.finish();
  BOOST_TEST(!world.keyspace->memory().evict(1000));
}

BOOST_AUTO_TEST_CASE(a_large_collection_of_one_element_counts_as_memory_until_it_is_evicted) {
  constexpr uint64_t kSets = 1000;
  World world(1);
  const uint64_t before = world.keyspace->memory().used_bytes() + kFixedIndexBytes;
  for (uint64_t set = 0; set < kSets; ++set) put_members(world, world.effects.keep("s" + std::to_string(set)), 1);
  world.commit();
  BOOST_TEST(world.keyspace->memory().used_bytes() > before + kSets * sizeof(Collection));
  world.begin_flush();
  world.finish();
  const uint64_t limit = before + kSets * sizeof(Collection) / 10;
  world.keyspace->memory().set_limits(limit, 1 << 20);
  while (world.keyspace->memory().evict(10)) {
  }
  BOOST_TEST(world.keyspace->memory().used_bytes() <= limit);
}

// Were each collection looked for among all the others, this would take half a minute.
BOOST_AUTO_TEST_CASE(many_large_collections_are_flushed_replaced_and_cleared_at_once) {
  World world(1, {});
  std::vector<std::string> names(test_size({.sanitized = 10'000, .usual = 100'000}));
  for (size_t i = 0; i < names.size(); ++i) names[i] = "{tag}" + std::to_string(i);
  const std::string member(100, 'm');
  for (int pass = 0; pass < 3; ++pass) {
    for (const std::string& name : names) {
      world.effects.remove(0, name);
      world.effects.element(0, name, {.kind = ElementKind::kMember, .id = member});
    }
    world.commit();
    if (pass < 2) world.begin_flush(), world.finish();
  }
  world.effects.clear(0);
  world.commit();
  BOOST_TEST(world.keyspace->slots().keys(0) == 0u);
  BOOST_TEST(world.keyspace->memory().dirty_bytes() == 0u);
}

// The operator's word cut off records that rows in LMDB contain: these rows are still keys as others.
BOOST_AUTO_TEST_CASE(rows_that_are_newer_than_the_journal_can_be_removed) {
  World world(1);
  for (int i = 0; i < 50; ++i) world.put(0, "k" + std::to_string(i), "v"), world.commit();
  world.begin_flush(1);
  world.finish();
  world.journal.clear();
  world.crash();
  BOOST_REQUIRE(world.keyspace->meta().has_newer_rows());
  BOOST_TEST(world.keyspace->slots().keys(0) > 0u);
  BOOST_TEST(world.keyspace->slots().keys(0) < 50u);
  world.keyspace->meta().accept_newer_rows();
  BOOST_TEST((world.keyspace->meta().applied() == world.state.applied()));
  for (int i = 0; i < 50; ++i) world.effects.remove(0, world.effects.keep("k" + std::to_string(i)));
  world.commit(kWriter, world.keyspace->meta().applied());
  BOOST_TEST(world.keyspace->slots().keys(0) == 0u);
  for (int i = 0; i < 50; ++i) BOOST_TEST(!world.text(0, "k" + std::to_string(i)));
}

BOOST_AUTO_TEST_CASE(a_scan_finds_what_a_flush_has_written_behind_a_clear) {
  World world(1);
  world.put(0, "old", "value");
  world.commit();
  world.begin_flush();
  world.finish();
  world.effects.clear(0);
  world.commit();
  world.put(0, "new", "value");
  world.commit();
  world.begin_flush();
  BOOST_TEST((world.scan_all(0, 10) == std::set<std::string>{"new"}));
  world.write_flush();
  BOOST_TEST((world.scan_all(0, 10) == std::set<std::string>{"new"}));
  world.finish();
  BOOST_TEST((world.scan_all(0, 10) == std::set<std::string>{"new"}));
}

// A client had asked for it.
BOOST_AUTO_TEST_CASE(a_rebuild_replaces_what_is_known_to_be_absent) {
  World world(1);
  world.put(0, "key", "value");
  world.commit();
  world.begin_flush();
  world.crash();  // from now on LMDB is asked for keys without a row
  KeyState state;
  BOOST_REQUIRE(world.keyspace->reader().state_of(0, "key", state));
  world.keyspace->rebuilder().begin(world.keyspace->meta().applied());
  world.begin_flush();
  world.finish();
  BOOST_TEST(!world.text(0, "key"));
  world.keyspace->rebuilder().install(0, "key", state);
  world.keyspace->rebuilder().end(world.keyspace->meta().last_stamp());
  BOOST_TEST((world.text(0, "key") == "value"));
}

// A part of another state must never pass for this replica's own.
BOOST_AUTO_TEST_CASE(a_start_knows_that_a_rebuild_was_cut_short) {
  World world(1);
  for (int i = 0; i < 50; ++i) world.put(0, "key" + std::to_string(i), "value");
  world.commit();
  world.begin_flush();
  world.finish();
  KeyState state;
  BOOST_REQUIRE(world.keyspace->reader().state_of(0, "key1", state));
  const auto rebuild = [&](bool ends) {
    world.keyspace->rebuilder().begin(world.keyspace->meta().applied());
    world.keyspace->rebuilder().install(0, "key1", state);
    if (ends) world.keyspace->rebuilder().end(world.keyspace->meta().last_stamp());
  };
  BOOST_TEST(!world.keyspace->meta().rebuilding());
  for (const bool ends : {false, true}) {
    rebuild(ends);
    world.store.fail_commits(1, ErrorCode::kFull);
    world.begin_flush();
    world.crash();
    BOOST_TEST(world.keyspace->meta().rebuilding());
  }
  rebuild(false);
  world.begin_flush();
  world.crash();
  BOOST_TEST(world.keyspace->meta().rebuilding(), "all rows were stored, and are still no state");
  rebuild(true);
  world.begin_flush();
  world.crash();
  BOOST_TEST(!world.keyspace->meta().rebuilding());
  BOOST_TEST(world.keyspace->slots().keys(0) == 1u);
}

// Random records of a shard's log R and of two writers, whose authors had applied all or less, flushes in parts that
// fail or are cut short by a crash at any transaction, restarts, evictions: always what the plain map says.
BOOST_AUTO_TEST_CASE(it_equals_the_plain_map_whatever_happens) {
  size_t large = 0;
  const auto run = [&large](uint64_t seed) {
    BOOST_TEST_CONTEXT("seed " << seed) {
      World world(seed);
      world.only_agreed = seed % 3 == 0;
      for (int step = 0; step < 150; ++step) {
        random_step(world);
        if (step % 15 == 14) world.check();
      }
      world.crash();
      world.check();
      large += world.large();
      world.store.fail_commits(0, ErrorCode::kFull);
      world.check_nothing_stays();
    }
  };
  for (uint64_t seed = 1; seed <= 60; ++seed) run(seed);
  // Pages that were erased, or never, after a job that failed behind a cleared database.
  for (const uint64_t seed : {2'097'321'980u, 3'137'005'992u}) run(seed);
  BOOST_TEST(large > 10u);
  with_new_seeds(10, run);
}

// Flushes that fail halfway, and crashes, leave marks for the merge.
BOOST_AUTO_TEST_CASE(a_merge_leaves_the_same_tables_as_a_flush_in_place) {
  const auto run = [](uint64_t seed) {
    BOOST_TEST_INFO_SCOPE("seed " << seed);
    World world(seed);
    for (int round = 0; round < 8; ++round) {
      for (int step = 0; step < 20; ++step) random_step(world);
      world.finish();
      put_members(world, "large", static_cast<int>(world.random.between(1, 400)));
      world.commit();
      if (world.random.chance(0.5)) {
        world.store.fail_commits(world.random.below(20), ErrorCode::kFull);
        world.begin_flush();
        world.random.chance(0.5) ? world.crash() : world.finish();
      }
      compare_merge_with_flush(world);
    }
  };
  for (uint64_t seed = 1; seed <= 25; ++seed) run(seed);
  with_new_seeds(5, run);
}

// The replay gives the same numbers to the same pages, so they are orphans only once it has removed those again.
BOOST_AUTO_TEST_CASE(a_merge_leaves_out_the_pages_of_a_flush_that_a_crash_cut_short) {
  Fixture world;
  world.add_members("large", 1000);
  world.flush();
  world.add_members("large", 5000);
  world.store.fail_commits(8, ErrorCode::kFull);
  world.flush();
  BOOST_REQUIRE(world.keyspace->flusher().needs_flush());
  world.crash();
  for (int member = 300; member < 5000; ++member) {
    ElementEffect removal{.kind = ElementKind::kMember, .id = world.effects.keep(std::to_string(member))};
    removal.action = ElementEffect::Action::kRemove;
    world.effects.element(0, "large", removal);
  }
  world.commit();
  compare_merge_with_flush(world);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
