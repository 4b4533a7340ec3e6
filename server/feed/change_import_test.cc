#include "server/feed/change_import.h"

#include <boost/test/unit_test.hpp>

#include "base/random.h"
#include "quorum/model/resolve.h"
#include "server/eval/evaluation_testing.h"
#include "server/feed/change_capture.h"

namespace capstan::backup {

BOOST_AUTO_TEST_SUITE(change_import_test)

namespace {

// The element's value after a concurrent write from a node whose clock is behind.
std::string value_after(EvaluationFixture& shard, const ElementEffect& write) {
  shard.apply_concurrent(KeyRef(0, "key"), write, Hlc{1});
  KeyState state;
  BOOST_REQUIRE(shard.keyspace().reader().state_of(0, "key", state));
  return resolve(Policy::kLww, state.elements()[0].versions, write.kind).chosen.value;
}

// Compares the source with its copies, by a snapshot and by its last record. Returns their value.
std::string value_everywhere(const ElementEffect& first, int more_writers, const ElementEffect& late) {
  EvaluationFixture source;
  for (int i = 0; i < more_writers; ++i) source.apply_concurrent(KeyRef(0, "key"), first);
  Effects effects;
  effects.record().dot = {LogId{1}, 1};
  effects.record().hlc = Hlc{2000};
  effects.element(0, "key", first);
  source.keyspace().applier().apply(effects.record(), Replay::kNo);
  std::string changes[2];
  SnapshotPosition position;
  ChangeCapture(source.keyspace()).add_snapshot(position, 1, {}, 4096, changes[0]);
  BOOST_REQUIRE(ChangeCapture(source.keyspace()).add_record(effects.record(), 4096, changes[1]));
  std::string value = value_after(source, late);
  for (const std::string& each : changes) {
    EvaluationFixture target;
    target.begin();
    import_changes(each, target.keyspace(), target.evaluation().effects());
    target.commit();
    BOOST_TEST(value_after(target, late) == value);
  }
  return value;
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_copied_counter_takes_blind_writes_like_its_original) {
  for (const ElementKind kind : {ElementKind::kString, ElementKind::kField}) {
    const std::string_view id = kind == ElementKind::kField ? "field" : "";
    const ElementEffect counter{.kind = kind, .origin = Origin::kCounter, .id = id, .value = "10", .additive = true};
    const ElementEffect blind_increment{.kind = kind, .id = id, .value = "5", .additive = true};
    const ElementEffect assignment{.kind = kind, .id = id, .value = "7"};
    BOOST_TEST(value_everywhere(counter, 0, blind_increment) == "15");
    BOOST_TEST(value_everywhere(counter, 1, blind_increment) == "25");
    BOOST_TEST(value_everywhere(counter, 0, assignment) == "7");
    BOOST_TEST(value_everywhere(assignment, 0, blind_increment) == "7");
  }
}

BOOST_AUTO_TEST_CASE(a_copy_of_a_type_conflict_shows_the_same_type) {
  constexpr ElementKind kKinds[] = {ElementKind::kString, ElementKind::kField, ElementKind::kMember,
                                    ElementKind::kJson};
  const auto visible_kind = [](EvaluationFixture& shard) {
    KeyState state;
    BOOST_REQUIRE(shard.keyspace().reader().state_of(0, "key", state));
    return static_cast<int>(state.visible_kind());
  };
  Random random(1);
  for (int round = 0; round < 100; ++round) {
    EvaluationFixture source, target;
    for (int writer = 0; writer < 4; ++writer) {
      const ElementKind kind = kKinds[random.below(std::size(kKinds))];
      const ElementEffect write{.kind = kind,
                                .id = has_id(kind) ? "id" : "",
                                .value = holds_numbers(kind) ? "1" : "",
                                .additive = kind <= ElementKind::kField && random.below(2) == 0};
      source.apply_concurrent(KeyRef(0, "key"), write, Hlc{100 + random.below(3)});
    }
    std::string changes;
    SnapshotPosition position;
    ChangeCapture(source.keyspace()).add_snapshot(position, 1, {}, 4096, changes);
    target.begin();
    import_changes(changes, target.keyspace(), target.evaluation().effects());
    target.commit();
    BOOST_TEST(visible_kind(target) == visible_kind(source), "round " << round);
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::backup
