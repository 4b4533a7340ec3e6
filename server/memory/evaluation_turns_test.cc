#include "server/memory/evaluation_turns.h"

#include <boost/test/unit_test.hpp>

namespace capstan {

BOOST_AUTO_TEST_SUITE(evaluation_turns_test)

namespace {

using Turns = EvaluationTurns<int>;

// Polls as a worker does. Returns the time of the next turn.
int64_t time_of_turn(Turns& turns, const EvaluationRoom& room) {
  int64_t now_ms = turns.next_turn_ms();
  while (!turns.take_turn(room, now_ms)) {
    BOOST_REQUIRE(turns.next_turn_ms() > now_ms && now_ms < 2 * Turns::kLongWaitMs);
    now_ms = turns.next_turn_ms();
  }
  return now_ms;
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_waiter_goes_when_another_worker_has_finished) {
  MemoryLedger ledger;
  Turns first(ledger, 0);
  Turns second(ledger, 1);
  const EvaluationRoom room{.limit_bytes = 1000};
  BOOST_TEST((first.claim(700, room, 0) && !second.claim(700, room, 0)));
  BOOST_TEST(second.next_turn_ms() == INT64_MAX);
  second.wait(7, 700);
  BOOST_TEST(!second.take_turn(room, 1));
  ledger.release_claim(0);
  BOOST_TEST((second.take_turn(room, 3) == 7));
  BOOST_TEST(second.next_turn_ms() == INT64_MAX);
  BOOST_TEST(!first.claim(700, room, 3));  // the turn holds the claim
}

BOOST_AUTO_TEST_CASE(a_smaller_claim_passes_a_larger_one) {
  MemoryLedger ledger;
  Turns turns(ledger, 0);
  const EvaluationRoom room{.limit_bytes = 1000, .taken_bytes = 800};
  turns.wait(1, 900);
  turns.wait(2, 100);
  BOOST_TEST((turns.take_turn(room, 0) == 2));
  BOOST_TEST(!turns.take_turn(room, 0));
}

BOOST_AUTO_TEST_CASE(replies_that_are_never_read_cause_only_a_short_wait) {
  MemoryLedger ledger;
  Turns turns(ledger, 0);
  turns.wait(1, 500);
  BOOST_TEST(time_of_turn(turns, {.limit_bytes = 1000, .taken_bytes = 900}) == Turns::kShortWaitMs + Turns::kPollMs);
}

BOOST_AUTO_TEST_CASE(endless_claims_of_another_worker_cause_a_bounded_wait) {
  MemoryLedger ledger;
  Turns turns(ledger, 0);
  Turns(ledger, 1).force_claim(2000);
  turns.wait(1, 500);
  BOOST_TEST(time_of_turn(turns, {.limit_bytes = 1000}) == Turns::kLongWaitMs + Turns::kPollMs);
  BOOST_TEST(!turns.claim(500, {.limit_bytes = 1000}, 2 * Turns::kLongWaitMs));  // a later series waits again
}

BOOST_AUTO_TEST_CASE(changed_rows_count_until_they_are_flushed) {
  MemoryLedger ledger;
  Turns turns(ledger, 0);
  turns.wait(1, 500);
  int64_t now_ms = 0;
  for (; now_ms < 2 * Turns::kLongWaitMs; now_ms += Turns::kPollMs)
    BOOST_REQUIRE(!turns.take_turn({.limit_bytes = 1000, .unflushed_bytes = 600}, now_ms));
  BOOST_TEST((turns.take_turn({.limit_bytes = 1000, .unflushed_bytes = 400}, now_ms) == 1));
}

BOOST_AUTO_TEST_CASE(a_wait_for_changed_rows_ends_when_their_flush_fails) {
  MemoryLedger ledger;
  Turns turns(ledger, 0);
  turns.wait(1, 500);
  EvaluationRoom room{.limit_bytes = 1000, .unflushed_bytes = 600};
  BOOST_TEST(!turns.take_turn(room, 0));
  room.flushes_fail = true;
  BOOST_TEST((turns.take_turn(room, Turns::kPollMs) == 1));
  BOOST_TEST((room.never_fits(500) && !room.never_fits(400)));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
