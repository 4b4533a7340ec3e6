// Through crashes and power failures, a replica's change feed has no gap and leads to the replica's data.
#include <boost/test/unit_test.hpp>
#include <map>

#include "base/random_testing.h"
#include "formats/feed/feed_messages.h"
#include "quorum/model/splice_list.h"
#include "resp/reply_items.h"
#include "simulation/group_simulator.h"

namespace capstan::backup {
namespace {

// The values that a sequence of changes leaves.
struct FeedMirror {
  using Elements = std::map<std::pair<ElementKind, std::string>, std::vector<std::string>>;
  struct Key {
    Elements elements;
    int64_t expire_at_ms = kNeverExpires;
    bool operator==(const Key&) const = default;
  };

  void apply(std::string_view changes) {
    Decoder in(changes);
    for (Change change; change.decode(in);) {
      if (change.type == Change::Type::kClear) {
        std::erase_if(keys, [&](const auto& key) { return key.first.first == change.database; });
        continue;
      }
      const std::pair name(change.database, std::string(change.key));
      write(change, keys[name]);
      if (keys[name].elements.empty()) keys.erase(name);
    }
    BOOST_REQUIRE(in.ok());
  }
  static void write(const Change& change, Key& key) {
    Decoder body(change.body);
    key.expire_at_ms = change.expire_at_ms;
    if (change.type == Change::Type::kSplice) {
      const uint64_t offset = body.varint();
      return splice(key.elements.at({ElementKind::kString, ""}).at(0), offset, body.rest());
    }
    if (change.type == Change::Type::kReplace) key.elements.clear();
    for (ElementImage element; element.decode(body);) {
      const std::pair id(element.kind, std::string(element.id));
      key.elements.erase(id);
      for (const ElementImage::Value& value : element.siblings) key.elements[id].emplace_back(value.bytes);
    }
  }

  std::map<std::pair<Database, std::string>, Key> keys;
};

class FeedSimulation {
 public:
  FeedSimulation(uint64_t seed, GroupSimulator::Statistics& statistics)
      : world_(seed, options(seed), true, statistics) {
    const std::string forever = std::to_string(INT64_MAX);
    while (!call(home(), Level::kStrong, {"changefeed", "subscribe", "0", "test", forever, forever, "0"})) {
    }
    origin_ = {read({}).next.clock, std::nullopt, INT64_MAX};
    converge();
  }
  void converge() {
    BOOST_REQUIRE(world_.cluster().step_until([this] { return world_.quiet(); }));
  }

  GroupSimulator& world() { return world_; }

  FeedMirror snapshot() {
    FeedMirror mirror;
    for (FeedCursor cursor{{}, SnapshotPosition()}; cursor.snapshot;) {
      const Frame frame = read(cursor);
      mirror.apply(frame.snapshot);
      cursor = frame.next;
    }
    return mirror;
  }

  // Returns nullopt at a gap.
  std::optional<FeedMirror> replay(const SimulatedNode& node) {
    FeedMirror mirror;
    for (FeedCursor cursor = origin_;;) {
      const auto reply = call(node, Level::kLocal, {"changefeed", "history", "0", to_bytes(cursor)});
      if (!reply) return std::nullopt;
      const Frame frame = from_bytes<Frame>(*reply).value();
      if (frame.transactions.empty()) return mirror;
      Decoder in(frame.transactions);
      for (Transaction transaction; transaction.decode(in);) mirror.apply(transaction.changes);
      cursor = frame.next;
    }
  }

 private:
  static SimulatedCluster::Options options(uint64_t seed) {
    SimulatedCluster::Options options = GroupSimulator::options_of(seed);
    options.log_bytes = 64 << 20;  // so that state transfers are rare
    return options;
  }
  const SimulatedNode& home() { return *world_.cluster().homes()[0]; }
  std::optional<std::string> call(const SimulatedNode& node, Level level, CommandWords words) {
    const std::string reply = world_.cluster().call(node, {uint64_t{1} << 28, {{level}}, {std::move(words)}});
    if (reply.starts_with('-')) return std::nullopt;
    return std::string(resp::first_reply(reply).text);
  }
  Frame read(const FeedCursor& cursor) {
    const CommandWords words{"changefeed", "read", "0", to_bytes(cursor), "0", "16384"};
    return from_bytes<Frame>(call(home(), Level::kStrong, words).value()).value();
  }

  GroupSimulator world_;
  FeedCursor origin_;
};

// Returns the number of replicas whose feed was compared.
uint64_t simulate_feed(uint64_t seed) {
  BOOST_TEST_CHECKPOINT("seed " << seed);
  GroupSimulator::Statistics statistics;
  FeedSimulation simulation(seed, statistics);
  const std::string violation = simulation.world().run(3000);
  BOOST_REQUIRE_MESSAGE(violation.empty(), "seed " << seed << ": " << violation);
  simulation.converge();
  const FeedMirror expected = simulation.snapshot();
  uint64_t compared = 0;
  uint64_t gaps = 0;
  for (const SimulatedNode* const node : simulation.world().cluster().homes()) {
    const std::optional<FeedMirror> replayed = simulation.replay(*node);
    ++(replayed ? compared : gaps);
    if (!replayed) continue;
    for (const auto& [name, key] : expected.keys) {
      const auto found = replayed->keys.find(name);
      BOOST_REQUIRE_MESSAGE(found != replayed->keys.end() && found->second == key,
                            "seed " << seed << ": " << name.second);
    }
    BOOST_REQUIRE_MESSAGE(replayed->keys.size() == expected.keys.size(), "seed " << seed);
  }
  // A restarted leader's log begins at its last flush, so a replica that was away may need a state transfer too.
  BOOST_REQUIRE_MESSAGE(gaps <= std::max(statistics.lost_disks, statistics.shards[0].rebuilds),
                        "seed " << seed << ": " << gaps << " gaps");
  return compared;
}

}  // namespace

BOOST_AUTO_TEST_SUITE(feed_simulation_test)

BOOST_AUTO_TEST_CASE(a_replica_that_keeps_its_disk_keeps_its_feed) {
  const uint64_t runs = test_size({.sanitized = 6, .usual = 20, .deep = 40});
  uint64_t compared = 0;
  uint64_t seed = 1;
  while (seed <= runs) compared += simulate_feed(seed++);
  // A replica that has lost its disk is not compared, and a few seeds may lose many.
  while (compared <= 2 * runs && seed <= 2 * runs) compared += simulate_feed(seed++);
  BOOST_TEST(compared > 2 * runs);
}

BOOST_AUTO_TEST_SUITE_END()

}  // namespace capstan::backup
