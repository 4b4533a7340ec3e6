#include "server/replication/loss_survey.h"

#include "server/testing/rebuild_testing.h"

namespace capstan::rebuild_testing {

BOOST_AUTO_TEST_SUITE(loss_survey_test)

namespace {

using Copies = LossSurvey::Copies;
using Kind = LossSurvey::Obstacle::Kind;

lmdb_store::SortKeyRange range_of(std::string_view key) {
  const uint64_t sort_key = rebuild_wire::sort_key_of(0, key);
  return {sort_key, sort_key};
}

// A replica with one peer.
struct Surveyed : Source {
  Surveyed() : Source(1) { put("key"); }

  void put(std::string_view key) {
    Record record;
    record.keys.push_back({.database = 0, .key = key, .elements = {{.value = "v"}}});
    commit(record);
  }
  void deliver_to(Surveyed& other, std::string_view as) {
    if (out.size() > 0) BOOST_REQUIRE(other.survey.receive(as, Message(out).words).ok());
  }

  resp::OutputBuffer out;
  bool connected = true;
  LossSurvey survey{kShard,
                    {*keyspace, [this](std::string_view) { return connected ? &out : nullptr; },
                     [this] { return keyspace->meta().applied(); },
                     [this](const Clock& clock) { return keyspace->meta().applied().covers(clock); }},
                    1};
};

// The first replica has lost the key.
struct SurveyPair {
  SurveyPair() { asker.keyspace->damage().install_lost(range_of("key")); }

  std::optional<Kind> poll(Copies copies = Copies::kProtect) {
    const std::string nodes[] = {"peer"};
    const auto obstacle = asker.survey.poll(nodes, copies, now_ms);
    return obstacle ? std::optional(obstacle->kind) : std::nullopt;
  }
  std::optional<Kind> ask(Copies copies = Copies::kProtect) {
    asker.survey.restart();
    BOOST_REQUIRE(poll(copies).has_value());
    asker.deliver_to(peer, "asker");
    peer.deliver_to(asker, "peer");
    return poll(copies);
  }

  Surveyed asker;
  Surveyed peer;
  int64_t now_ms = 0;
};

}  // namespace

BOOST_FIXTURE_TEST_CASE(only_a_peer_without_any_copy_is_no_obstacle, SurveyPair) {
  BOOST_TEST((ask() == Kind::kIntact && ask(Copies::kIgnore) == Kind::kIntact));
  peer.keyspace->damage().distrust(range_of("key"));
  BOOST_TEST((ask() == Kind::kCopies && !ask(Copies::kIgnore)));
  peer.keyspace->damage().install_lost(range_of("key"));
  BOOST_TEST(!ask());
}

BOOST_FIXTURE_TEST_CASE(a_peer_that_lags_or_is_down_is_an_obstacle, SurveyPair) {
  peer.keyspace->damage().install_lost(range_of("key"));
  asker.put("later");
  BOOST_TEST((ask() == Kind::kNotReady));
  peer.put("later");
  BOOST_TEST(!ask());
  asker.connected = false;
  BOOST_TEST((ask() == Kind::kUnreachable));
}

BOOST_FIXTURE_TEST_CASE(an_answer_does_not_count_for_later_losses, SurveyPair) {
  peer.keyspace->damage().install_lost(range_of("key"));
  poll();
  asker.deliver_to(peer, "asker");
  asker.keyspace->damage().install_lost(range_of("other"));
  poll();
  peer.deliver_to(asker, "peer");
  BOOST_TEST((poll() == Kind::kSilent));
  asker.deliver_to(peer, "asker");
  peer.deliver_to(asker, "peer");
  BOOST_TEST((poll() == Kind::kIntact));
}

BOOST_FIXTURE_TEST_CASE(a_lost_question_is_repeated, SurveyPair) {
  poll();
  asker.out.clear();
  BOOST_TEST((poll() == Kind::kSilent && asker.out.size() == 0));
  now_ms += 2000;
  BOOST_TEST((poll() == Kind::kSilent && asker.out.size() > 0));
}

BOOST_FIXTURE_TEST_CASE(malformed_messages_are_refused, SurveyPair) {
  using Words = std::vector<std::string_view>;
  for (const Words& words :
       {Words{"losses", "1", "3", "ask"}, Words{"losses", "1", "3", "ask", "1", "", "x"},
        Words{"losses", "1", "3", "answer", "1", "1", "0"}, Words{"losses", "1", "3", "other", "1", "1", "0", "0"}}) {
    BOOST_TEST(!peer.survey.receive("asker", words).ok());
  }
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::rebuild_testing
