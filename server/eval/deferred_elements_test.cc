// Joining packed elements in slices gives the state that joining the whole record gives.
#include <boost/test/unit_test.hpp>

#include "base/random.h"
#include "server/eval/evaluation_testing.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(deferred_elements_test)

namespace {

// One of two writers changes the key "k". It has seen all earlier records, or only what it had seen before.
std::string random_weak_record(Random& random, LogId log, Clock& seen, const Clock& all) {
  if (random.chance(0.6)) seen = all;
  Effects effects;
  Record& record = effects.record();
  record.dot = {log, all[log] + 1};
  record.hlc = Hlc{1 + random.below(1000)};
  record.context = seen;
  seen.set(log, record.dot.number);
  if (random.chance(0.05)) effects.clear(0);
  if (random.chance(0.3)) effects.remove(0, "k");
  ElementEffect element{.kind = random.chance(0.9) ? ElementKind::kField : ElementKind::kMember};
  if (random.chance(0.3)) element.action = ElementEffect::Action::kRemove;
  for (int64_t left = random.between(1, 300); left > 0; --left) {
    element.id = effects.keep(std::to_string(random.below(400)));
    if (random.chance(0.001)) element.action = ElementEffect::Action::kPut;
    effects.element(0, "k", element);
  }
  std::string bytes;
  Encoder out(bytes);
  encode_record(record, out);
  return bytes;
}

void apply_encoded(lmdb_store::Keyspace& keyspace, LogId log, std::string_view bytes, size_t unpacked) {
  Decoder in(bytes);
  Record record;
  BOOST_REQUIRE(decode_record_into(log, in, record, unpacked) && in.done());
  std::string again;
  Encoder out(again);
  encode_record(record, out);
  BOOST_REQUIRE(again == bytes);
  keyspace.applier().apply(record, Replay::kNo);
}

}  // namespace

BOOST_AUTO_TEST_CASE(slices_give_the_state_of_the_whole_record) {
  Random random(1);
  EvaluationFixture whole;
  EvaluationFixture sliced;
  lmdb_store::RecordApplier& applier = sliced.keyspace().applier();
  const auto slot = [](EvaluationFixture& of) { return of.keyspace().slots().at(0, slot_of("k")); };
  Clock seen[2];
  int deferrals = 0;
  for (int i = 0; i < 400; ++i) {
    const LogId log{1 + random.below(2)};
    const std::string bytes = random_weak_record(random, log, seen[log.value - 1], whole.keyspace().meta().applied());
    const bool was_locked = applier.has_deferred();
    applier.take_completed();
    apply_encoded(whole.keyspace(), log, bytes, SIZE_MAX);
    apply_encoded(sliced.keyspace(), log, bytes, 1 + random.below(40));
    BOOST_REQUIRE_MESSAGE(!was_locked || !applier.has_deferred(), "a series of records keeps the key locked");
    deferrals += applier.defers(0, "k");
    BOOST_REQUIRE(slot(sliced).keys == slot(whole).keys);
    while (applier.has_deferred() && random.chance(0.9)) applier.advance();
    BOOST_REQUIRE(applier.has_deferred() || slot(sliced).digest == slot(whole).digest);
  }
  BOOST_TEST(deferrals > 100);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
