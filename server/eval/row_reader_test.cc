#include "server/eval/row_reader.h"

#include <boost/test/unit_test.hpp>
#include <string>

#include "server/eval/evaluation_testing.h"

namespace capstan {

BOOST_FIXTURE_TEST_SUITE(row_reader_test, EvaluationFixture)

BOOST_AUTO_TEST_CASE(rows_on_disk_are_reported_or_read_at_once) {
  const KeyRef key(0, "key");
  const std::string value(3 * lmdb_store::kChunkBytes, 'x');
  begin();
  evaluation().strings().set(key, value);
  commit();
  move_rows_to_disk();
  RowReader& rows = evaluation().rows();

  begin();
  BOOST_TEST(!evaluation().keys().resident(key));
  BOOST_TEST((rows.missing().size() == 1 && rows.missing()[0].key == "key"));
  keyspace().rows().read_now(rows.missing());

  begin();
  BOOST_TEST(!evaluation().strings().resident(key, lmdb_store::kChunkBytes));
  BOOST_TEST(rows.missing().size() == 2);

  {
    const lmdb_store::ColdReadScope scope(&keyspace().rows().store());
    begin();
    BOOST_CHECK_THROW(evaluation().strings().range(key, 0, 1), lmdb_store::ColdData);
    BOOST_TEST(rows.missing().size() == 1, "only the chunk that is read");
    BOOST_CHECK_THROW(evaluation().strings().splice(key, 0, "y"), lmdb_store::ColdData);
    BOOST_TEST(!record().has_effect());
  }

  begin();
  rows.read_at_once(true);
  BOOST_TEST((evaluation().strings().get(key).value == value));
  BOOST_TEST(rows.missing().empty());
}

BOOST_AUTO_TEST_CASE(a_read_without_a_catcher_waits_for_the_disk) {
  const KeyRef key(0, "key");
  const std::string value(3 * lmdb_store::kChunkBytes, 'x');
  begin();
  evaluation().strings().set(key, value);
  commit();
  move_rows_to_disk();

  begin();
  BOOST_TEST(evaluation().keys().exists(key));
  BOOST_TEST((evaluation().strings().get(key).value == value));
  BOOST_TEST(evaluation().rows().missing().empty());
}

BOOST_AUTO_TEST_CASE(only_a_command_that_can_run_again_reads_ahead) {
  const std::string value(2 << 20, 'x');
  begin();
  evaluation().strings().set(KeyRef(0, "key"), value);
  commit();
  move_rows_to_disk();
  begin();
  BOOST_TEST(evaluation().databases().read_ahead(0, 0, 1000));
  BOOST_TEST((evaluation().rows().missing().size() == 1 && evaluation().rows().missing()[0].read_ahead));
  evaluation().rows().read_at_once(true);
  BOOST_TEST(!evaluation().databases().read_ahead(0, 0, 10));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
