// A keyspace becomes what another one is, while that one changes.
#include "server/replication/transfer/rebuild.h"

#include "server/testing/rebuild_testing.h"

namespace capstan::rebuild_testing {

BOOST_AUTO_TEST_SUITE(rebuild_test)

namespace {

// Rebuilds the replica while the source changes. Returns in how many pieces.
template <typename Change>
int rebuild(Source& source, Replica& old, Change change) {
  Random& random = source.records.random();
  Rebuild rebuild(kShard, kAgreed, 11, "n1", *old.keyspace);
  resp::OutputBuffer question;
  int64_t now_ms = 0;
  int pieces = 0;
  for (; rebuild.state() != Rebuild::State::kDone; ++pieces) {
    rebuild.go_on(now_ms, question);
    resp::OutputBuffer answer = source.answer(question);
    for (uint64_t left = random.below(100); left > 0; --left) change();
    now_ms += 3;
    BOOST_REQUIRE(rebuild.receive(Message(answer).words, now_ms).ok());
    now_ms = std::max(now_ms, std::min(now_ms + 6, rebuild.next_question_ms()));
    BOOST_REQUIRE(rebuild.state() != Rebuild::State::kFailed);
    if (random.chance(0.2)) old.forget_rows();
  }
  const Index reached = rebuild.finish().base.index;
  BOOST_TEST(!old.keyspace->meta().has_newer_rows());
  BOOST_REQUIRE_EQUAL(old.keyspace->meta().applied()[kAgreed], reached);
  // Of writers' logs it has what has not settled.
  for (const auto& [writer, last] : rebuild.records().last()) {
    if (writer != kAgreed) BOOST_REQUIRE_LE(rebuild.records().base(writer), source.settled[writer]);
  }
  catch_up(source, old);
  expect_same(*source.keyspace, *old.keyspace);
  expect_same(*old.keyspace, *source.keyspace);
  return pieces;
}

}  // namespace

// Whatever the source writes meanwhile, and whatever the replica held before.
BOOST_AUTO_TEST_CASE(a_replica_becomes_what_its_source_is) {
  with_new_seeds(60, [](uint64_t seed) {
    BOOST_TEST_CONTEXT("seed " << seed) {
      Source source(seed);
      Replica old;
      const bool writers = seed % 2 == 0;
      for (uint64_t left = source.records.random().below(2000); left > 0; --left) source.change(writers);
      rebuild(source, old, [&] { source.change(writers); });
    }
  });
}

// Also while elements that went before change, and those that are to come; and the whole key.
BOOST_AUTO_TEST_CASE(a_large_collection_goes_in_parts) {
  const auto pieces = [](uint64_t seed, uint64_t piece_bytes) {
    Source source(seed, piece_bytes);
    Replica old;
    for (int left = 1000; left > 0; --left) source.change_collection();
    const bool calm = source.records.random().chance(0.3);
    return rebuild(source, old, [&] {
      if (!calm || source.records.random().chance(0.05)) source.change_collection();
    });
  };
  BOOST_TEST(pieces(1, 100) > 30);
  with_new_seeds({.sanitized = 4, .usual = 20, .deep = 60}, [&pieces](uint64_t seed) {
    BOOST_TEST_CONTEXT("seed " << seed) { pieces(seed, 1 + Random(seed).below(3000)); }
  });
}

// A value of another type was written at the same time, on a node that was cut off: it takes another form then.
BOOST_AUTO_TEST_CASE(a_large_collection_may_take_another_form_between_its_parts) {
  Source source(1, 100);
  Record fields;
  std::deque<std::string> names;
  for (int i = 0; i < 1000; ++i) {
    fields.keys.push_back({.database = 0, .key = "key"});
    fields.keys.back().elements.push_back({.kind = ElementKind::kField, .id = names.emplace_back(std::to_string(i))});
    source.commit(fields);
    fields.keys.clear();
  }
  Replica old;
  bool changed = false;
  rebuild(source, old, [&] {
    if (std::exchange(changed, true)) return;
    Record text;
    text.keys.push_back({.database = 0, .key = "key", .elements = {{.value = "v"}}});
    source.write(text);
  });
  BOOST_TEST(changed);
}

// Its leader is lost with the latest entry, which the next one can only commit with this replica's help.
BOOST_AUTO_TEST_CASE(another_source_may_have_applied_less) {
  Source lost(1, 1000), next(1, 1000);
  for (int i = 0; i < 300; ++i) {
    lost.change();
    next.change();
  }
  lost.change();
  Replica old;
  Rebuild first(kShard, kAgreed, 5, "n1", *old.keyspace);
  resp::OutputBuffer question;
  first.go_on(0, question);
  resp::OutputBuffer piece = lost.answer(question);
  BOOST_REQUIRE(first.receive(Message(piece).words, 0).ok() && first.begun());
  BOOST_TEST(old.keyspace->meta().applied()[kAgreed] == next.log.last() + 1);
  rebuild(next, old, [] {});
}

BOOST_AUTO_TEST_CASE(a_source_keeps_what_will_be_asked_for_and_not_for_ever) {
  Source source(1);
  for (int i = 0; i < 100; ++i) source.change();
  BOOST_TEST(!source.side.needed(source.log.base(), 0));
  Replica other;
  Rebuild rebuild(kShard, kAgreed, 5, "n1", *other.keyspace);
  resp::OutputBuffer question;
  rebuild.go_on(0, question);
  source.answer(question);
  BOOST_TEST(source.side.needed(0, 1000).value()[kAgreed] == 100u);
  BOOST_TEST(source.side.needed(0, 100'000).value()[kAgreed] == 100u);
  BOOST_TEST(!source.side.needed(0, 150'000));
  BOOST_TEST(!source.side.needed(101, 1000), "it was cut all the same");
}

// However long it takes, and whatever is written meanwhile: it would else start over, and over again.
BOOST_AUTO_TEST_CASE(a_source_may_cut_what_was_told) {
  Source source(1, 100);  // random clears leave few keys
  for (int i = 0; i < 3000; ++i) source.change();
  Replica other;
  int cuts = 0;
  rebuild(source, other, [&] {
    source.change();
    const Index base = source.log.base();
    if (const auto needed = source.side.needed(base, 0)) source.log.cut_to(std::max(base, (*needed)[kAgreed]));
    cuts += source.log.base() > base ? 1 : 0;
  });
  BOOST_TEST(cuts >= 3);
}

// It catches up with what a busy source writes, in messages of a bounded size.
BOOST_AUTO_TEST_CASE(records_come_without_pauses) {
  Source source(1, 1000);
  for (int i = 0; i < 300; ++i) source.change();
  Replica other;
  Rebuild rebuild(kShard, kAgreed, 5, "n1", *other.keyspace);
  resp::OutputBuffer question;
  rebuild.go_on(0, question);
  resp::OutputBuffer piece = source.answer(question);
  BOOST_REQUIRE(rebuild.receive(Message(piece).words, 1000).ok());
  BOOST_TEST(rebuild.next_question_ms() == 2000, "a pause");
  const std::string value(400'000, 'x');
  for (int i = 0; i < 6; ++i) {
    Record record;
    record.keys.push_back({.database = 0, .remove = true, .key = "key", .elements = {{.value = value}}});
    source.commit(record);
  }
  for (const int64_t next_ms : {0, 0, 5000}) {
    rebuild.go_on(3000, question);
    piece = source.answer(question);
    BOOST_TEST(piece.size() < 1'100'000u);
    BOOST_REQUIRE(rebuild.receive(Message(piece).words, 4000).ok());
    BOOST_TEST(rebuild.next_question_ms() == next_ms);
  }
}

// One of them with each question, and more than a piece otherwise has of records.
BOOST_AUTO_TEST_CASE(a_rebuild_ends_though_large_values_are_written_all_the_time) {
  Source source(1);
  for (int i = 0; i < 300; ++i) source.change();
  Replica other;
  Rebuild rebuild(kShard, kAgreed, 5, "n1", *other.keyspace);
  resp::OutputBuffer question;
  const std::string value(1'200'000, 'x');
  for (int pieces = 0; rebuild.state() == Rebuild::State::kCopying && pieces < 50; ++pieces) {
    rebuild.go_on(pieces * 10'000, question);
    Record record;
    record.keys.push_back({.database = 0, .remove = true, .key = "key", .elements = {{.value = value}}});
    source.commit(record);
    resp::OutputBuffer piece = source.answer(question);
    BOOST_REQUIRE(rebuild.receive(Message(piece).words, pieces * 10'000).ok());
  }
  BOOST_TEST((rebuild.state() == Rebuild::State::kDone));
}

BOOST_AUTO_TEST_CASE(a_source_that_has_cut_its_log_says_so) {
  Source source(1, 100);
  for (int i = 0; i < 10; ++i) source.change();
  Replica other;
  Rebuild rebuild(kShard, kAgreed, 5, "n1", *other.keyspace);
  resp::OutputBuffer question;
  rebuild.go_on(0, question);
  resp::OutputBuffer piece = source.answer(question);
  for (int i = 0; i < 10; ++i) source.change();
  source.log.cut_to(15);
  BOOST_REQUIRE(rebuild.receive(Message(piece).words, 0).ok());
  rebuild.go_on(rebuild.next_question_ms(), question);
  resp::OutputBuffer gone = source.answer(question);
  BOOST_REQUIRE(rebuild.receive(Message(gone).words, 0).ok());
  BOOST_TEST((rebuild.state() == Rebuild::State::kFailed));
}

BOOST_AUTO_TEST_CASE(a_piece_ends_with_the_key_that_fills_it) {
  Source source(1);
  Record record;
  const std::string value(300'000, 'x');
  std::vector<std::string> names;
  for (int i = 0; i < 40; ++i) names.push_back("key" + std::to_string(i));
  for (const std::string& name : names) {
    record.keys.push_back({.database = 0, .remove = true, .key = name, .elements = {{.value = value}}});
  }
  source.commit(record);
  Replica other;
  Rebuild rebuild(kShard, kAgreed, 5, "n1", *other.keyspace);
  resp::OutputBuffer question;
  int pieces = 0;
  for (int64_t now_ms = 0; rebuild.state() == Rebuild::State::kCopying; now_ms = rebuild.next_question_ms(), ++pieces) {
    rebuild.go_on(now_ms, question);
    resp::OutputBuffer piece = source.answer(question);
    BOOST_TEST(piece.size() < 400'000u);
    BOOST_REQUIRE(rebuild.receive(Message(piece).words, now_ms).ok());
  }
  BOOST_TEST(pieces >= 40);
  BOOST_TEST(rebuild.keys() == 40u);
}

BOOST_AUTO_TEST_CASE(who_has_to_start_over_makes_no_pauses) {
  Source source(1, 100);
  for (int i = 0; i < 10; ++i) source.change();
  Replica other;
  Rebuild rebuild(kShard, kAgreed, 5, "n1", *other.keyspace, true);
  resp::OutputBuffer question;
  rebuild.go_on(1000, question);
  resp::OutputBuffer piece = source.answer(question);
  BOOST_REQUIRE(rebuild.receive(Message(piece).words, 7000).ok());
  BOOST_TEST(rebuild.next_question_ms() == 7000);
}

BOOST_AUTO_TEST_CASE(an_answer_may_take_its_time) {
  Source source(1, 100);
  for (int i = 0; i < 10; ++i) source.change();
  Replica other;
  Rebuild rebuild(kShard, kAgreed, 5, "n1", *other.keyspace);
  resp::OutputBuffer question;
  rebuild.go_on(1000, question);
  resp::OutputBuffer piece = source.answer(question);
  BOOST_TEST(rebuild.waiting_ms(7000) == 6000);
  BOOST_REQUIRE(rebuild.receive(Message(piece).words, 7000).ok());
  BOOST_TEST(rebuild.waiting_ms(70'000) == 0);
  BOOST_TEST(rebuild.next_question_ms() == 8000, "a pause");
}

BOOST_AUTO_TEST_CASE(what_is_malformed_is_refused) {
  using Words = std::vector<std::string_view>;
  Source source(1);
  source.change();
  resp::OutputBuffer out;
  const auto refused = [&](const Words& words) {
    return !source.side.answer(words, true, {source.log, source.writers, source.settled, source.retired, 1}, 0, out)
                .ok();
  };
  std::string none, nobody, one;
  Encoder none_out(none), nobody_out(nobody), one_out(one);
  Clock().encode(none_out);
  RetiredWriters().encode(nobody_out);
  Clock{{kAgreed, 1}}.encode(one_out);
  BOOST_TEST(refused({"rebuild", "3", "3", "ask", "5"}));
  BOOST_TEST(refused({"rebuild", "3", "3", "ask", "5", "", "x"}));
  BOOST_TEST(refused({"rebuild", "3", "3", "ask", "5", "x", none}));
  BOOST_TEST(refused({"rebuild", "3", "3", "tell", "5", "", none}));

  Replica other;
  Rebuild rebuild(kShard, kAgreed, 5, "n1", *other.keyspace);
  const std::string configuration = Configuration({{1, "n1"}}).encode();
  const auto piece = [&](std::string_view id, std::string_view applied, std::string_view keys) {
    return Words{"rebuild", "3", "3", "piece", id, "", applied, "1", configuration, "1", "1", nobody, keys, applied};
  };
  BOOST_TEST(!rebuild.receive(piece("5", "x", ""), 0).ok());
  BOOST_TEST(rebuild.receive(piece("4", one, ""), 0).ok(), "of another one");
  BOOST_TEST((rebuild.state() == Rebuild::State::kCopying && !rebuild.begun()));
  BOOST_TEST(!rebuild.receive(piece("5", one, "\x11"), 0).ok());
  BOOST_TEST((rebuild.state() == Rebuild::State::kFailed));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::rebuild_testing
