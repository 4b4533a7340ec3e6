#include "tools/backup/feed_cut.h"

#include <boost/test/unit_test.hpp>
#include <random>

#include "lmdb-store/testing/store_testing.h"
#include "tools/backup/replay.h"

namespace capstan::backup {
namespace {

using PartStep = PartMark::Step;
using Balances = std::map<std::string, int64_t>;

constexpr ShardId kBankShards = 3;
constexpr ShardId kSplitShard = 3;
constexpr LogId kBankLog{7};

std::string balance_change(const std::string& account, int64_t balance) {
  std::string changes;
  encode_string_change({Change::Type::kReplace, 0, account}, {}, std::to_string(balance), changes);
  return changes;
}

std::string marked(const PartMark& mark, const std::string& writes = "") {
  std::string changes;
  mark.encode(changes);
  return changes + writes;
}

// Shard 2 is split into itself and kSplitShard, or merged into shard 1.
std::string handover_mark(TransferMark::Step step, bool merges) {
  const SlotRange slots = merges ? SlotTable::even(kBankShards).slots_of(2) : SlotRange{15000, kSlots};
  std::string changes;
  TransferMark{step, 1, 2, merges ? 1 : kSplitShard, slots, {}, merges}.encode(changes);
  return changes;
}

void apply_balances(std::string_view changes, Balances& balances) {
  Decoder in(changes);
  for (Change change; change.decode(in);) {
    Decoder body(change.body);
    if (ElementImage element; element.decode(body))
      balances[std::string(change.key)] = std::stoll(std::string(element.siblings[0].bytes));
  }
}

void apply_balances(const Frame& frame, Balances& balances) {
  Decoder in(frame.transactions);
  for (Transaction each; each.decode(in);) apply_balances(each.changes, balances);
}

int64_t total_of(const Balances& balances) {
  int64_t total = 0;
  for (const auto& [account, balance] : balances) total += balance;
  return total;
}

// The feeds of three shards, which a test writes record by record.
class TestFeeds {
 public:
  void log(ShardId shard, int64_t time_ms, const std::string& changes) {
    logs_[shard].emplace_back(time_ms, changes);
    const std::optional<PartMark> mark = PartMark::of(changes);
    if (mark && mark->step == PartStep::kPrepare) open_[shard][mark->id] = changes;
    if (mark && mark->step != PartStep::kPrepare) open_[shard].erase(mark->id);
  }
  FeedCursor end(ShardId shard) const { return {clock_at(logs_[shard].size())}; }

  Frame read(ShardId shard, const FeedCursor& cursor, int64_t now_ms = 0, size_t records = SIZE_MAX) const {
    Frame frame{.shard = shard, .from = cursor.clock};
    size_t at = cursor.clock[kBankLog];
    for (; at < logs_[shard].size() && records-- > 0; ++at) {
      const auto& [time_ms, changes] = logs_[shard][at];
      Transaction{{kBankLog, at + 1}, time_ms, changes}.encode(frame.transactions);
      frame.time_ms = std::max(frame.time_ms, time_ms);
    }
    frame.next.clock = clock_at(at);
    frame.caught_up = at == logs_[shard].size();
    if (!frame.caught_up) return frame;
    frame.time_ms = std::max(frame.time_ms, now_ms);
    for (const auto& [id, mark] : open_[shard]) frame.snapshot += mark;
    return frame;
  }

 private:
  static Clock clock_at(uint64_t records) { return records == 0 ? Clock() : Clock{{kBankLog, records}}; }

  std::array<std::vector<std::pair<int64_t, std::string>>, kSplitShard + 1> logs_;
  std::array<std::map<std::string, std::string>, kSplitShard + 1> open_;
};

// Runs overlapping transfers by two-phase commit. The balances add up to 0 without the open ones.
class TestBank {
 public:
  explicit TestBank(uint64_t seed) : random_(seed) {
    for (int64_t& skew : skew_ms_) skew = static_cast<int64_t>(below(40));
  }

  size_t below(size_t end) { return random_() % end; }
  int64_t now_ms(ShardId shard) const { return now_ms_ + skew_ms_[shard]; }
  Frame read(ShardId shard, const FeedCursor& cursor) {
    return feeds.read(shard, cursor, now_ms(shard), below(3) == 0 ? below(5) : SIZE_MAX);
  }

  void run(size_t steps) {
    for (; steps > 0; --steps, ++now_ms_) {
      if (below(5) == 0) rewrite_an_account();
      transfers_.size() < 3 + below(4) ? begin() : continue_one();
    }
  }
  void finish() {
    while (!transfers_.empty()) continue_one();
  }

  TestFeeds feeds;
  Balances balances;

 private:
  struct Step {
    ShardId shard = 0;
    std::string changes;
    std::string unlocks;
  };

  std::string any_account(ShardId shard) { return std::to_string(shard) + ':' + std::to_string(below(12)); }

  // A weak write ignores locks.
  void rewrite_an_account() {
    const auto shard = static_cast<ShardId>(below(kBankShards));
    const std::string account = any_account(shard);
    feeds.log(shard, now_ms(shard), balance_change(account, balances[account]));
  }

  void begin() {
    std::vector<ShardId> shards{0, 1, 2};
    std::shuffle(shards.begin(), shards.end(), random_);
    shards.resize(2 + below(2));
    std::vector<std::string> accounts;
    for (const ShardId shard : shards) {
      if (locked_.contains(accounts.emplace_back(any_account(shard)))) return;
    }
    locked_.insert(accounts.begin(), accounts.end());
    const std::string id = std::to_string(now_ms_);
    const bool aborts = below(8) == 0;
    const auto amount = static_cast<int64_t>(1 + below(1'000'000));
    const auto part = [&](PartStep step, size_t i, int64_t change) {
      const std::vector<ShardId> participants(i == 0 ? shards.begin() + 1 : shards.end(), shards.end());
      const std::string write = balance_change(accounts[i], balances[accounts[i]] + change);
      return Step{shards[i], marked({step, id, shards[0], participants}, write), accounts[i]};
    };
    std::deque<Step>& steps = transfers_.emplace_back();
    for (size_t i = 1; i < shards.size(); ++i)
      steps.push_back({shards[i], marked({PartStep::kPrepare, id, shards[0]})});
    steps.push_back(aborts ? Step{shards[0], "", accounts[0]}
                           : part(PartStep::kDecision, 0, -amount * static_cast<int64_t>(shards.size() - 1)));
    for (size_t i = 1; i < shards.size(); ++i) {
      steps.push_back(aborts ? Step{shards[i], marked({PartStep::kAbort, id, shards[0]}), accounts[i]}
                             : part(PartStep::kCommit, i, amount));
    }
  }

  void continue_one() {
    const auto transfer = transfers_.begin() + static_cast<ptrdiff_t>(below(transfers_.size()));
    const Step& step = transfer->front();
    feeds.log(step.shard, now_ms(step.shard), step.changes);
    apply_balances(step.changes, balances);
    locked_.erase(step.unlocks);
    transfer->pop_front();
    if (transfer->empty()) transfers_.erase(transfer);
  }

  std::mt19937_64 random_;
  std::array<int64_t, kBankShards> skew_ms_{};
  int64_t now_ms_ = 1000;
  std::set<std::string> locked_;
  std::vector<std::deque<Step>> transfers_;
};

// Copies a bank as the standby link does. Shard 1 has two feeds, and each copy of the balances uses one of them.
class BankReader {
 public:
  explicit BankReader(TestBank& bank) : bank_(bank) {
    for (const ShardId shard : {0U, 1U, 1U, 2U}) {
      bank.run(bank.below(15));
      for (const auto& [account, balance] : bank.balances) {
        if (account.starts_with(std::to_string(shard))) by_feed_[places_.size()][account] = balance;
      }
      places_.push_back({shard, bank.feeds.end(shard)});
    }
    cut_.emplace(places_, FeedCut::From::kAnywhere);
  }

  // Returns whether the cut is whole.
  bool read_one_frame() {
    const size_t read = bank_.below(places_.size());
    BOOST_REQUIRE(cut_->add(read, bank_.read(places_[read].shard, cut_->next_read(read))));
    cut_->advance();
    for (size_t feed = 0; feed < places_.size(); ++feed) {
      const Frame frame = cut_->take(feed);
      places_[feed].cursor = frame.next;
      apply_balances(frame, by_feed_[feed]);
      for (const auto& [id, changes] : cut_->early_commits(feed)) apply_balances(changes, by_feed_[feed]);
      early_commits += cut_->early_commits(feed).size();
    }
    return cut_->is_whole();
  }

  // Keeps only what a standby stores.
  void restart() {
    for (size_t feed = 0; feed < places_.size(); ++feed) {
      places_[feed].early.clear();
      for (const auto& [id, changes] : cut_->early_commits(feed)) places_[feed].early[id] = "";
    }
    cut_.emplace(places_, FeedCut::From::kCut);
  }

  int64_t total(size_t feed_of_shard_1) const {
    return total_of(by_feed_[0]) + total_of(by_feed_[feed_of_shard_1]) + total_of(by_feed_[3]);
  }
  bool has_everything() const {
    return std::ranges::all_of(places_,
                               [&](const auto& at) { return at.cursor.clock == bank_.feeds.end(at.shard).clock; });
  }

  size_t early_commits = 0;

 private:
  TestBank& bank_;
  std::vector<FeedCut::Start> places_;
  std::array<Balances, 4> by_feed_;
  std::optional<FeedCut> cut_;
};

// A location with an empty backup of the feeds' start, and the segments that a test adds.
class TestLocation {
 public:
  explicit TestLocation(const TestFeeds& feeds) : feeds_(feeds) {
    BlockEncoder file;
    for (ShardId shard = 0; shard < kBankShards; ++shard) file.add(Frame{.shard = shard, .time_ms = 1});
    plan_.backup = {"20300101T000000.000000Z", {kBankShards, 1, 1, 0, file.finish()}, file.size()};
    store_->put(plan_.backup.data().name, file.take());
  }

  void archive(ShardId shard, int64_t now_ms) {
    const Frame frame = feeds_.read(shard, cursors_[shard], now_ms);
    cursors_[shard] = frame.next;
    segment_.add(frame);
  }
  void end_segment() {
    segment_.finish();
    plan_.segments.push_back({.number = static_cast<int64_t>(plan_.segments.size()), .bytes = segment_.size()});
    store_->put(plan_.segments.back().object().name, std::exchange(segment_, {}).take());
  }
  void archive_all(int64_t now_ms) {
    for (ShardId shard = 0; shard < kBankShards; ++shard) archive(shard, now_ms);
    end_segment();
  }
  void damage_last_segment() { store_->put(plan_.segments.back().object().name, std::string(4096, 'x')); }

  // The balances, and their time.
  std::pair<Balances, int64_t> recover(int64_t until_ms) {
    plan_.until_ms = until_ms;
    Balances balances;
    const auto sink = [&](SlotRange, int64_t, std::string_view changes) { apply_balances(changes, balances); };
    const int64_t time_ms = rehearse(
                                *store_, plan_, [](double, const std::string&) {}, sink)
                                .until_ms;
    return {balances, time_ms};
  }

 private:
  const TestFeeds& feeds_;
  lmdb_store::TemporaryDirectory directory_;
  std::unique_ptr<ObjectStore> store_ = open_directory(directory_.path, true);
  std::array<FeedCursor, kSplitShard + 1> cursors_;
  BlockEncoder segment_;
  RecoveryPlan plan_;
};

// A transfer from shard 0 to shard 1, step by step.
struct OneTransfer {
  void prepare() { feeds.log(1, 10, marked({PartStep::kPrepare, "t", 0})); }
  void decide() { feeds.log(0, 20, marked({PartStep::kDecision, "t", 0, {1}}, balance_change("from", -5))); }
  void commit() { feeds.log(1, 20, marked({PartStep::kCommit, "t", 0}, balance_change("to", 5))); }
  void read(ShardId shard) {
    cut.add(shard, feeds.read(shard, cut.next_read(shard)));
    cut.advance();
    for (ShardId each = 0; each < kBankShards; ++each) apply_balances(cut.take(each), copy);
  }

  const Balances whole{{"from", -5}, {"to", 5}};
  TestFeeds feeds;
  FeedCut cut{{{0, {}}, {1, {}}, {2, {}}}, FeedCut::From::kCut};
  Balances copy;
};

BOOST_FIXTURE_TEST_SUITE(feed_cut_test, OneTransfer)

BOOST_AUTO_TEST_CASE(a_decision_waits_for_its_commit) {
  prepare();
  decide();
  read(0);
  read(1);
  BOOST_TEST((copy.empty() && cut.is_whole() && cut.oldest_incomplete_ms() == 20));
  commit();
  read(1);
  BOOST_TEST((copy == whole && cut.is_whole() && cut.early_commits(1).empty()));
}

BOOST_AUTO_TEST_CASE(a_commit_waits_for_its_decision) {
  prepare();
  read(0);
  decide();
  commit();
  read(1);
  BOOST_TEST(copy.empty());
  read(0);
  BOOST_TEST((copy == whole));
}

BOOST_AUTO_TEST_CASE(a_part_that_a_shard_has_lost_does_not_stop_the_cut) {
  decide();
  read(0);
  BOOST_TEST(copy.empty());
  read(1);
  BOOST_TEST((copy.size() == 1U && cut.is_whole()));
}

BOOST_AUTO_TEST_CASE(a_frame_after_a_gap_is_refused) {
  prepare();
  const FeedCursor later = feeds.end(1);
  commit();
  BOOST_TEST(!cut.add(1, feeds.read(1, later)));
  BOOST_TEST(cut.next_read(1).clock.empty());
}

BOOST_AUTO_TEST_CASE(a_prefix_does_not_end_before_the_records_that_a_new_leader_repeats) {
  const Dot known{LogId{8}, 1};
  FeedCut reordered({{0, {{known}}}}, FeedCut::From::kCut);
  Frame frame;
  Transaction{{kBankLog, 1}, 10, balance_change("key", 1)}.encode(frame.transactions);
  Transaction{{kBankLog, 2}, 30, balance_change("key", 2)}.encode(frame.transactions);
  Transaction{known, 40, balance_change("key", 3)}.encode(frame.transactions);
  BOOST_TEST(reordered.add(0, frame));
  reordered.advance(20);
  BOOST_TEST((reordered.is_inside_reordering() && !reordered.is_whole() && reordered.take(0).transactions.empty()));
  reordered.advance(35);
  BOOST_TEST((reordered.is_whole() && reordered.take(0).transactions == frame.transactions));
}

BOOST_AUTO_TEST_CASE(a_feed_that_is_far_ahead_is_read_only_when_the_others_have_nothing) {
  decide();
  feeds.log(0, 30, balance_change(std::string(9 << 20, 'k'), 0));
  prepare();
  read(0);
  BOOST_TEST((!cut.wants_frame(0) && cut.wants_frame(1)));
  read(1);
  read(2);
  BOOST_TEST(cut.wants_frame(0));
}

BOOST_AUTO_TEST_CASE(a_recovery_takes_a_commit_from_behind_its_time) {
  TestLocation location(feeds);
  prepare();
  decide();
  location.archive_all(100);
  feeds.log(1, 150, balance_change("later", 1));
  commit();
  location.archive_all(200);
  BOOST_TEST((location.recover(20) == std::pair(Balances(), int64_t{20})));
  BOOST_TEST((location.recover(21) == std::pair(whole, int64_t{21})));
}

BOOST_AUTO_TEST_CASE(a_recovery_includes_a_write_that_was_committing_when_a_segment_ended) {
  TestLocation location(feeds);
  location.archive_all(100);
  feeds.log(1, 98, balance_change("late", 1));
  location.archive_all(200);
  BOOST_TEST(location.recover(98).first.empty());
  BOOST_TEST(location.recover(99).first.contains("late"));
}

BOOST_AUTO_TEST_CASE(all_shards_stop_before_a_transaction_whose_commit_the_archive_lacks) {
  TestLocation location(feeds);
  feeds.log(2, 15, balance_change("earlier", 1));
  prepare();
  decide();
  feeds.log(2, 25, balance_change("later", 1));
  location.archive_all(100);
  const std::pair before(Balances{{"earlier", 1}}, int64_t{20});
  BOOST_TEST((location.recover(100) == before));
  commit();
  location.archive_all(200);
  BOOST_TEST(location.recover(100).first.size() == 4U);
  location.damage_last_segment();
  BOOST_TEST((location.recover(100) == before));
  BOOST_CHECK_THROW(location.recover(101), DamagedFile);
}

BOOST_AUTO_TEST_CASE(the_target_of_a_merge_waits_for_the_last_change_of_the_source) {
  TestLocation location(feeds);
  feeds.log(2, 30, balance_change("key", 1));  // its clock is ahead
  feeds.log(2, 31, handover_mark(TransferMark::Step::kRelease, true));
  feeds.log(1, 20, handover_mark(TransferMark::Step::kAcquisition, true));
  feeds.log(1, 21, balance_change("key", 2));
  location.archive_all(100);
  location.archive(0, 200);
  location.archive(1, 200);
  location.end_segment();
  BOOST_TEST((location.recover(25) == std::pair(Balances(), int64_t{20})));
  BOOST_TEST((location.recover(31) == std::pair(Balances{{"key", 1}}, int64_t{20})));
  BOOST_TEST((location.recover(200) == std::pair(Balances{{"key", 2}}, int64_t{200})));
}

BOOST_AUTO_TEST_CASE(a_decision_waits_for_a_shard_whose_split_has_not_been_received) {
  feeds.log(2, 5, handover_mark(TransferMark::Step::kRelease, false));
  feeds.log(kSplitShard, 6, handover_mark(TransferMark::Step::kAcquisition, false));
  feeds.log(kSplitShard, 10, marked({PartStep::kPrepare, "t", 0}));
  feeds.log(0, 20, marked({PartStep::kDecision, "t", 0, {kSplitShard}}, balance_change("from", -5)));
  feeds.log(kSplitShard, 20, marked({PartStep::kCommit, "t", 0}, balance_change("to", 5)));
  for (const ShardId shard : {0U, 1U, 0U, 2U, kSplitShard}) read(shard);
  BOOST_TEST((copy.empty() && cut.holds_handover()));
  cut.cross(cut.next_handover().value());
  read(0);
  apply_balances(cut.take(kSplitShard), copy);
  BOOST_TEST((copy == whole && cut.is_whole() && !cut.holds_handover()));
}

BOOST_AUTO_TEST_CASE(every_time_of_an_archive_is_whole_despite_skewed_clocks) {
  for (uint64_t seed = 1; seed <= 8; ++seed) {
    TestBank bank(seed);
    TestLocation location(bank.feeds);
    int64_t end_ms = INT64_MAX;
    for (int segment = 0; segment < 8; ++segment) {
      end_ms = INT64_MAX;
      for (ShardId shard = 0; shard < kBankShards; ++shard) {
        bank.run(bank.below(25));
        location.archive(shard, bank.now_ms(shard));
        end_ms = std::min(end_ms, bank.now_ms(shard));
      }
      location.end_segment();
    }
    for (int64_t until_ms = end_ms; until_ms > 1000; until_ms -= 7) {
      const auto [balances, time_ms] = location.recover(until_ms);
      BOOST_REQUIRE_MESSAGE(total_of(balances) == 0, "seed " << seed << ", until " << until_ms);
      BOOST_REQUIRE_MESSAGE(time_ms <= until_ms && time_ms > until_ms - 150, "seed " << seed << ": " << time_ms);
    }
  }
}

BOOST_AUTO_TEST_CASE(a_reader_that_starts_anywhere_and_restarts_has_whole_transactions) {
  size_t whole_cuts = 0;
  size_t early_commits = 0;
  for (uint64_t seed = 1; seed <= 150; ++seed) {
    TestBank bank(seed);
    BankReader reader(bank);
    for (int round = 0; round < 80; ++round) {
      bank.run(bank.below(6));
      if (!reader.read_one_frame()) continue;
      ++whole_cuts;
      BOOST_REQUIRE_MESSAGE(reader.total(1) == 0 && reader.total(2) == 0, "seed " << seed << ", round " << round);
      if (bank.below(8) == 0) reader.restart();
    }
    early_commits += reader.early_commits;
    bank.finish();
    for (int round = 0; round < 1000 && !reader.has_everything(); ++round) reader.read_one_frame();
    BOOST_REQUIRE_MESSAGE(reader.has_everything() && reader.total(1) == 0, "seed " << seed);
  }
  BOOST_TEST(whole_cuts > 3000U);
  BOOST_TEST(early_commits > 1000U);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace
}  // namespace capstan::backup
