// Coordinators and participants on simulated replicas that all write to the same few keys and rarely have equal clocks.
#include "quorum/repair/repair_coordinator.h"

#include <boost/test/unit_test.hpp>
#include <map>

#include "base/random_testing.h"
#include "quorum/testing/oracle/state.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(repair_coordinator_test)

namespace {

using Kind = RepairMessage::Kind;
struct Member;

std::string encoded(const RepairMessage& message) {
  std::string bytes;
  Encoder out(bytes);
  message.encode(out);
  return bytes;
}

struct Group {
  Group(uint64_t seed, size_t size);
  Member& at(std::string_view name) { return *members[static_cast<size_t>(name[0] - 'a')]; }
  Member& any() { return *members[random.below(members.size())]; }
  void step();
  RepairReport repair(bool force = false);
  bool damaged() const;

  Random random;
  std::vector<std::unique_ptr<Member>> members;
  size_t non_voters = 0;  // the last members
  std::string leader = "a";
  uint64_t term = 1;
  int64_t now_ms = 0;
  double loss = 0;
  double clears = 0;
  bool ignore_contention = false;
  uint64_t comparisons = 0;
  std::optional<RepairMessage> answer;
};

// Damage is an offset to a bucket's digest, and a repair copies the source's offset.
struct Member final : RepairHost {
  Member(Group& its_group, char letter)
      : group(its_group),
        name(1, letter),
        participant(*this),
        coordinator(
            *this, participant, [this](const RepairReport&) { ++group.comparisons; }, group.random.next(), 0) {}

  std::string_view self() const override { return name; }
  bool connected(std::string_view) const override { return true; }
  void send(std::string_view node, const RepairMessage& message) override {
    if (node == "client") {
      if (message.kind != Kind::kWorking) group.answer = message;
    } else if (!group.random.chance(group.loss)) {
      group.at(node).inbox.emplace_back(name, encoded(message));
    }
  }
  uint64_t traffic() const override { return 0; }
  std::string_view leader() const override { return group.leader; }
  uint64_t term() const override { return group.term; }
  bool may_coordinate() const override { return name == group.leader; }
  bool votes() const { return static_cast<size_t>(name[0] - 'a') + group.non_voters < group.members.size(); }
  std::vector<std::string> names_of(bool voting) const {
    std::vector<std::string> names;
    for (const auto& member : group.members) {
      if (member->votes() == voting) names.push_back(member->name);
    }
    return names;
  }
  std::vector<std::string> voters() const override { return names_of(true); }
  std::vector<std::string> non_voters() const override { return names_of(false); }
  void transfer_leadership(std::string_view node) override {
    BOOST_REQUIRE(group.at(node).votes());
    group.leader = node;
    ++group.term;
  }
  bool whole() const override { return group.now_ms >= repaired_at_ms; }
  const Clock& applied() const override { return state.applied(); }
  std::vector<MerkleLeaf> leaves() const override {
    std::vector<MerkleLeaf> all;
    for (const auto& [key, content] : state.keys()) all.push_back({slot_of(key.second), state.digest(0, key.second)});
    for (const auto& [bucket, offset] : damage) all.push_back({bucket, offset});
    return all;
  }
  uint64_t key_digest(const QualifiedKey& key) override { return state.digest(key.first, key.second); }
  void record_digests(DigestHistory* to) override { history = to; }
  bool start_repair(std::string_view source, const std::vector<MerkleBucket>& buckets) override {
    for (const auto& member : group.members) BOOST_REQUIRE_MESSAGE(member->whole(), "two repairs at once");
    BOOST_REQUIRE(name != group.leader);
    for (const MerkleBucket bucket : buckets) damage[bucket] = group.at(source).damage[bucket];
    outcome.repaired_keys = buckets.size();
    repaired_at_ms = group.now_ms + group.random.between(1, 1500);
    return true;
  }
  std::optional<RepairReport> repair_outcome() const override {
    return whole() ? std::optional(outcome) : std::nullopt;
  }

  void apply(const Record& record) {
    const uint64_t before = state.digest();
    state.apply(record);
    if (history == nullptr) return;
    if (!record.clears.empty()) history->invalidate();
    history->add(record.dot, 0, record.keys[0].key, state.digest() - before);
  }
  void write() {
    static constexpr std::string_view kKeys[] = {"{x}1", "{x}2", "y", "z"};
    Record& record = log.emplace_back();
    record.dot = {log_id(), log.size()};
    record.context = state.applied();
    if (group.random.chance(group.clears)) record.clears.push_back(0);
    KeyEffect& key = record.keys.emplace_back();
    key.key = kKeys[group.random.below(std::size(kKeys))];
    key.remove = group.random.chance(0.2);
    const KeyState* const old = state.find(0, key.key);
    if (!key.remove && old != nullptr && group.random.chance(0.5)) {
      key.elements.push_back({.action = ElementEffect::Action::kAdd,
                              .anchor = old->elements()[0].versions[0].dot,
                              .addend = Number::integer(1)});
    } else if (!key.remove) {
      key.elements.push_back({.value = "1"});
    }
    apply(record);
  }
  void pull(const Member& from) {
    for (uint64_t i = applied()[from.log_id()]; i < from.log.size() && state.admits(from.log[i]); ++i)
      apply(from.log[i]);
  }
  void take_message() {
    const auto [from, bytes] = inbox.front();
    inbox.pop_front();
    Decoder in(bytes);
    RepairMessage message = RepairMessage::decode(in);
    BOOST_REQUIRE(in.done());
    if (group.ignore_contention) message.keys.clear();
    participant.receive(from, message, group.now_ms);
    coordinator.receive(from, message, group.now_ms);
  }
  LogId log_id() const { return LogId{static_cast<uint64_t>(name[0])}; }

  Group& group;
  std::string name;
  State state;
  std::vector<Record> log;
  std::map<MerkleBucket, uint64_t> damage;
  std::deque<std::pair<std::string, std::string>> inbox;
  DigestHistory* history = nullptr;
  bool paused = false;
  int64_t repaired_at_ms = 0;
  RepairReport outcome;
  RepairParticipant participant;
  RepairCoordinator coordinator;
};

Group::Group(uint64_t seed, size_t size) : random(seed) {
  for (size_t i = 0; i < size; ++i) members.push_back(std::make_unique<Member>(*this, static_cast<char>('a' + i)));
}

void Group::step() {
  now_ms += 10;
  for (const auto& member : members) {
    if (member->paused) continue;
    if (random.chance(0.15)) member->write();
    member->pull(any());
    if (!member->inbox.empty() && random.chance(0.7)) member->take_message();
    member->participant.tick(now_ms);
    member->coordinator.tick(now_ms);
  }
}

RepairReport Group::repair(bool force) {
  answer.reset();
  at(leader).coordinator.receive("client", {.kind = Kind::kRequest, .force = force}, now_ms);
  for (const int64_t deadline = now_ms + 300'000; !answer && now_ms < deadline;) step();
  BOOST_REQUIRE(answer.has_value());
  return answer->kind == Kind::kReport ? answer->report : RepairReport{"not the leader"};
}

bool Group::damaged() const {
  return std::any_of(members.begin(), members.end(), [](const auto& member) {
    return std::any_of(member->damage.begin(), member->damage.end(), [](const auto& leaf) { return leaf.second != 0; });
  });
}

// Damages a minority of the replicas in each of three buckets. Returns the number of damaged copies.
size_t damage_minorities(Group& group) {
  size_t copies = 0;
  for (const std::string_view key : {"x", "y", "cold"}) {
    for (size_t i = 0; i < group.members.size() / 2; ++i) {
      copies += group.any().damage.emplace(slot_of(key), 1 + group.random.below(2)).second;
    }
  }
  return copies;
}

}  // namespace

BOOST_AUTO_TEST_CASE(healthy_replicas_never_differ_under_concurrent_writes) {
  with_new_seeds(40, [](uint64_t seed) {
    BOOST_TEST_INFO_SCOPE("seed " << seed);
    Group group(seed, 2 + seed % 4);
    group.clears = seed % 3 == 0 ? 0.005 : 0;
    for (int run = 0; run < 20; ++run) BOOST_REQUIRE_EQUAL(group.repair().differing_buckets, 0u);
    BOOST_TEST(group.comparisons >= 17u);
  });
}

BOOST_AUTO_TEST_CASE(comparing_contended_keys_would_give_false_positives) {
  Group group(1, 3);
  group.ignore_contention = true;
  uint64_t differing = 0;
  for (int run = 0; run < 100 && differing == 0; ++run) differing += group.repair().differing_buckets;
  BOOST_TEST(differing > 0u);
}

BOOST_AUTO_TEST_CASE(one_run_repairs_exactly_the_minorities_the_leader_included) {
  with_new_seeds(40, [](uint64_t seed) {
    BOOST_TEST_INFO_SCOPE("seed " << seed);
    Group group(seed, seed % 2 == 0 ? 3 : 5);
    const size_t copies = damage_minorities(group);
    const bool leader_damaged = !group.at("a").damage.empty();
    const RepairReport report = group.repair();
    BOOST_TEST(report.error == "");
    BOOST_TEST(report.differing_buckets == 3u);
    BOOST_TEST(report.repaired_keys == copies);
    BOOST_TEST(!group.damaged());
    BOOST_TEST((group.leader != "a") == leader_damaged);
  });
}

BOOST_AUTO_TEST_CASE(lost_messages_end_a_run_and_spread_no_damage) {
  with_new_seeds(10, [](uint64_t seed) {
    BOOST_TEST_INFO_SCOPE("seed " << seed);
    Group group(seed, seed % 2 == 0 ? 3 : 5);
    damage_minorities(group);
    group.loss = 0.02;
    for (int run = 0; run < 3; ++run) BOOST_TEST(group.repair().differing_buckets <= 3u);
    group.loss = 0;
    BOOST_TEST(group.repair().error == "");
    BOOST_TEST(!group.damaged());
  });
}

BOOST_AUTO_TEST_CASE(without_a_majority_only_force_repairs) {
  Group group(1, 3);
  group.at("b").damage[7] = 1;
  group.at("c").paused = true;
  const RepairReport report = group.repair();
  BOOST_TEST(report.unavailable_replicas == 1u);
  BOOST_TEST(report.unresolved_buckets == 1u);
  BOOST_TEST(group.damaged());
  BOOST_TEST(group.repair(true).repaired_keys == 1u);
  BOOST_TEST(!group.damaged());
}

BOOST_AUTO_TEST_CASE(non_voters_are_repaired_and_count_but_never_overrule_the_voters) {
  // A digit is a replica's content, and '-' an absent replica. The leader comes first.
  struct Case {
    std::string voters;
    std::string non_voters;
    std::string repaired;
  };
  for (const Case& each : std::vector<Case>{{"000", "1", "0000"},
                                            {"10", "0", "000"},
                                            {"01", "00", "0000"},
                                            {"100", "---", "000---"},
                                            {"000", "11-", "00000-"},
                                            {"01", "0-", "010-"},
                                            {"0", "1", "01"},
                                            {"0", "11", "011"},
                                            {"100", "11", "10011"}}) {
    BOOST_TEST_INFO_SCOPE(each.voters << " and " << each.non_voters);
    const std::string before = each.voters + each.non_voters;
    Group group(1, before.size());
    group.non_voters = each.non_voters.size();
    for (size_t i = 0; i < before.size(); ++i) {
      group.members[i]->paused = before[i] == '-';
      group.members[i]->damage[7] = before[i] == '1';
    }
    const RepairReport report = group.repair();
    std::string after;
    for (const auto& member : group.members) after += member->paused ? "-" : std::to_string(member->damage[7]);
    BOOST_TEST(report.error == "");
    BOOST_TEST(after == each.repaired);
    BOOST_TEST(report.unresolved_buckets == (after == before ? 1u : 0u));
    BOOST_TEST(report.unavailable_replicas == static_cast<uint64_t>(std::count(before.begin(), before.end(), '-')));
  }
}

BOOST_AUTO_TEST_CASE(a_leader_that_differs_hands_over_only_to_a_voter) {
  Group group(1, 3);
  group.non_voters = 2;
  group.at("a").damage[7] = 1;
  BOOST_TEST(group.repair(true).error == "the leader differs, and no other voter can take over");
  group.non_voters = 1;
  group.at("b").damage[8] = 1;
  BOOST_TEST(group.repair().repaired_keys == 2u);
  BOOST_TEST((group.leader == "b" && !group.damaged()));
}

BOOST_AUTO_TEST_CASE(the_timer_keeps_its_interval) {
  Group group(1, 3);
  while (group.now_ms < 3000) group.step();
  BOOST_TEST(group.comparisons == 0u);
  for (const auto& member : group.members) member->coordinator.set_interval(2000);
  while (group.now_ms < 13'000) group.step();
  BOOST_TEST((group.comparisons >= 3 && group.comparisons <= 5));
}

BOOST_AUTO_TEST_CASE(orders_of_a_deposed_leader_are_refused) {
  Group group(1, 3);
  group.at("b").damage[7] = 1;
  const auto obeys = [&group](std::string_view from, uint64_t term) {
    group.at("b").participant.receive(from, {.kind = Kind::kRepair, .term = term, .source = "c", .numbers = {{7}}}, 0);
    return !group.damaged();
  };
  BOOST_TEST(!obeys("c", 1));
  BOOST_TEST(!obeys("a", 0));
  BOOST_TEST(obeys("a", 1));
}

BOOST_AUTO_TEST_CASE(requests_and_histories_are_bounded) {
  Group group(1, 3);
  for (size_t i = 0; i < RepairCoordinator::kMaxRequests; ++i) group.at("a").coordinator.receive("client", {}, 0);
  BOOST_TEST(group.repair().error == "too many repairs are waiting");
  DigestHistory history;
  for (int i = 0; i < 16; ++i) history.add({}, 0, std::string(DigestHistory::kMaxBytes / 16, 'k'), 1);
  BOOST_TEST(!history.valid());
}

BOOST_AUTO_TEST_CASE(malformed_messages_are_refused) {
  const auto accepted = [](std::string_view bytes) {
    Decoder in(bytes);
    RepairMessage::decode(in);
    return in.done();
  };
  const std::string bytes = encoded({.source = "n1", .keys = {{1, "k"}}, .numbers = {{1, 900}}, .hashes = {{5}}});
  for (size_t size = 0; size <= bytes.size(); ++size)
    BOOST_TEST(accepted(bytes.substr(0, size)) == (size == bytes.size()));
  BOOST_TEST(!accepted(encoded({.kind = static_cast<Kind>(200)})));
  BOOST_TEST(!accepted(encoded({.keys = {{kDatabases, "k"}}})));
  BOOST_TEST(!accepted(encoded({.kind = Kind::kRepair, .numbers = {{kMerkleBuckets}}})));
  BOOST_TEST(!accepted(encoded({.numbers = {{5, 5}}})));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
