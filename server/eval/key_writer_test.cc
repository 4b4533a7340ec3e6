#include "server/eval/key_writer.h"

#include <boost/test/unit_test.hpp>

#include "server/eval/evaluation_testing.h"

namespace capstan {

BOOST_FIXTURE_TEST_SUITE(key_writer_test, EvaluationFixture)

namespace {

const KeyRef kKey(0, "key");
const Element kMember{"member", {}};

}  // namespace

BOOST_AUTO_TEST_CASE(a_put_repeats_the_ttl_with_its_original_timestamp) {
  begin(0, Hlc{5});
  evaluation().collections().put(kKey, ElementKind::kMember, {&kMember, 1});
  evaluation().keys().set_expiry(kKey, 1000);
  commit();
  evaluation().collections().put(kKey, ElementKind::kMember, {&kMember, 1});
  const ElementEffect* const ttl = evaluation().effects().find(0, "key", ElementKind::kTtl, {});
  BOOST_TEST((ttl != nullptr && ttl->stamp == Hlc{5}));
}

BOOST_AUTO_TEST_CASE(a_weak_write_removes_the_expired_key_that_it_recreates) {
  EvaluationFixture weak(LogId{7});
  weak.begin();
  weak.evaluation().strings().set(kKey, "value");
  weak.evaluation().keys().set_expiry(kKey, 1000);
  weak.commit(2000);
  weak.evaluation().notifier().set_classes(UINT32_MAX);
  weak.evaluation().collections().put(kKey, ElementKind::kMember, {&kMember, 1});
  BOOST_TEST(weak.record().keys[0].remove);
  BOOST_TEST(weak.events() == "expired key, new key");
}

BOOST_AUTO_TEST_CASE(only_replicas_mark_origins) {
  const auto origin_of_set = [this] {
    begin();
    evaluation().strings().set(kKey, "value");
    return record().keys[0].elements[0].origin;
  };
  BOOST_TEST((origin_of_set() == Origin::kSet));
  evaluation().dependencies().attach(nullptr, nullptr);
  BOOST_TEST((origin_of_set() == Origin::kUnmarked));
}

BOOST_AUTO_TEST_CASE(only_the_raft_log_splices) {
  for (const LogId log : {kRaftLog, LogId{7}}) {
    EvaluationFixture records(log);
    records.begin();
    records.evaluation().strings().set(kKey, "value");
    records.commit();
    records.evaluation().strings().splice(kKey, 1, "A");
    BOOST_TEST(records.record().keys[0].elements.back().splices() == log.agreed());
    BOOST_TEST(records.evaluation().strings().get(kKey).value == "vAlue");
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
