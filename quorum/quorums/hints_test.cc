#include <boost/test/unit_test.hpp>

#include "quorum/quorums/hint_delivery.h"
#include "quorum/quorums/hint_sender.h"
#include "quorum/quorums/home_monitor.h"
#include "quorum/quorums/retirement_poll.h"

namespace capstan {
namespace {

// Three home replicas and two fallback nodes. Two records fill a batch.
struct HintsFixture {
  static constexpr LogId kWriter{9};
  HintsFixture() {
    for (NodeIndex node = 1; node < 5; ++node) nodes.set_connected(node, true);
  }
  static RecordRun read(Dot first, uint64_t) { return {first, std::vector(2, std::string(kHintBatchBytes / 2, 'r'))}; }

  PreferenceList nodes{{{"a"}, {"b"}, {"c"}, {"d"}, {"e"}}, 3, "a"};
  std::vector<std::pair<NodeIndex, HintBatch>> sent;
  HintSender sender{
      nodes, {read, [this](NodeIndex node, const HintBatch& batch) { sent.emplace_back(node, batch); }}, 1};
  const HintSender::Backlog backlog{1, {{kWriter, 6}}, {{kWriter, 2}}};
};

}  // namespace

BOOST_FIXTURE_TEST_SUITE(hints_test, HintsFixture)

BOOST_AUTO_TEST_CASE(a_fallback_counts_once_it_has_all_unsettled_records) {
  for (const uint64_t first : {3, 5}) {
    sender.flush(1, backlog, 0);
    sender.flush(1, backlog, 1);
    BOOST_TEST(sender.acknowledgements(1) == 0u);
    BOOST_TEST(sent.back().second.runs[0].first.number == first);
    sender.receive_result(3, sent.back().second.id, true);
  }
  BOOST_TEST(sent.size() == 2u);
  BOOST_TEST(sender.acknowledgements(1) == 1u);
  BOOST_TEST(sender.acknowledgements(2) == 0u);
}

BOOST_AUTO_TEST_CASE(a_silent_fallback_is_passed_over_and_a_full_one_cannot_count) {
  sender.flush(1, backlog, 0);
  sender.flush(1, backlog, QuorumCoordinator::kSilenceMs);
  BOOST_TEST(sent.back().first == 4u);
  BOOST_TEST(sender.possible_acknowledgements(1) == 2u);
  sender.receive_result(4, sent.back().second.id, false);
  BOOST_TEST(sender.possible_acknowledgements(1) == 1u);
}

BOOST_AUTO_TEST_CASE(hints_count_only_for_home_replicas_that_are_away) {
  using Status = QuorumStatus::State;
  BOOST_TEST(
      (write_status({.homes = {1, 2}, .responsive_homes = 2, .reachable_homes = 2, .hints = 1, .possible_hints = 2})
           .state == Status::kWaiting));
  BOOST_TEST(
      (write_status({.homes = {1, 2}, .responsive_homes = 1, .reachable_homes = 1, .hints = 1, .possible_hints = 2})
           .state == Status::kMet));
  BOOST_TEST(
      (write_status({.homes = {1, 3}, .responsive_homes = 1, .reachable_homes = 1, .hints = 1, .possible_hints = 1})
           .state == Status::kUnreachable));
}

BOOST_AUTO_TEST_CASE(hints_are_kept_until_every_home_replica_has_them) {
  nodes.set_connected(0, true);
  std::vector<uint64_t> firsts;
  HintDelivery delivery(nodes, {[this] { return backlog.written; }, read, [](NodeIndex, const Clock&) {},
                                [&](NodeIndex, const RecordRun& run) { firsts.push_back(run.first.number); }});
  delivery.flush(0);
  delivery.receive_position(0, {{kWriter, 6}});
  delivery.receive_position(1, {{kWriter, 4}});
  BOOST_TEST((firsts == std::vector<uint64_t>{5}));
  BOOST_TEST(delivery.delivered().empty());
  delivery.receive_position(2, {{kWriter, 6}});
  BOOST_TEST(delivery.delivered()[kWriter] == 4u);
  delivery.link_changed(2);
  BOOST_TEST(delivery.delivered().empty());
}

BOOST_AUTO_TEST_CASE(a_writer_retires_only_after_fresh_answers_of_all_fallbacks) {
  uint64_t id = 0;
  RetirementPoll poll(
      nodes, [&id](NodeIndex, uint64_t asked, LogId) { id = asked; }, 1);
  for (const NodeIndex node : {3, 4}) {
    BOOST_TEST(!poll.may_retire(kWriter, 0));
    poll.receive_absent(node, id, kWriter);
  }
  BOOST_TEST(poll.may_retire(kWriter, 0));
  const uint64_t old_id = id;
  poll.link_changed();
  BOOST_TEST(!poll.may_retire(kWriter, 0));
  for (const NodeIndex node : {3, 4}) poll.receive_absent(node, old_id, kWriter);
  BOOST_TEST(!poll.may_retire(kWriter, 0));
}

BOOST_AUTO_TEST_CASE(only_unanswered_pings_make_a_home_replica_unreachable) {
  nodes.set_connected(0, false);
  HomeMonitor monitor(nodes);
  int64_t now_ms = 0;
  const auto pass = [&](int64_t ms) { monitor.flush(now_ms += ms, [](NodeIndex) {}); };
  pass(0);
  pass(60'000);  // this node was frozen itself
  BOOST_TEST(!monitor.silent(1));
  for (int i = 0; i < 5; ++i) {
    BOOST_TEST(!monitor.all_unreachable());
    pass(HomeMonitor::kPingIntervalMs);
    BOOST_TEST(monitor.silent(1));
  }
  BOOST_TEST(monitor.all_unreachable());
  monitor.heard(2);
  BOOST_TEST(!monitor.all_unreachable());
}

BOOST_AUTO_TEST_CASE(a_batch_with_a_malformed_record_is_rejected) {
  std::string bytes;
  Encoder out(bytes);
  HintBatch{1, {}, {{{kWriter, 1}, {"no record"}}}}.encode(out);
  Decoder in(bytes);
  HintBatch::decode(in);
  BOOST_TEST(!in.ok());
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
