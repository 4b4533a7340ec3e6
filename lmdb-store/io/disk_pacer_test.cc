#include "lmdb-store/io/disk_pacer.h"

#include <algorithm>
#include <boost/test/unit_test.hpp>

namespace capstan::lmdb_store {

BOOST_AUTO_TEST_SUITE(disk_pacer_test)

namespace {

constexpr int64_t kMs = 1'000'000;

// A journal that syncs once a millisecond and a flush share a volume, whose budget is renewed every 100 ms.
struct SharedVolume {
  explicit SharedVolume(int64_t requests_per_second) {
    int64_t budget = 0;
    int64_t sync_began_ms = 0;
    int64_t burst = 0;
    int64_t burst_start_ns = 0;
    for (int64_t now_ms = 1; now_ms <= kSeconds * 1000; ++now_ms) {
      if (now_ms % 100 == 1) budget = std::min<int64_t>(budget, 0) + requests_per_second / 10;
      if (budget <= 0) continue;
      --budget;
      pacer.note_sync((now_ms - sync_began_ms) * kMs, now_ms * kMs);
      late_ms += std::max<int64_t>(now_ms - sync_began_ms - 30, 0);
      sync_began_ms = now_ms;
      if (now_ms * kMs < burst_start_ns) continue;
      budget -= burst;
      flushed += burst;
      burst = static_cast<int64_t>(pacer.burst(false, now_ms * kMs));
      burst_start_ns = pacer.reserve(static_cast<uint64_t>(burst), false, now_ms * kMs);
    }
  }

  static constexpr int64_t kSeconds = 100;
  DiskPacer pacer;
  int64_t flushed = 0;
  int64_t late_ms = 0;  // during which an arriving write waits for over 30 ms
};

}  // namespace

BOOST_AUTO_TEST_CASE(a_flush_gets_most_of_what_the_journal_leaves) {
  for (const int64_t limit : {3000, 16'000}) {
    const SharedVolume volume(limit);
    BOOST_TEST(volume.flushed / SharedVolume::kSeconds > (limit - 1000) * 2 / 3);
    BOOST_TEST(volume.late_ms < SharedVolume::kSeconds * 1000 / 100);
  }
}

BOOST_AUTO_TEST_CASE(delayed_reads_lower_the_rate_to_its_minimum) {
  DiskPacer pacer;
  for (int64_t now_ns = 0; now_ns < 5000 * kMs; now_ns += 50 * kMs) {
    pacer.note_read(1, 50 * kMs, now_ns);
    pacer.reserve(50, true, now_ns);
  }
  BOOST_TEST(pacer.rate() == DiskPacer::kMinRate);
}

BOOST_AUTO_TEST_CASE(a_sync_a_second_lowers_the_rate_only_if_it_takes_much_of_that_second) {
  const auto rate_with = [](int64_t sync_ns) {
    DiskPacer pacer;
    for (int64_t now_ms = 0; now_ms < 30'000; now_ms += 50) {
      if (now_ms % 1000 == 0) pacer.note_sync(now_ms == 0 ? kMs : sync_ns, now_ms * kMs);
      pacer.note_read(1, kMs, now_ms * kMs);
      pacer.reserve(static_cast<uint64_t>(pacer.rate() / 20), false, now_ms * kMs);
    }
    return pacer.rate();
  };
  BOOST_TEST(rate_with(30 * kMs) > DiskPacer::kCloudSpeed);
  BOOST_TEST(rate_with(150 * kMs) < 2 * DiskPacer::kMinRate);
}

BOOST_AUTO_TEST_CASE(only_work_that_competes_with_clients_and_is_not_urgent_waits) {
  DiskPacer pacer;
  for (int i = 0; i < 3; ++i) BOOST_TEST(pacer.reserve(1000, false, kMs) == kMs);
  pacer.note_sync(kMs, kMs);
  for (int i = 0; i < 100; ++i) BOOST_TEST(pacer.reserve(1000, true, kMs) == kMs);
  const int64_t start_ns = pacer.reserve(1, false, kMs);
  BOOST_TEST((start_ns > kMs && start_ns < 100 * kMs));
}

BOOST_AUTO_TEST_CASE(bursts_grow_only_if_every_sync_is_slow) {
  DiskPacer pacer;
  pacer.note_sync(1000 * kMs, 0);
  BOOST_TEST(pacer.burst(true, 0) < 1000U);
  for (int i = 0; i < 3; ++i) pacer.note_sync(1000 * kMs, 0);
  BOOST_TEST(pacer.burst(true, 0) > 10'000U);
}

BOOST_AUTO_TEST_CASE(syncs_that_wait_behind_an_urgent_flush_do_not_enlarge_its_bursts) {
  DiskPacer pacer;
  int64_t now_ns = 0;
  for (int i = 0; i < 4; ++i) pacer.note_sync(kMs, now_ns += kMs);
  for (int i = 0; i < 100; ++i) {
    const uint64_t burst = pacer.burst(true, now_ns);
    pacer.reserve(burst, true, now_ns);
    const auto took_ns = static_cast<int64_t>(burst) * 1000 * kMs / 3000;
    BOOST_REQUIRE(took_ns <= 100 * kMs);
    pacer.note_sync(took_ns, now_ns += took_ns);
  }
  BOOST_TEST(pacer.rate() == DiskPacer::kMinRate);
}

BOOST_AUTO_TEST_CASE(a_paced_flush_does_not_make_the_disk_look_slow) {
  DiskPacer pacer;
  pacer.note_flush(2000, 2000, 4000 * kMs, true, 0);
  BOOST_TEST((!pacer.is_speed_recent(0) && pacer.speed() == DiskPacer::kCloudSpeed));
  for (int i = 0; i < 10; ++i) pacer.note_flush(2000, 2000, 4000 * kMs, false, 0);
  BOOST_TEST((pacer.is_speed_recent(0) && pacer.speed() < 510));
}

BOOST_AUTO_TEST_CASE(adjacent_pages_do_not_count_towards_the_speed_in_requests) {
  DiskPacer pacer;
  for (int i = 0; i < 10; ++i) pacer.note_flush(24'000, 2400, 1000 * kMs, false, 0);
  BOOST_TEST((pacer.speed() > 23'000 && pacer.request_speed() == DiskPacer::kCloudSpeed));
  for (int i = 0; i < 10; ++i) pacer.note_flush(24'000, 12'000, 1000 * kMs, false, 0);
  BOOST_TEST((pacer.request_speed() > 11'000 && pacer.request_speed() <= 12'000));
}

BOOST_AUTO_TEST_CASE(reads_count_as_queued_only_while_several_are_slow) {
  DiskPacer pacer;
  int64_t now_ms = 0;
  const auto are_queued_after = [&](int64_t seconds, int readers, int64_t read_ms) {
    for (const int64_t end_ms = now_ms + 1000 * seconds; now_ms < end_ms; now_ms += read_ms) {
      for (int i = 0; i < readers; ++i) pacer.note_read(1, read_ms * kMs, now_ms * kMs);
    }
    return pacer.are_reads_queued(now_ms * kMs);
  };
  BOOST_TEST(!are_queued_after(60, 4, 1));
  BOOST_TEST(!are_queued_after(60, 1, 50));
  BOOST_TEST(!are_queued_after(1, 4, 20));
  BOOST_TEST(are_queued_after(600, 4, 20));
  BOOST_TEST(!are_queued_after(6, 0, 20));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::lmdb_store
