// Clients on one or several workers send requests of random sizes and speeds, in simulated time. This tests the rule of
// ShareState and the order of ShareTurns too, which replies share.
#include "server/memory/request_turns.h"

#include <boost/test/unit_test.hpp>
#include <deque>
#include <memory>

#include "base/random.h"
#include "base/random_testing.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(request_turns_test)

namespace {

constexpr uint64_t kLimit = 8 << 20;
constexpr uint64_t kStepBytes = 64 << 10;
constexpr uint64_t kReadBytes = 64 << 10;
constexpr uint64_t kCrowdedBytes = 4 * kLimit;
constexpr uint64_t kClosingBytes = 8 * kLimit;  // where a node closes clients

struct Sender {
  uint64_t size = 0;          // of each request
  bool is_announced = false;  // its size is known from the start
  uint64_t bytes_per_ms = kReadBytes;
  int64_t answer_ms = 1;           // how long the server holds a whole request
  uint64_t stops_at = UINT64_MAX;  // bytes, after which it sends no more
  uint64_t requests = 1;           // that are left

  uint64_t admitted = 0;
  uint64_t received = 0;
  int64_t answered_at_ms = 0;
  bool is_waiting = false;
  int64_t waited_ms = 0;
};

class Crowd {
 public:
  explicit Crowd(unsigned workers) {
    for (unsigned i = 0; i < workers; ++i) workers_.emplace_back(counters_).configure(kLimit, kStepBytes, workers);
  }

  void add(size_t count, const Sender& sender) { senders.insert(senders.end(), count, sender); }
  // Returns false if a sender that does not stop by itself is still at work after that time.
  bool run(int64_t most_ms) {
    for (; now_ms_ < most_ms; ++now_ms_) {
      for (RequestTurns& worker : workers_) {
        if (now_ms_ % 100 == 0) worker.tick(kCrowdedBytes);
        if (worker.next_turn_ms() <= now_ms_) worker.resume(now_ms_);
      }
      const int64_t sending = std::max<int64_t>(std::ranges::count_if(senders, is_sending), 1);
      for (size_t i = 0; i < senders.size(); ++i) step(i, link_bytes_per_ms / static_cast<uint64_t>(sending));
      peak_of_all_bytes = std::max<uint64_t>(peak_of_all_bytes, counters_.all_bytes);
      peak_bytes = std::max<uint64_t>(peak_bytes, counters_.bytes);
      if (std::ranges::all_of(senders, [](const Sender& each) { return each.requests == 0 || stops(each); }))
        return true;
    }
    return false;
  }

  std::vector<Sender> senders;
  uint64_t link_bytes_per_ms = UINT64_MAX;  // which the senders share
  uint64_t peak_bytes = 0;
  uint64_t peak_of_all_bytes = 0;  // including the requests that do not count

 private:
  static bool stops(const Sender& sender) { return sender.stops_at != UINT64_MAX; }
  static bool is_sending(const Sender& sender) { return sender.received < sender.admitted; }
  RequestTurns& worker_of(size_t index) { return workers_[index % workers_.size()]; }

  void step(size_t index, uint64_t link_bytes) {
    Sender& sender = senders[index];
    RequestTurns& worker = worker_of(index);
    const uint64_t id = index + 1;
    sender.waited_ms += sender.is_waiting ? 1 : 0;
    if (sender.requests == 0 || sender.is_waiting || sender.received >= sender.stops_at) return;
    if (sender.received == sender.size) {
      if (now_ms_ < sender.answered_at_ms) return;
      sender.admitted = sender.received = 0;
      --sender.requests;
      return worker.buffers().set(id, 0);
    }
    if (sender.received == sender.admitted && !ask(index)) return;
    const uint64_t bytes = std::min({sender.bytes_per_ms, link_bytes, sender.admitted - sender.received});
    sender.received += bytes;
    worker.buffers().note_transfer(id, bytes);
    if (sender.received < sender.size) return;
    worker.end_turn(id);
    worker.buffers().set(id, 0, sender.size);
    sender.answered_at_ms = now_ms_ + sender.answer_ms;
  }

  bool ask(size_t index) {
    Sender& sender = senders[index];
    RequestTurns& worker = worker_of(index);
    const uint64_t wanted = sender.is_announced ? sender.size : std::min(sender.size, sender.admitted + kReadBytes);
    const auto take = [&sender, &worker, wanted, id = index + 1] {
      sender.is_waiting = false;
      sender.admitted = wanted;
      worker.buffers().set(id, wanted);
    };
    const bool is_within_part = wanted < worker.buffers().state_for(index + 1).fair_part();
    sender.is_waiting = worker.is_contended() && !worker.admit(index + 1, wanted, now_ms_, take);
    BOOST_REQUIRE(!(is_within_part && sender.is_waiting));
    if (!sender.is_waiting) take();
    return !sender.is_waiting;
  }

  ShareCounters counters_;
  std::deque<RequestTurns> workers_;
  int64_t now_ms_ = 0;
};

}  // namespace

BOOST_AUTO_TEST_CASE(small_senders_never_wait_for_large_ones) {
  for (const unsigned workers : {1, 3}) {
    for (const bool is_announced : {false, true}) {
      Crowd crowd(workers);
      crowd.add(20, {.size = 100'000, .is_announced = true, .requests = 3000});
      crowd.add(4, {.size = 12'000'000, .is_announced = is_announced, .bytes_per_ms = 2000});
      BOOST_TEST(crowd.run(40'000));
      for (size_t i = 0; i < 20; ++i) BOOST_TEST(crowd.senders[i].waited_ms == 0);
    }
  }
}

BOOST_AUTO_TEST_CASE(a_slow_client_is_known_to_the_node_until_it_stalls) {
  ShareCounters node;
  ClientBuffers buffers(node);
  buffers.configure(kLimit, kStepBytes);
  buffers.set(1, kLimit);
  for (int tick = 0; tick < 20; ++tick) {
    BOOST_TEST(node.slow_bytes.load() == (tick < 3 ? 0 : kLimit));
    BOOST_TEST(node.bytes + node.slow_bytes == kLimit);
    buffers.tick(kCrowdedBytes);
  }
  BOOST_TEST(node.bytes + node.slow_bytes == 0u);
  buffers.note_transfer(1, 1);
  buffers.tick(kCrowdedBytes);
  BOOST_TEST(node.slow_bytes.load() == kLimit);
  buffers.set(1, 0);
  BOOST_TEST(node.slow_bytes.load() == 0u);
}

BOOST_AUTO_TEST_CASE(a_lone_sender_waits_at_most_one_iteration) {
  Crowd crowd(2);
  crowd.add(1, {.size = 5 * kLimit});
  BOOST_TEST(crowd.run(2000));
  BOOST_TEST(crowd.senders[0].waited_ms <= 1);
}

BOOST_AUTO_TEST_CASE(requests_of_unknown_size_finish_one_after_another) {
  for (const unsigned workers : {1, 2, 8}) {
    Crowd crowd(workers);
    crowd.add(16, {.size = 2 * kLimit});
    BOOST_TEST(crowd.run(20'000));
    BOOST_TEST(crowd.peak_bytes <= 6 * kLimit, workers << " workers: " << crowd.peak_bytes);
  }
}

BOOST_AUTO_TEST_CASE(senders_that_have_stopped_hold_up_nobody_for_long) {
  Crowd crowd(1);
  crowd.add(3, {.size = kLimit, .is_announced = true, .stops_at = 1});
  crowd.add(1, {.size = kLimit, .is_announced = true, .requests = 10});
  BOOST_TEST(crowd.run(5000));
  BOOST_TEST(crowd.senders.back().waited_ms < 1000);
}

BOOST_AUTO_TEST_CASE(a_few_slow_senders_hold_up_nobody_for_long) {
  Crowd crowd(1);
  crowd.add(3, {.size = kLimit, .is_announced = true, .bytes_per_ms = 10, .stops_at = kLimit});
  crowd.add(1, {.size = kLimit, .is_announced = true, .requests = 20});
  BOOST_TEST(crowd.run(10'000));
  BOOST_TEST(crowd.senders.back().waited_ms < 1000);
}

BOOST_AUTO_TEST_CASE(senders_that_share_a_slow_link_keep_it_busy_in_bounded_memory) {
  constexpr uint64_t kSenders = 40;
  constexpr uint64_t kSize = 3'000'000;
  constexpr uint64_t kLinkBytesPerMs = 2500;
  for (const unsigned workers : {1, 4}) {
    Crowd crowd(workers);
    crowd.link_bytes_per_ms = kLinkBytesPerMs;
    crowd.add(kSenders, {.size = kSize, .is_announced = true});
    BOOST_TEST(crowd.run(kSenders * kSize / kLinkBytesPerMs * 11 / 10));
    BOOST_TEST(crowd.peak_of_all_bytes < kClosingBytes, workers << " workers: " << crowd.peak_of_all_bytes);
  }
}

BOOST_AUTO_TEST_CASE(requests_that_the_server_holds_let_the_share_grow_ever_more_slowly) {
  Crowd crowd(2);
  crowd.add(100, {.size = 1 << 20, .is_announced = true, .answer_ms = 1'000'000});
  BOOST_TEST(!crowd.run(10'000));
  BOOST_TEST((crowd.peak_bytes > 2 * kLimit && crowd.peak_bytes < 5 * kLimit), crowd.peak_bytes);
}

BOOST_AUTO_TEST_CASE(every_random_crowd_finishes_in_bounded_memory) {
  with_new_seeds(10, [](uint64_t seed) {
    Random random(seed);
    Crowd crowd(1 + random.below(4));
    for (uint64_t kinds = 1 + random.below(5); kinds > 0; --kinds) {
      const uint64_t size = (20'000 + random.below(10'000)) << random.below(9);
      crowd.add(1 + random.below(30), {.size = size,
                                       .is_announced = random.chance(0.5),
                                       .bytes_per_ms = kReadBytes >> random.below(5),
                                       .answer_ms = random.between(1, 200),
                                       .stops_at = random.chance(0.1) ? random.below(size) : UINT64_MAX,
                                       .requests = 1 + random.below(3)});
    }
    BOOST_TEST(crowd.run(600'000), "seed " << seed);
    BOOST_TEST(crowd.peak_bytes < kClosingBytes, "seed " << seed << ": " << crowd.peak_bytes);
  });
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
