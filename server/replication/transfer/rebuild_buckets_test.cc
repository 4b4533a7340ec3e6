// Partial state transfers: only some buckets are copied, while the source takes writes and either side crashes.
#include "server/replication/transfer/question_queue.h"
#include "server/testing/rebuild_testing.h"

namespace capstan::rebuild_testing {

BOOST_AUTO_TEST_SUITE(rebuild_buckets_test)

namespace {

struct Transfer {
  Transfer(Source& from, Replica& to, uint64_t id = 1)
      : source(from), rebuild(kShard, kAgreed, id, "n1", *to.keyspace) {}

  // One request and its answer. False: the transfer is complete.
  bool step() {
    resp::OutputBuffer question;
    rebuild.go_on(now_ms += 2000, question);
    bytes += question.size();
    resp::OutputBuffer answer = source.answer(question);
    bytes += answer.size();
    BOOST_REQUIRE(rebuild.receive(Message(answer).words, now_ms).ok());
    BOOST_REQUIRE(rebuild.state() != Rebuild::State::kFailed && now_ms < 100'000'000);
    if (rebuild.state() == Rebuild::State::kCopying) return true;
    rebuild.finish();
    return false;
  }
  void run() {
    while (step()) {
    }
  }

  Source& source;
  Rebuild rebuild;
  int64_t now_ms = 0;
  uint64_t bytes = 0;
};

Record record_on(std::string_view key, const ElementEffect& effect) {
  Record record;
  record.keys.push_back({.database = 0, .key = key, .elements = {effect}});
  return record;
}

void put(Source& source, std::string_view key, std::string_view value) {
  Record record = record_on(key, {.value = value});
  source.commit(record);
}

void increment(Source& source, std::string_view key) {
  KeyState state;
  if (!source.keyspace->reader().state_of(0, key, state)) return put(source, key, "0");
  Record record = record_on(key, {.action = ElementEffect::Action::kAdd,
                                  .anchor = state.elements()[0].versions[0].dot,
                                  .addend = Number::integer(1)});
  source.records.random().chance(0.5) ? source.commit(record) : source.write(record);
}

// Even seeds write large collections, odd ones arbitrary records, and both write counters.
void churn(Source& source, uint64_t seed, uint64_t most) {
  Random& random = source.records.random();
  for (uint64_t left = random.below(most); left > 0; --left) {
    if (random.chance(0.5)) {
      increment(source, "counter" + std::to_string(random.below(30)));
    } else {
      seed % 2 == 0 ? source.change_collection() : source.change(true);
    }
  }
}

void restart(Replica& replica) {
  replica.keyspace.reset();
  replica.keyspace = std::move(Keyspace::open(replica.store, {}).value());
}

void expect_converged(Source& source, Replica& replica) {
  catch_up(source, replica);
  expect_same(*source.keyspace, *replica.keyspace);
  expect_same(*replica.keyspace, *source.keyspace);
  BOOST_REQUIRE(source.keyspace->slots().merkle_leaves() == replica.keyspace->slots().merkle_leaves());
}

// As a salvage leaves it, but without a digest.
void lose(Replica& replica, std::string_view key) {
  const uint64_t sort_key = rebuild_wire::sort_key_of(0, key);
  replica.keyspace->damage().install_lost({sort_key, sort_key});
}

// As a salvage leaves it if the slot's statistics are intact.
void lose_with_digest(Replica& replica, std::string_view key) {
  Keyspace& keyspace = *replica.keyspace;
  const MerkleBucket bucket = merkle_bucket(0, slot_of(key));
  const bool first = keyspace.lost().ranges(lmdb_store::SortKeyRange::of_bucket(bucket)).empty();
  const std::optional<uint64_t> before = first ? 0 : keyspace.lost().digest(bucket);
  const uint64_t digest = keyspace.reader().key_digest(0, key);
  if (digest == 0) return;
  lose(replica, key);
  if (before) keyspace.damage().set_lost_digest(bucket, *before + digest);
}

// As a dropped write would.
void drop_first_row(Replica& replica) {
  const auto batch = replica.store.write();
  std::string row;
  if (const auto cursor = (*batch)->cursor(lmdb_store::Table::kKeys); cursor->seek({})) row = cursor->key();
  BOOST_REQUIRE(((*batch)->erase(lmdb_store::Table::kKeys, row).ok() && (*batch)->commit().ok()));
}

Rebuild::State run_to_its_end(Source& source, Rebuild& rebuild) {
  for (int64_t now_ms = 0; rebuild.state() == Rebuild::State::kCopying; now_ms += 2000) {
    resp::OutputBuffer question;
    rebuild.go_on(now_ms, question);
    resp::OutputBuffer answer = source.answer(question);
    BOOST_REQUIRE(rebuild.receive(Message(answer).words, now_ms).ok());
  }
  return rebuild.state();
}

// Three replicas of which the last lags, and an undamaged model of them.
struct DamagedGroup {
  static constexpr uint64_t kKeys = 10;
  static std::string name(uint64_t key) { return (key % 3 == 0 ? "{a}" : "{b}") + std::to_string(key); }

  explicit DamagedGroup(uint64_t seed) : random(seed), model(seed) {
    for (int i = 0; i < 3; ++i) replicas.emplace_back(seed, 20 + random.below(200));
  }
  void write(size_t reached) {
    const std::string key = name(random.below(kKeys));
    KeyState state;
    const bool exists = model.keyspace->reader().state_of(0, key, state);
    Record record = record_on(key, {.value = "0"});
    record.keys[0].remove = true;
    if (exists && random.chance(0.3)) {
      record.keys[0].elements.clear();
    } else if (exists && random.chance(0.6)) {
      record = record_on(key, {.action = ElementEffect::Action::kAdd,
                               .anchor = state.elements()[0].versions[0].dot,
                               .addend = Number::integer(1)});
    }
    model.commit(record);
    for (size_t i = 0; i < reached; ++i) replicas[i].commit(record);
  }
  // Whether the replica has the key's current state, verified or not.
  bool holds(Source& replica, const std::string& key) {
    return replica.keyspace->reader().row_digest(0, key) == model.keyspace->reader().key_digest(0, key);
  }
  // False: it was interrupted.
  bool transfer(Source& from, Source& to, bool self_repair, double interruption = 0) {
    std::map<std::string, uint64_t> before;
    for (uint64_t key = 0; key < kKeys; ++key) before[name(key)] = to.keyspace->reader().row_digest(0, name(key));
    Transfer copy(from, to, ++transfers);
    self_repair ? copy.rebuild.restore_lost_keys() : copy.rebuild.keep_equal_buckets();
    bool interrupted = false;
    while (!interrupted && copy.step()) interrupted = random.chance(interruption);
    for (const auto& [key, digest] : before) {
      const bool unchanged = to.keyspace->reader().row_digest(0, key) == digest;
      BOOST_REQUIRE(unchanged || (!from.keyspace->lost().contains_key(0, key) && holds(to, key)));
      BOOST_REQUIRE(interrupted || to.keyspace->lost().contains_key(0, key) || holds(to, key));
    }
    if (interrupted) return false;
    while (to.log.last() < model.log.last()) to.log.append(model.log.entry(to.log.last() + 1));
    return true;
  }
  void repair_in_turn() {
    for (size_t round = 0; round < 12; ++round) {
      Source& to = replicas[round % 3];
      if (to.keyspace->damage().damaged()) transfer(replicas[(round + 1 + round / 3 % 2) % 3], to, true);
    }
  }

  Random random;
  Source model;
  std::deque<Source> replicas;
  uint64_t transfers = 0;
};

// False: it was interrupted.
bool attempt_transfer(Source& source, Replica& old, uint64_t seed, uint64_t id, double interruption) {
  Random& random = source.records.random();
  Transfer transfer(source, old, id);
  transfer.rebuild.keep_equal_buckets();
  while (transfer.step()) {
    churn(source, seed, 20);
    if (random.chance(0.3)) old.forget_rows();
    if (random.chance(interruption)) return false;
  }
  return true;
}

// A transfer whose pieces are in flight for a random time.
struct StreamedTransfer : Transfer {
  StreamedTransfer(Source& from, Replica& to, uint64_t id) : Transfer(from, to, id) {
    rebuild.allow_stream(from.records.random().below(50'000) + 1);
    if (id % 2 == 1) rebuild.keep_equal_buckets();
  }

  void ask_and_answer() {
    resp::OutputBuffer asked;
    rebuild.go_on(now_ms += 2000, asked);
    BOOST_REQUIRE(now_ms < 100'000'000);
    const resp::Limits limits;
    resp::Parser parser(limits);
    for (std::string_view rest = asked.view(); !rest.empty();) {
      resp::Arguments words;
      rest.remove_prefix(parser.next(rest, words).consumed);
      BOOST_REQUIRE(questions.add(words).ok());
    }
    if (questions.empty() || !questions.has_room()) return;
    RebuildSource::Has has{source.log, source.writers, source.settled, source.retired, 1};
    has.is_streaming = questions.is_streaming();
    BOOST_REQUIRE(source.side.answer(questions.front(), true, has, 0, in_flight.emplace_back()).ok());
    questions.answered(source.side.piece_end(), in_flight.back().size());
  }
  Result<> deliver() {
    const Message message(in_flight.front());
    in_flight.pop_front();
    return rebuild.receive(message.words, now_ms);
  }

  QuestionQueue questions;
  std::deque<resp::OutputBuffer> in_flight;
};

}  // namespace

BOOST_AUTO_TEST_CASE(a_stream_converges_through_writes_and_crashes) {
  size_t most_in_flight = 0;
  with_new_seeds(12, [&](uint64_t seed) {
    BOOST_TEST_CONTEXT("seed " << seed) {
      Source source(seed, 2000 + Random(seed).below(30'000));
      Random& random = source.records.random();
      Replica old;
      for (const bool is_missed : {false, true}) {
        for (int i = 0; i < 3000; ++i) increment(source, "counter" + std::to_string(i));  // several batches
        churn(source, seed, 800);
        if (!is_missed) catch_up(source, old);
      }
      for (uint64_t id = random.below(2);; ++id) {
        old.forget_rows();
        restart(old);
        StreamedTransfer transfer(source, old, id);
        while (transfer.rebuild.state() == Rebuild::State::kCopying && (id > 2 || !random.chance(0.02))) {
          churn(source, seed, 10);
          transfer.ask_and_answer();
          most_in_flight = std::max(most_in_flight, transfer.in_flight.size());
          while (!transfer.in_flight.empty() && random.chance(0.3)) BOOST_REQUIRE(transfer.deliver().ok());
        }
        if (transfer.rebuild.state() == Rebuild::State::kCopying) continue;
        transfer.rebuild.finish();
        break;
      }
      expect_converged(source, old);
    }
  });
  BOOST_TEST(most_in_flight > 1U);
}

BOOST_AUTO_TEST_CASE(a_stream_with_a_gap_fails) {
  Source source(1, 1);
  Replica empty;
  for (int i = 0; i < 100; ++i) put(source, std::to_string(i), "v");
  StreamedTransfer transfer(source, empty, 2);
  transfer.rebuild.allow_stream(10'000);
  transfer.ask_and_answer();
  BOOST_REQUIRE(transfer.deliver().ok());
  while (transfer.in_flight.size() < 2) transfer.ask_and_answer();
  transfer.in_flight.pop_front();
  BOOST_TEST((!transfer.deliver().ok() && transfer.rebuild.state() == Rebuild::State::kFailed));
}

BOOST_AUTO_TEST_CASE(a_lagging_replica_converges_through_writes_and_crashes) {
  with_new_seeds(16, [](uint64_t seed) {
    BOOST_TEST_CONTEXT("seed " << seed) {
      Source source(seed, 200 + Random(seed).below(3000));
      Replica old;
      churn(source, seed, 800);
      catch_up(source, old);
      old.forget_rows();
      churn(source, seed, 100);
      for (uint64_t id = 1; !attempt_transfer(source, old, seed, id, id < 4 ? 0.15 : 0); ++id) {
        if (source.records.random().chance(0.7)) restart(old);
      }
      expect_converged(source, old);
    }
  });
}

BOOST_AUTO_TEST_CASE(only_differing_buckets_are_transferred) {
  Source source(1);
  Replica old;
  const std::string value(100, 'v');
  for (int i = 0; i < 5000; ++i) put(source, "key" + std::to_string(i), value);
  catch_up(source, old);
  for (int i = 4995; i < 5005; ++i) put(source, "key" + std::to_string(i), "new");
  Transfer transfer(source, old);
  transfer.rebuild.keep_equal_buckets();
  transfer.run();
  BOOST_TEST(transfer.rebuild.changed_keys() == 10u);
  BOOST_TEST(transfer.bytes < 5000 * value.size() * 3 / 100);
  expect_converged(source, old);
}

BOOST_AUTO_TEST_CASE(a_large_bucket_is_replaced_in_slices) {
  Source source(1);
  Replica old;
  for (int i = 0; i < 5000; ++i) put(source, "{tag}" + std::to_string(i), "v");
  catch_up(source, old);
  old.forget_rows();
  old.keyspace->rebuilder().install(0, "{tag}7", {});
  Transfer transfer(source, old);
  transfer.rebuild.replace_only({merkle_bucket(0, slot_of("tag"))});
  for (uint64_t keys = 5000; transfer.step(); keys = old.keyspace->slots().keys(0))
    BOOST_TEST(old.keyspace->slots().keys(0) + 2500 > keys);
  BOOST_TEST(transfer.rebuild.changed_keys() == 1u);
  expect_converged(source, old);
}

// The increments that arrive during the transfer must not give the outdated counters the source's digests.
BOOST_AUTO_TEST_CASE(outdated_counters_do_not_survive_an_interrupted_transfer) {
  Source source(1);
  Replica old;
  const auto increment_all = [&source] {
    for (int i = 0; i < 1500; ++i) increment(source, std::to_string(i));  // more than one batch of buckets
  };
  increment_all();
  catch_up(source, old);
  increment_all();
  Transfer first(source, old, 1);
  first.rebuild.keep_equal_buckets();
  while (!first.rebuild.begun()) first.step();
  increment_all();
  BOOST_REQUIRE(first.step());
  Transfer second(source, old, 2);
  second.rebuild.keep_equal_buckets();
  second.run();
  expect_converged(source, old);
}

// The replica added and removed a member in records that the source lacks, so the digests are equal.
BOOST_AUTO_TEST_CASE(a_kept_collection_does_not_claim_records_beyond_the_clock) {
  Source source(1), ahead(1);
  Record base = record_on("set", {.kind = ElementKind::kMember, .id = "a"});
  Record add = record_on("set", {.kind = ElementKind::kMember, .id = "b"});
  Record remove = record_on("set", {.action = ElementEffect::Action::kRemove, .kind = ElementKind::kMember, .id = "b"});
  source.commit(base);
  ahead.commit(base);
  ahead.write(add);
  ahead.write(remove);
  Transfer transfer(source, ahead);
  transfer.rebuild.keep_equal_buckets();
  transfer.run();
  ahead.keyspace->applier().apply(add, Replay::kNo);
  ahead.keyspace->applier().apply(remove, Replay::kYes);  // as after a crash
  KeyState state;
  BOOST_REQUIRE(ahead.keyspace->reader().state_of(0, "set", state));
  BOOST_TEST(state.elements().size() == 1u);
}

BOOST_AUTO_TEST_CASE(a_repair_replaces_the_named_buckets_and_no_others) {
  with_new_seeds(8, [](uint64_t seed) {
    BOOST_TEST_CONTEXT("seed " << seed) {
      Source source(seed, 200 + Random(seed).below(3000));
      Replica damaged;
      churn(source, 0, 600);
      put(source, "kept", "v");
      catch_up(source, damaged);
      KeyState kept;
      source.keyspace->reader().state_of(0, "kept", kept);
      source.keyspace->rebuilder().install(0, "kept", {});
      std::set<MerkleBucket> buckets;
      for (const std::string_view key : {"a", "counter1", "extra"}) {
        damaged.keyspace->rebuilder().install(0, key, key == "extra" ? kept : KeyState());
        buckets.insert(merkle_bucket(0, slot_of(key)));
      }
      churn(source, 0, 20);
      Transfer transfer(source, damaged);
      transfer.rebuild.replace_only({buckets.begin(), buckets.end()});
      while (transfer.step()) {
        churn(source, 0, 20);
        if (!transfer.rebuild.begun() && source.records.random().chance(0.5)) catch_up(source, damaged);
      }
      source.keyspace->rebuilder().install(0, "kept", kept);
      expect_converged(source, damaged);
    }
  });
}

BOOST_AUTO_TEST_CASE(a_repair_waits_until_the_source_has_the_replicas_writes) {
  Source source(1), ahead(1);
  Record own = record_on("{a}own", {.value = "unsettled"});
  for (Source* const replica : {&source, &ahead}) put(*replica, "a", "v");
  ahead.write(own);
  ahead.keyspace->rebuilder().install(0, "a", {});
  Transfer transfer(source, ahead);
  transfer.rebuild.replace_only({merkle_bucket(0, slot_of("a"))});
  for (int i = 0; i < 5; ++i) BOOST_REQUIRE(transfer.step());
  BOOST_TEST(ahead.keyspace->reader().key_digest(0, "{a}own") != 0u);
  source.write(own);
  transfer.run();
  BOOST_TEST(ahead.keyspace->slots().keys(0) == 2u);
  expect_converged(source, ahead);

  resp::OutputBuffer end;
  transfer.rebuild.release_source(end);
  source.answer(end);
  BOOST_TEST(!source.side.needed(0, 0));
}

BOOST_AUTO_TEST_CASE(a_self_repair_keeps_the_keys_that_its_source_has_lost) {
  Source source(1, 100);
  Replica damaged;
  for (int i = 0; i < 20; ++i) put(source, "{a}" + std::to_string(i), "0");
  catch_up(source, damaged);
  for (const char* const key : {"{a}1", "{a}3"}) lose(damaged, key);
  for (const char* const key : {"{a}2", "{a}3"}) lose(source, key);
  Transfer transfer(source, damaged);
  transfer.rebuild.restore_lost_keys();
  while (transfer.step()) {
    for (const char* const key : {"{a}1", "{a}4"}) increment(source, key);
  }
  BOOST_TEST(damaged.keyspace->slots().keys(0) == 19u);
  BOOST_TEST((damaged.keyspace->lost().size() == 1 && damaged.keyspace->lost().contains_key(0, "{a}3")));
  lose(damaged, "{a}2");
  expect_converged(source, damaged);
}

BOOST_AUTO_TEST_CASE(a_collection_that_the_source_loses_halfway_is_kept_only_if_it_was_equal) {
  for (const bool equal : {true, false}) {
    Source source(1, 100);
    Replica old;
    for (int i = 0; i < 500; ++i) {
      const std::string member = std::to_string(i);
      Record record = record_on("set", {.kind = ElementKind::kMember, .id = member});
      source.commit(record);
      if (i == (equal ? 499 : 498)) catch_up(source, old);
    }
    put(source, "{set}other", "v");
    const uint64_t digest = source.keyspace->reader().key_digest(0, "set");
    Transfer transfer(source, old);
    transfer.rebuild.keep_equal_buckets();
    while (!transfer.rebuild.aligned()) transfer.step();
    for (int i = 0; i < 3; ++i) BOOST_REQUIRE(transfer.step());
    lose(source, "set");
    transfer.run();
    BOOST_TEST(old.keyspace->lost().contains_key(0, "set") == !equal);
    BOOST_TEST(old.keyspace->reader().key_digest(0, "set") == (equal ? digest : 0));
  }
}

BOOST_AUTO_TEST_CASE(a_source_notices_rows_that_contradict_their_digest) {
  for (const bool partial : {false, true}) {
    Source source(1, 100);
    for (int i = 0; i < 20; ++i) put(source, "{a}" + std::to_string(i), "v");
    source.forget_rows();
    drop_first_row(source);
    Replica empty;
    Rebuild rebuild(kShard, kAgreed, 1, "n1", *empty.keyspace);
    if (partial) rebuild.keep_equal_buckets();
    BOOST_TEST(
        (run_to_its_end(source, rebuild) == Rebuild::State::kFailed && source.keyspace->damage().needs_salvage()));
  }
}

BOOST_AUTO_TEST_CASE(a_row_that_the_source_lacks_unawares_is_not_erased) {
  for (const int keys : {20, 10'000}) {
    Source source(1, 100);
    Replica old;
    for (int i = 0; i < keys; ++i) put(source, "{a}" + std::to_string(i), "v");
    catch_up(source, old);
    lose(source, "{a}other");
    source.forget_rows();
    drop_first_row(source);
    Rebuild rebuild(kShard, kAgreed, 1, "n1", *old.keyspace);
    rebuild.keep_equal_buckets();
    BOOST_TEST(
        (run_to_its_end(source, rebuild) == Rebuild::State::kFailed && source.keyspace->damage().needs_salvage()));
    BOOST_TEST(old.keyspace->slots().keys(0) == static_cast<uint64_t>(keys));
  }
}

BOOST_AUTO_TEST_CASE(a_collection_is_not_erased_before_the_source_has_read_all_of_it) {
  Source source(1, 100);
  Replica old;
  for (int i = 0; i < 40; ++i) {
    const std::string field = std::to_string(i), value(30'000, 'v');
    Record record = record_on("hash", {.kind = ElementKind::kField, .id = field, .value = value});
    source.commit(record);
    if (i == 38) catch_up(source, old);
  }
  const uint64_t digest = old.keyspace->reader().key_digest(0, "hash");
  Transfer transfer(source, old);
  transfer.rebuild.keep_equal_buckets();
  while (!transfer.rebuild.aligned()) transfer.step();
  for (int i = 0; i < 2; ++i) BOOST_REQUIRE(transfer.step());
  lose(source, "hash");
  transfer.run();
  BOOST_TEST((old.keyspace->lost().contains_key(0, "hash") && old.keyspace->reader().row_digest(0, "hash") == digest));
}

BOOST_AUTO_TEST_CASE(a_copy_is_verified_although_both_sides_have_lost_another_key) {
  Source source(1);
  Replica old;
  for (const char* const key : {"{a}copy", "{a}gone", "{a}back"}) put(source, key, "v");
  catch_up(source, old);
  put(source, "{a}new", "v");
  for (const char* const key : {"{a}copy", "{a}gone"}) lose_with_digest(source, key);
  for (const char* const key : {"{a}back", "{a}gone"}) lose_with_digest(old, key);
  Transfer transfer(source, old);
  transfer.rebuild.keep_equal_buckets();
  transfer.run();
  BOOST_TEST((old.keyspace->lost().size() == 1 && old.keyspace->lost().contains_key(0, "{a}gone")));
  BOOST_TEST(old.keyspace->slots().keys(0) == 3u);
}

BOOST_AUTO_TEST_CASE(a_full_transfer_keeps_a_key_that_the_source_loses_after_sending_it) {
  Source source(1, 1);
  for (int i = 0; i < 5; ++i) put(source, std::to_string(i), "v");
  Replica empty;
  Transfer transfer(source, empty);
  BOOST_REQUIRE(transfer.step());
  for (const char* const key : {"0", "1", "2", "3", "4"}) {
    if (empty.keyspace->reader().key_digest(0, key) != 0) lose_with_digest(source, key);
  }
  transfer.run();
  BOOST_TEST((source.keyspace->damage().damaged() && !empty.keyspace->damage().damaged() &&
              empty.keyspace->slots().keys(0) == 5));
}

// DamagedGroup::transfer() checks that no copy is erased without a replacement, and that no outdated one is served.
BOOST_AUTO_TEST_CASE(damaged_replicas_lose_no_copy_and_serve_no_outdated_one) {
  with_new_seeds(60, [](uint64_t seed) {
    BOOST_TEST_CONTEXT("seed " << seed) {
      DamagedGroup group(seed);
      Random& random = group.random;
      for (int i = 0; i < 30; ++i) group.write(3);
      for (uint64_t left = random.below(4); left > 0; --left) group.write(2);
      for (int i = 0; i < 12; ++i)
        lose_with_digest(group.replicas[random.below(3)], DamagedGroup::name(random.below(DamagedGroup::kKeys)));
      const bool written_after_damage = random.chance(0.3);
      if (written_after_damage) group.write(2);
      bool all_have_a_copy = true;
      for (uint64_t key = 0; key < DamagedGroup::kKeys; ++key) {
        all_have_a_copy &= std::any_of(group.replicas.begin(), group.replicas.end(),
                                       [&](Source& replica) { return group.holds(replica, DamagedGroup::name(key)); });
      }
      Source& lagging = group.replicas[2];
      while (!group.transfer(group.replicas[random.below(2)], lagging, false, 0.05)) lagging.forget_rows();
      group.repair_in_turn();
      if (!all_have_a_copy || written_after_damage) return;
      for (Source& replica : group.replicas) {
        BOOST_REQUIRE(!replica.keyspace->damage().damaged());
        expect_same(*group.model.keyspace, *replica.keyspace);
      }
    }
  });
}

BOOST_AUTO_TEST_CASE(a_large_bucket_converges_under_writes) {
  Source source(1, 20'000);
  Replica old;
  const auto write = [&source](int count) {
    while (count-- > 0) increment(source, "{tag}" + std::to_string(source.records.random().below(6000)));
  };
  write(6000);
  catch_up(source, old);
  write(500);
  Transfer transfer(source, old);
  transfer.rebuild.keep_equal_buckets();
  while (transfer.step()) write(100);
  expect_converged(source, old);
}

BOOST_AUTO_TEST_CASE(an_erased_replica_frees_its_rows_in_slices) {
  Source source(1);
  Keyspace& keyspace = *source.keyspace;
  for (int i = 0; i < 3000; ++i) put(source, std::to_string(i), std::string(i % 500 == 0 ? 70'000 : 1, 'v'));
  const auto job = keyspace.flusher().begin(0, 100'000);
  for (int i = 0; i < 100; ++i) put(source, std::to_string(i), "newer");
  keyspace.rebuilder().erase_all();
  BOOST_REQUIRE(job->run().ok());
  while (keyspace.flusher().finish()) {
  }
  BOOST_TEST((keyspace.slots().keys(0) == 0 && keyspace.reader().key_digest(0, "1") == 0 &&
              keyspace.memory().dirty_bytes() == 0));
  int slices = 0;
  while (keyspace.memory().evict(100)) ++slices;
  BOOST_TEST((slices > 5 && keyspace.rows().row_bytes() == 0));
  source.forget_rows();
  BOOST_TEST(Keyspace::open(source.store, {}).value()->slots().keys(0) == 0u);
}

BOOST_AUTO_TEST_CASE(a_restarted_source_ends_the_transfer) {
  for (int steps = 1; steps <= 6; ++steps) {
    Source source(1), restarted(1);
    for (Source* const replica : {&source, &restarted}) put(*replica, "a", "v");
    Replica old;
    Transfer transfer(source, old);
    transfer.rebuild.keep_equal_buckets();
    for (int i = 0; i < steps; ++i) BOOST_REQUIRE(transfer.step());
    resp::OutputBuffer question;
    transfer.rebuild.go_on(1'000'000, question);
    resp::OutputBuffer answer = restarted.answer(question);
    BOOST_TEST(transfer.rebuild.receive(Message(answer).words, 1'000'000).ok());
    BOOST_TEST((transfer.rebuild.state() == Rebuild::State::kFailed));
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::rebuild_testing
