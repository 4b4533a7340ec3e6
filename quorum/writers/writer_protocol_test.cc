// LogExchange, WriterRetirement and Settler, with replicas that hold nothing but clocks.
#include <algorithm>
#include <boost/test/unit_test.hpp>
#include <deque>
#include <functional>

#include "quorum/writers/settler.h"
#include "quorum/writers/writer_retirement.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(writer_protocol_test)

namespace {

constexpr LogId kWriter{7};
constexpr uint64_t kSlice = 10;  // every record counts as one byte

// One of two replicas. Each calls the other "peer".
struct Node final : HeldRecords, WriterTransport {
  Node() { exchange.set_others({"peer"}); }

  LogId own_log() const override { return writes; }
  const Clock& held() const override { return clock; }
  const Clock& applied() const override { return clock; }
  uint64_t base(LogId log) const override { return bases[log]; }
  uint64_t bytes_above(const Dot& dot) const override { return clock[dot.log] - dot.number; }
  Clock missing_causes() const override { return {}; }
  RecordRange range(const Dot& first, uint64_t last, uint64_t max_bytes) const override {
    const uint64_t count = std::min(last - first.number + 1, max_bytes);
    return {first.log, first.number, first.number + count - 1, count};
  }

  bool connected(std::string_view /*node*/) const override { return true; }
  void send(std::string_view /*node*/, const RecordRange& records, Asked asked) override {
    sent_bytes += records.bytes;
    outbox.emplace_back([=](Node& to) {
      if (to.clock[records.log] + 1 >= records.first) to.clock.merge(Clock{{records.log, records.last}});
      to.exchange.note_taken("peer", records.bytes);
      if (asked == Asked::kNo && records.bytes == 0) to.exchange.confirm_soon("peer");
      if (asked != Asked::kNo) to.exchange.receive_answer("peer", asked == Asked::kMore, true);
    });
  }
  void send(std::string_view /*node*/, const Holdings& holdings) override {
    announced = holdings.clock;
    outbox.emplace_back([=](Node& to) { to.exchange.receive("peer", holdings); });
  }
  void send(std::string_view /*node*/, const EndQuestion& question) override {
    outbox.emplace_back([=](Node& to) { to.retirement.receive("peer", question); });
  }
  void send(std::string_view /*node*/, const EndAnswer& answer) override {
    outbox.emplace_back([=](Node& to) { to.retirement.receive("peer", answer); });
  }
  void send_cut(std::string_view /*node*/, const Clock& cut) override { reported_cut = cut; }

  void deliver(Node& to) {
    exchange.flush("", 0);
    for (; !outbox.empty(); outbox.pop_front()) outbox.front()(to);
  }

  LogId writes;
  uint64_t sent_bytes = 0;
  Clock clock, bases, announced, reported_cut;
  RetiredWriters retired;
  std::deque<std::function<void(Node&)>> outbox;
  LogExchange exchange{*this, retired, *this, kSlice};
  WriterRetirement retirement{*this, retired, exchange, *this, 1};
};

struct Pair {
  void round_trip() {
    a.deliver(b);
    b.deliver(a);
  }
  void connect() {
    a.exchange.peer_connected("peer");
    b.exchange.peer_connected("peer");
    round_trip();
  }
  std::optional<Dot> retirement_round() {
    const std::optional<Dot> end = a.retirement.find_end(now_ms += 100);
    round_trip();
    return end;
  }
  Node a, b;
  int64_t now_ms = 0;
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(a_backlog_comes_one_slice_per_request_and_not_while_paused, Pair) {
  b.clock = {{kWriter, 25}};
  connect();
  BOOST_TEST((a.clock[kWriter] == 10 && a.exchange.has_backlog("peer") && b.exchange.has_own_backlog()));
  a.exchange.set_paused(true);
  a.exchange.request_missing("peer");
  round_trip();
  BOOST_TEST(a.clock[kWriter] == 10U);
  a.exchange.set_paused(false);
  round_trip();
  round_trip();
  BOOST_TEST((a.clock[kWriter] == 25 && !a.exchange.has_backlog("peer") && !b.exchange.has_own_backlog()));
}

BOOST_FIXTURE_TEST_CASE(a_burst_is_pushed_one_growing_window_at_a_time_and_leaves_no_gap, Pair) {
  connect();
  a.writes = kWriter;
  a.clock = {{kWriter, 3 * LogExchange::kMessageBytes}};
  for (const uint64_t window_kib : {64, 258, 1024, 1024}) {
    const uint64_t before = b.clock[kWriter];
    a.deliver(b);
    round_trip();
    BOOST_TEST((b.clock[kWriter] - before) / 1024 == window_kib);
  }
}

BOOST_AUTO_TEST_CASE(a_send_window_holds_a_short_time_of_any_link) {
  for (const int64_t bytes_per_ms : {500, 2500, 100'000}) {
    for (const int64_t round_trip_ms : {0, 80, 300}) {
      SendWindow window;
      int64_t delay_ms = 0;
      for (int sample = 0; sample < 30; ++sample) {
        const int64_t speed = sample < 10 ? 10 * bytes_per_ms : bytes_per_ms;  // the link slows down
        delay_ms = round_trip_ms + static_cast<int64_t>(window.bytes()) / speed;
        window.begin_sample(window.bytes(), 0);
        window.end_sample(delay_ms, round_trip_ms);
      }
      BOOST_TEST(std::abs(delay_ms - 250 - 2 * round_trip_ms) < 10);
    }
  }
}

BOOST_AUTO_TEST_CASE(pushed_records_are_sent_again_only_if_they_were_lost) {
  for (const bool is_lost : {false, true}) {
    Pair nodes;
    nodes.connect();
    nodes.a.writes = kWriter;
    nodes.a.clock = {{kWriter, 5}};
    nodes.a.exchange.flush("", 0);
    if (is_lost) nodes.a.outbox.clear();
    for (int round = 0; round < 3; ++round) {
      nodes.b.exchange.request_missing("peer");
      nodes.b.deliver(nodes.a);
      nodes.a.deliver(nodes.b);
    }
    BOOST_TEST(nodes.b.clock[kWriter] == 5U);
    BOOST_TEST(nodes.a.sent_bytes == (is_lost ? 10U : 5U));
  }
}

BOOST_AUTO_TEST_CASE(a_gap_is_pushed_if_the_writer_outpaces_the_slices) {
  for (const bool is_busy : {false, true}) {
    Pair nodes;
    nodes.a.writes = kWriter;
    nodes.a.clock = {{kWriter, 1000}};
    nodes.a.exchange.flush("", 0);
    nodes.a.outbox.clear();
    nodes.connect();
    nodes.a.clock = {{kWriter, is_busy ? 1000 + kSlice : 1001}};
    nodes.round_trip();
    nodes.round_trip();
    BOOST_TEST(nodes.b.clock[kWriter] == (is_busy ? 1000 + kSlice : 2 * kSlice));
  }
}

BOOST_FIXTURE_TEST_CASE(a_stop_is_clean_once_the_peers_records_are_applied, Pair) {
  connect();
  BOOST_TEST(!a.exchange.has_stopped_cleanly("peer"));
  a.exchange.receive_stop("peer", {{kWriter, 3}});
  BOOST_TEST(!a.exchange.has_stopped_cleanly("peer"));
  a.clock = {{kWriter, 3}};
  BOOST_TEST(a.exchange.has_stopped_cleanly("peer"));
  connect();
  BOOST_TEST(!a.exchange.has_stopped_cleanly("peer"));
}

BOOST_FIXTURE_TEST_CASE(a_node_that_notices_the_connection_late_still_hears_its_idle_peer, Pair) {
  for (Node* const node : {&a, &b}) {
    node->exchange.peer_connected("peer");
    for (int tick = 0; tick < 3; ++tick) {
      a.exchange.tick();
      b.exchange.tick();
      round_trip();
    }
  }
  BOOST_TEST((a.exchange.all_heard() && b.exchange.all_heard()));
  a.exchange.tick();
  b.exchange.tick();
  BOOST_TEST((a.outbox.empty() && b.outbox.empty()));
}

BOOST_FIXTURE_TEST_CASE(an_unheard_peer_is_asked_until_it_answers, Pair) {
  connect();
  b.exchange.tick();
  round_trip();
  a.exchange.peer_connected("peer");
  for (int lost = 0; lost < 6; ++lost) {
    a.exchange.flush("", 0);
    a.exchange.tick();
    BOOST_TEST(!a.outbox.empty());
    if (lost >= 3) a.deliver(b);  // first the requests are lost, then the answers
    b.exchange.tick();
    a.outbox.clear();
    b.outbox.clear();
  }
  for (Node* const node : {&a, &b}) {
    node->exchange.tick();
    round_trip();
  }
  BOOST_TEST(a.exchange.all_heard());
  a.exchange.tick();
  b.exchange.tick();
  BOOST_TEST((a.outbox.empty() && b.outbox.empty()));
}

BOOST_FIXTURE_TEST_CASE(a_replica_behind_the_retained_records_is_told_so, Pair) {
  b.clock = {{kWriter, 25}};
  b.bases = {{kWriter, 5}};
  connect();
  BOOST_TEST((a.clock.empty() && b.reported_cut == b.bases));
}

BOOST_FIXTURE_TEST_CASE(a_retired_writer_is_omitted_only_once_both_know_of_it, Pair) {
  a.clock = b.clock = {{kWriter, 3}};
  for (Node* const node : {&a, &b}) {
    node->retired.add({kWriter, 3}, 9);
    node->exchange.set_known_retirement(9);
    node->exchange.tick();
    round_trip();
  }
  BOOST_TEST((a.announced == a.clock && b.announced.empty()));
  BOOST_TEST((a.exchange.held_by("peer") == b.clock));
}

BOOST_FIXTURE_TEST_CASE(a_log_ends_after_two_rounds_with_an_unbroken_promise, Pair) {
  a.clock = b.clock = {{kWriter, 3}};
  connect();
  BOOST_TEST(!retirement_round());
  BOOST_TEST((b.retirement.is_void({kWriter, 4}) && !b.retirement.is_void({kWriter, 3})));
  b.retirement.release_promises({{kWriter, 4}});
  BOOST_TEST(!retirement_round());
  BOOST_TEST(!retirement_round());
  BOOST_TEST((retirement_round() == Dot{kWriter, 3}));
}

BOOST_FIXTURE_TEST_CASE(a_log_that_is_written_or_vetoed_does_not_end, Pair) {
  a.clock = b.clock = {{kWriter, 3}, {LogId{8}, 1}};
  b.writes = kWriter;
  a.retirement.set_check([](LogId log) { return log == kWriter; });
  connect();
  for (int round = 0; round < 30; ++round) BOOST_TEST(!retirement_round());
}

BOOST_AUTO_TEST_CASE(the_settler_offers_what_was_applied_an_interval_ago) {
  constexpr LogId kLogR{LogId::kAgreedBit | 1};
  Clock applied{{kLogR, 4}};
  Settler settler(kLogR, applied);
  const auto write = [&](std::string_view key) {
    Record record;
    record.keys.push_back({.key = key});
    applied.set(kWriter, applied[kWriter] + 1);
    settler.joined(record);
  };
  std::vector<Clock> offers;
  const auto accept_second_offer = [&](const Clock& clock) {
    offers.push_back(clock);
    if (offers.size() == 2) settler.proposed(clock, 5);
    return offers.size() == 2;
  };
  write("old");
  settler.tick(0, accept_second_offer);
  write("new");
  for (const int64_t now_ms : {50, 100, 150, 200}) settler.tick(now_ms, accept_second_offer);
  BOOST_TEST((offers == std::vector<Clock>(2, Clock{{kWriter, 1}})));
  BOOST_TEST((settler.context_for(6) == Clock{{kWriter, 1}, {kLogR, 5}}));
  BOOST_TEST(settler.unsettled().contains(hash64("old")));
  settler.committed(5);
  BOOST_TEST((!settler.unsettled().contains(hash64("old")) && settler.unsettled().contains(hash64("new"))));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
