#include "server/memory/memory_ledger.h"

#include <boost/test/unit_test.hpp>

namespace capstan {

BOOST_AUTO_TEST_SUITE(memory_ledger_test)

BOOST_AUTO_TEST_CASE(rows_get_what_the_charges_of_all_owners_leave) {
  MemoryLedger ledger;
  MemoryCharges first;
  MemoryCharges second;
  MemoryCharges now;
  now[MemoryShare::kRows] = 500;
  now[MemoryShare::kClients] = 300;
  ledger.update(first, now);
  ledger.update(second, now);
  BOOST_TEST(ledger.room_for_rows(1000, 0) == 400u);
  BOOST_TEST(ledger.room_for_rows(100, 0) == 0u);
  ledger.update(first, {});
  BOOST_TEST(ledger.room_for_rows(1000, 0) == 700u);
}

BOOST_AUTO_TEST_CASE(the_largest_expected_request_counts_for_a_while) {
  MemoryLedger ledger;
  BOOST_TEST(ledger.expect(400, 0));
  BOOST_TEST(!ledger.expect(390, 2000));
  BOOST_TEST(!ledger.expect(100, 4000));
  BOOST_TEST(ledger.room_for_rows(1000, 4999) == 600u);
  BOOST_TEST(ledger.room_for_rows(1000, 5000) == 1000u);
  BOOST_TEST(ledger.expect(100, 5000));
  BOOST_TEST(ledger.room_for_rows(1000, 5000) == 900u);
}

BOOST_AUTO_TEST_CASE(the_claims_of_workers_share_the_room) {
  MemoryLedger ledger;
  BOOST_TEST((ledger.claim(0, 300, 1000) && ledger.claim(1, 300, 1000) && ledger.claim(0, 700, 1000)));
  BOOST_TEST(!ledger.claim(1, 400, 1000));
  BOOST_TEST(ledger.claim(0, 1000, 1000));  // the refused worker holds nothing
  ledger.release_claim(0);
  BOOST_TEST(ledger.claim(1, 1000, 1000));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
