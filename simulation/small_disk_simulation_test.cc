// Nodes fill their disks and are emptied again, while they flush, merge, compact, salvage and crash. Whatever they have
// written, no flush fails, deleting works, writes resume, the space returns, and the keys are those acknowledged.

#include <boost/test/unit_test.hpp>
#include <set>
#include <string>

#include "base/random_testing.h"
#include "server/shard/store_maintenance.h"
#include "simulation/machines/simulated_cluster.h"

namespace capstan {

BOOST_AUTO_TEST_SUITE(small_disk_simulation_test)

namespace {

constexpr uint64_t kSmallDiskBytes = 64 << 20;
constexpr uint64_t kSmallReserveBytes = 8 << 20;

struct RewriteCounts {
  uint64_t merges = 0;
  uint64_t compactions = 0;
  uint64_t salvages = 0;
  uint64_t refused_large_writes = 0;
  uint64_t crashes_in_rewrites = 0;
};

SimulatedCluster::Options small_disk_options(unsigned nodes) {
  SimulatedCluster::Options options{.nodes = nodes, .replicas = nodes == 1 ? 0 : nodes, .small_limits = false};
  options.settings.shards = 1;
  options.settings.disk_reserve = kSmallReserveBytes;
  options.disk_bytes = kSmallDiskBytes;
  return options;
}

class SmallDisks final : private SimulationObserver {
 public:
  SmallDisks(uint64_t seed, unsigned nodes, RewriteCounts& counts)
      : seed_(seed),
        random_(seed),
        value_bytes_(random_.between(300, 1500)),
        counts_(counts),
        cluster_(seed, small_disk_options(nodes), *this) {}

  void run() {
    merge_while_there_is_room();
    fill();
    // Packed pages make the next keys split them.
    delete_keys(0.5 + random_.unit() / 4);
    compact_all();
    fill();
    random_.chance(0.3) ? flush_all() : delete_keys(0.9);
    expect_writes();
    expect_space_back();
    expect_acknowledged_keys();
    for (SimulatedNode& node : cluster_.nodes()) count_rewrites(node);
  }

 private:
  static ShardStats stats_of(const SimulatedNode& node) { return node.process->shard().stats(); }

  void turned(const SimulatedNode& node) override {
    if (node.process->find_shard(0) != nullptr && node.process->shard().stats().last_flush_failed)
      BOOST_FAIL("seed " << seed_ << ": a flush failed on " << node.name);
  }

  std::string value_of(uint64_t key) const {
    Random bytes(key);
    std::string value;
    while (value.size() < value_bytes_) Encoder(value).u64(bytes.next());
    return value;
  }

  void count_rewrites(const SimulatedNode& node) {
    counts_.merges += stats_of(node).figures["lmdb_merges"];
    counts_.compactions += stats_of(node).figures["lmdb_compactions"];
    counts_.salvages += stats_of(node).figures["lmdb_salvages"];
  }

  // Faults come often while a rewrite waits for its thread.
  void maybe_disturb() {
    SimulatedNode& node = cluster_.any_node(random_);
    const bool is_rewriting = node.disk->has_waiting_thread();
    if (!random_.chance(is_rewriting ? 0.01 : 0.0007) || node.process->find_shard(0) == nullptr) return;
    if (random_.chance(0.3)) {
      cluster_.interrupt(node).shard().keyspace().rows().store().report_damage();
      return;
    }
    count_rewrites(node);
    counts_.crashes_in_rewrites += is_rewriting ? 1 : 0;
    cluster_.crash(node);
    if (cluster_.nodes().size() > 1 && random_.chance(0.5)) node.disk->lose_power();
    cluster_.start(node);
  }

  void step_with_faults() {
    cluster_.step();
    if (are_faults_on_) maybe_disturb();
  }

  // Repeats the command until it has succeeded, or was refused for lack of space.
  std::string call(const CommandWords& command) {
    for (const consensus::Time end = cluster_.now() + 120'000 * consensus::kMillisecond; cluster_.now() < end;) {
      std::string reply;
      cluster_.enter(cluster_.any_node(random_))
          .submit({.client = ++clients_, .commands = {command}},
                  [&reply](const SimulatedReply& answer) { reply = answer.bytes; });
      while (reply.empty()) step_with_faults();
      for (SimulatedNode& node : cluster_.nodes()) cluster_.enter(node).disconnect(clients_);
      if (!reply.starts_with('-') || reply.starts_with("-MISCONF")) return reply;
      may_have_written_ |= reply.starts_with("-UNCERTAIN");
      for (int step = 0; step < 20; ++step) cluster_.step();
    }
    BOOST_FAIL("seed " << seed_ << ": no answer to " << command[0] << ' ' << cluster_.describe());
    return {};
  }

  bool write_keys(uint64_t count) {
    CommandWords command{"mset"};
    for (uint64_t key = next_key_; key < next_key_ + count; ++key)
      command.insert(command.end(), {std::to_string(key), value_of(key)});
    may_have_written_ = false;
    const std::string reply = call(command);
    counts_.refused_large_writes += reply.find("so large a write") != std::string::npos ? 1 : 0;
    const bool is_written = reply == "+OK\r\n" || (may_have_written_ && call({"exists", command[1]}) == ":1\r\n");
    for (; is_written && count > 0; --count) keys_.insert(next_key_++);
    return is_written;
  }

  // A flush merges if it changes most pages of a file that has over a thousand.
  void merge_while_there_is_room() {
    while (keys_.size() * value_bytes_ < kSmallDiskBytes / 10) BOOST_REQUIRE(write_keys(300));
    for (int round = 0; round < 2; ++round) {
      compact_all();
      CommandWords command{"mset"};
      for (const uint64_t key : keys_) {
        if (random_.chance(2000.0 / static_cast<double>(keys_.size())))
          command.insert(command.end(), {std::to_string(key), value_of(key)});
      }
      BOOST_REQUIRE(call(command) == "+OK\r\n");
      for (SimulatedNode& node : cluster_.nodes()) cluster_.interrupt(node).shard().checkpoint([](const Result<>&) {});
      for (int step = 0; step < 200; ++step) step_with_faults();
    }
  }

  void fill() {
    for (uint64_t most_keys = 8192; most_keys > 0;) {
      const uint64_t count = random_.chance(0.2) ? most_keys : 1 + random_.below(std::min<uint64_t>(most_keys, 300));
      if (!write_keys(count)) most_keys = count / 2;
      BOOST_REQUIRE(keys_.size() * value_bytes_ < kSmallDiskBytes);
    }
  }

  void delete_keys(double share) {
    constexpr size_t kKeysPerCommand = 500;
    CommandWords command{"del"};
    for (auto key = keys_.begin(); key != keys_.end();) {
      if (random_.chance(share)) {
        command.push_back(std::to_string(*key));
        key = keys_.erase(key);
      } else {
        ++key;
      }
      if (command.size() == 1 || (command.size() <= kKeysPerCommand && key != keys_.end())) continue;
      const std::string reply = call(std::exchange(command, {"del"}));
      BOOST_REQUIRE_MESSAGE(reply.starts_with(':'), "seed " << seed_ << ": " << reply);
    }
  }

  void flush_all() {
    BOOST_REQUIRE_MESSAGE(call({"flushall"}) == "+OK\r\n", "seed " << seed_);
    keys_.clear();
  }

  // A disk may lack the room for it.
  void compact_all() {
    for (SimulatedNode& node : cluster_.nodes()) {
      bool is_answered = false;
      cluster_.interrupt(node).shard().maintenance().compact([&](const Result<>&) { is_answered = true; });
      BOOST_REQUIRE(cluster_.step_until([&] { return is_answered; }));
    }
  }

  void await(const char* what, absl::FunctionRef<bool()> condition) {
    if (cluster_.step_until(condition) || cluster_.step_until(condition)) return;
    std::string disks;
    for (const SimulatedNode& node : cluster_.nodes()) {
      disks += "\n" + node.name + " uses " + std::to_string(node.disk->files().used_volume_bytes()) +
               " bytes: a file of " + std::to_string(stats_of(node).file_bytes) + " with " +
               std::to_string(stats_of(node).used_bytes()) + " in use";
    }
    BOOST_FAIL("seed " << seed_ << ": " << what << ' ' << cluster_.describe() << disks << '\n'
                       << keys_.size() << " keys of " << value_bytes_);
  }

  void expect_writes() {
    are_faults_on_ = false;
    await("writes resume", [this] { return cluster_.now() % (100 * consensus::kMillisecond) == 0 && write_keys(1); });
  }

  void expect_space_back() {
    for (const SimulatedNode& node : cluster_.nodes()) {
      await("the space returns", [&] { return node.disk->files().used_volume_bytes() < kSmallDiskBytes / 2; });
      await("the salvage ends", [&] { return !node.keyspace().damage().damaged(); });
    }
  }

  void expect_acknowledged_keys() {
    BOOST_REQUIRE(call({"dbsize"}) == ':' + std::to_string(keys_.size()) + "\r\n");
    for (const uint64_t key : keys_) {
      if (random_.chance(0.02)) BOOST_REQUIRE(call({"get", std::to_string(key)}).ends_with(value_of(key) + "\r\n"));
    }
    // A scrub compares each slot's rows with its digest.
    for (SimulatedNode& node : cluster_.nodes()) {
      await("the replica catches up", [&] { return node.keyspace().slots().keys(0) == keys_.size(); });
      const uint64_t salvages = stats_of(node).figures["lmdb_salvages"];
      bool is_answered = false;
      cluster_.interrupt(node).shard().maintenance().scrub([&](const Result<>& done) { is_answered = done.ok(); });
      await("the scrub ends", [&] { return is_answered; });
      BOOST_REQUIRE(stats_of(node).figures["lmdb_salvages"] == salvages);
    }
  }

  const uint64_t seed_;
  Random random_;
  const uint64_t value_bytes_;
  RewriteCounts& counts_;
  std::set<uint64_t> keys_;
  uint64_t next_key_ = 0;
  uint64_t clients_ = 0;
  bool may_have_written_ = false;
  bool are_faults_on_ = true;
  SimulatedCluster cluster_;
};

void run_small_disks(unsigned nodes, uint64_t seeds) {
  RewriteCounts counts;
  for (uint64_t seed = 1; seed <= seeds; ++seed) SmallDisks(seed, nodes, counts).run();
  BOOST_TEST_MESSAGE(counts.merges << " merges, " << counts.compactions << " compactions, " << counts.salvages
                                   << " salvages, " << counts.refused_large_writes << " refused large writes, "
                                   << counts.crashes_in_rewrites << " crashes in rewrites");
  if (kSanitized) return;
  BOOST_TEST((counts.merges > 0 && counts.compactions > 0 && counts.salvages > 0));
  BOOST_TEST((counts.refused_large_writes > 0 && counts.crashes_in_rewrites > 0));
}

}  // namespace

BOOST_AUTO_TEST_CASE(a_single_node_can_always_be_emptied) {
  run_small_disks(1, test_size({.sanitized = 1, .usual = 5, .deep = 40}));
}

BOOST_AUTO_TEST_CASE(a_cluster_can_always_be_emptied) {
  run_small_disks(3, test_size({.sanitized = 1, .usual = 2, .deep = 15}));
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan
