#include "cluster/net/link_health.h"

#include <boost/test/unit_test.hpp>

#include "base/random.h"

namespace capstan::cluster {
namespace {

struct SampledLink {
  static constexpr int64_t kSilenceMs = 160;
  static constexpr int64_t kIntervalMs = kSilenceMs / LinkHealth::kSamplesPerSilence;

  void work(int samples, bool bulk = false) {
    for (int i = 0; i < samples; ++i) {
      tcp.acknowledged_bytes += 100;
      tcp.since_acknowledgement_ms = 1;
      BOOST_TEST_REQUIRE(health.check(tcp, bulk, now_ms += kIntervalMs));
    }
  }
  // In a partition, TCP retransmits and the backlog grows.
  int64_t time_to_fail_ms() {
    tcp.unacknowledged = true;
    do {
      tcp.since_acknowledgement_ms += kIntervalMs;
      ++tcp.lost_segments;
    } while (health.check(tcp, true, now_ms += kIntervalMs));
    return tcp.since_acknowledgement_ms - 1;
  }
  // The peer's machine acknowledges, but its process sends nothing. 0: it is not reported within a minute.
  int64_t time_to_freeze_ms() {
    for (int64_t silent_ms = kIntervalMs; silent_ms < 60'000; silent_ms += kIntervalMs) {
      work(1);
      if (health.peer_froze(true)) return silent_ms;
    }
    return 0;
  }

  Congestion congestion;
  LinkHealth health{kSilenceMs, congestion};
  TcpSample tcp;
  int64_t now_ms = 1000;
};

}  // namespace

BOOST_FIXTURE_TEST_SUITE(link_health_test, SampledLink)

BOOST_AUTO_TEST_CASE(a_lan_link_fails_after_the_silence_although_acknowledgements_are_delayed) {
  tcp.smoothed_round_trip_ms = 40;
  health.add_round_trip(100);
  health.add_round_trip(900'000);
  work(10);
  BOOST_TEST(time_to_fail_ms() == kSilenceMs);
}

BOOST_AUTO_TEST_CASE(a_stall_of_the_sender_is_no_silence_of_the_peer) {
  work(10);
  tcp.unacknowledged = true;
  tcp.since_acknowledgement_ms = 1010;
  BOOST_TEST(health.check(tcp, false, now_ms + 1000));
}

BOOST_AUTO_TEST_CASE(a_distant_link_waits_for_two_retransmissions) {
  tcp.min_round_trip_ms = tcp.smoothed_round_trip_ms = 250;
  work(1);
  BOOST_TEST(time_to_fail_ms() >= 450 + 900 + 250);
}

BOOST_AUTO_TEST_CASE(a_lossy_link_waits_for_two_retransmissions) {
  for (; tcp.lost_segments < 4; ++tcp.lost_segments) work(2);
  BOOST_TEST(time_to_fail_ms() >= 200 + 400);
}

BOOST_AUTO_TEST_CASE(one_outage_does_not_make_a_link_lossy) {
  tcp.lost_segments = 20;
  work(5);
  BOOST_TEST(time_to_fail_ms() == kSilenceMs);
}

BOOST_AUTO_TEST_CASE(lasting_packet_loss_is_reported_once_at_any_traffic) {
  for (const int segments : {1, 30}) {
    Random random(1);
    PacketLoss loss;
    const auto changes = [&](double rate, int64_t seconds) {
      int count = 0;
      for (const int64_t end_ms = now_ms + seconds * 1000; now_ms < end_ms; now_ms += kIntervalMs) {
        for (int i = 0; i < segments; ++i, ++tcp.sent_segments) tcp.lost_segments += random.chance(rate) ? 1 : 0;
        ++tcp.acknowledged_bytes;
        const bool before = loss.is_lossy();
        loss.add(tcp, now_ms);
        count += loss.is_lossy() != before ? 1 : 0;
      }
      return count;
    };
    tcp = {.lost_segments = 1000};  // one outage
    BOOST_TEST(changes(0.005, 300) == 0);
    BOOST_TEST(changes(0.2, 5) == 1);
    tcp = {};
    loss.begin_connection();
    BOOST_TEST(changes(0.04, 300) == 0);
    BOOST_TEST(changes(0, 31) == 1);
  }
}

BOOST_AUTO_TEST_CASE(a_transfer_on_another_link_extends_the_timeout) {
  LinkHealth other(kSilenceMs, congestion);
  for (const uint64_t bytes : {1u, 2u}) other.check({.acknowledged_bytes = bytes}, true, now_ms);
  work(1);
  BOOST_TEST(time_to_fail_ms() >= 200 + 400);
}

BOOST_AUTO_TEST_CASE(loss_and_congestion_are_forgotten) {
  for (; tcp.lost_segments < 4; ++tcp.lost_segments) work(2, true);
  work(300);
  BOOST_TEST(time_to_fail_ms() == kSilenceMs);
}

BOOST_AUTO_TEST_CASE(a_peer_that_promised_no_keepalives_is_never_frozen) { BOOST_TEST(time_to_freeze_ms() == 0); }

BOOST_AUTO_TEST_CASE(each_freeze_is_reported_once) {
  health.expect_keepalives(320);
  BOOST_TEST(time_to_freeze_ms() == 320);
  BOOST_TEST(time_to_freeze_ms() == 0);
  BOOST_TEST(!health.peer_froze(false));
  BOOST_TEST(time_to_freeze_ms() == 320);
}

BOOST_AUTO_TEST_CASE(a_pause_of_the_receiver_is_no_freeze_of_the_peer) {
  health.expect_keepalives(320);
  work(1);
  now_ms += 10'000;
  BOOST_TEST(time_to_freeze_ms() == 320);
}

BOOST_AUTO_TEST_CASE(congestion_and_distance_extend_the_freeze_timeout) {
  health.expect_keepalives(320);
  work(2, true);
  BOOST_TEST(time_to_freeze_ms() >= 200 + 400 + 800);
  health.peer_froze(false);
  tcp.min_round_trip_ms = tcp.smoothed_round_trip_ms = 250;
  BOOST_TEST(time_to_freeze_ms() >= 450 + 900 + 1800);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::cluster
