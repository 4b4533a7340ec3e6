#include "server/eval/dependencies.h"

#include <boost/test/unit_test.hpp>

#include "server/eval/evaluation_testing.h"

namespace capstan {

BOOST_FIXTURE_TEST_SUITE(dependencies_test, EvaluationFixture)

BOOST_AUTO_TEST_CASE(only_reads_of_pending_keys_depend_on_pending_records) {
  const KeyRef changed(0, "changed");
  begin();
  evaluation().strings().set(changed, "value");
  propose();
  begin();
  Dependencies& dependencies = evaluation().dependencies();
  BOOST_TEST((dependencies.read_pending(KeyRef(0, "other")) == nullptr));
  BOOST_TEST((dependencies.peek_pending(0, "changed") != nullptr));
  BOOST_TEST(!evaluation().saw_pending());
  BOOST_TEST((dependencies.read_pending(changed) != nullptr));
  BOOST_TEST(evaluation().saw_pending());

  evaluation().begin(false, 0, {{}, {}, keyspace().meta().applied()});
  BOOST_TEST((dependencies.read_pending(changed) == nullptr), "a weak record sees none");
  BOOST_TEST(!evaluation().saw_pending());
}

BOOST_AUTO_TEST_CASE(the_context_grows_only_for_keys_with_unsettled_writes) {
  const Dot weak = apply_concurrent(KeyRef(0, "weak"), {.value = "value"});
  begin();
  evaluation().dependencies().add_key(KeyRef(0, "other"));
  BOOST_TEST((!evaluation().saw_unsettled() && !record().context.covers(weak)));
  evaluation().dependencies().add_key(KeyRef(0, "weak"));
  BOOST_TEST((evaluation().saw_unsettled() && record().context.covers(weak)));

  begin();
  evaluation().dependencies().add_all_keys();
  BOOST_TEST((evaluation().saw_unsettled() && record().context.covers(weak)));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
