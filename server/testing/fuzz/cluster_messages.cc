// Input: the words of a handshake or bootstrap message, or "map" and the bytes of a cluster map. What
// is accepted goes on to the state machines that use it.
#include "base/hash.h"
#include "cluster/map/move_planner.h"
#include "cluster/membership/map_changes.h"
#include "cluster/net/handshake.h"
#include "server/testing/fuzz/targets.h"

namespace capstan::fuzz {
namespace {

using cluster::Handshake;

cluster::Nodes three_nodes(const std::string& me) {
  const std::string lines[] = {"me " + me, "node n1 127.0.0.1:1", "node n2 127.0.0.1:2", "node n3 127.0.0.1:3",
                               "secret s"};
  return cluster::parse_nodes(lines).value();
}

// Passes the four messages of a handshake through `tamper`. Returns whether both sides have accepted each other.
bool shake_hands(const std::function<void(std::string&)>& tamper) {
  static const cluster::Nodes kLists[] = {three_nodes("n1"), three_nodes("n2")};
  Handshake sides[] = {{Handshake::Role::kConnecting, kLists[0], "n2", {1}, 1},
                       {Handshake::Role::kAccepting, kLists[1], "", {2}, 2}};
  resp::OutputBuffer out;
  sides[0].begin(out);
  for (size_t step = 1; step <= 4; ++step) {
    std::string message = fields_of_message(out.view());
    out.clear();
    tamper(message);
    if (!sides[step % 2].receive(split_fields(message), out)) return false;
  }
  CHECK(sides[0].done() && sides[0].peer() == "n2" && sides[0].peer_process() == 2);
  CHECK(sides[1].done() && sides[1].peer() == "n1" && sides[1].peer_process() == 1 && !sides[1].guest());
  return true;
}

bool run_handshake(std::string_view input) {
  bool accepted = false;
  for (int replaced = 0; replaced < 4; ++replaced) {
    accepted |= shake_hands([input, left = replaced](std::string& message) mutable {
      if (left-- == 0) message = input;
    });
  }
  return accepted;
}

// Whatever a node stores, it must be able to start from.
bool run_bootstrap(const std::string& me, std::string_view sender, std::span<const std::string_view> words) {
  const cluster::Nodes nodes = three_nodes(me);
  cluster::Founding founding(nodes, me == "n1" ? cluster::Identity{11, 0, {}} : cluster::Identity{12, 11, {}});
  founding.up(sender);
  if (!founding.receive(sender, words)) return false;
  for (; founding.to_save() != nullptr; founding.saved()) {
    const cluster::Identity& saved = *founding.to_save();
    CHECK(cluster::parse_identity(identity_text(saved)).value() == saved && check_identity(saved, me).ok());
  }
  founding.take_messages();
  if (!founding.document().empty())
    CHECK(cluster::ClusterMap::decode(first_map(founding.document(), nodes, cluster::ShardLayout::even(2)).encode())
              .ok());
  return true;
}

// The input lacks the checksum, which would stop nearly every mutation.
bool run_map(std::string bytes) {
  Encoder(bytes).u64(hash64(bytes));
  Result<cluster::ClusterMap> map = cluster::ClusterMap::decode(bytes);
  if (!map) return false;
  cluster::Nodes nodes = three_nodes("n1");
  update_node_list(nodes, *map, three_nodes("n1"));
  cluster::ClusterMap rebalanced = *map;
  if (rebalance(rebalanced, [](std::string_view) { return true; }))
    CHECK(cluster::ClusterMap::decode(rebalanced.encode()).ok());
  for (int phase = 0; phase < 5; ++phase) {
    CHECK(cluster::ClusterMap::decode(map->encode()).value() == *map);
    cluster::NodeProgress progress{map->epoch++, true, {}, {}};
    for (const auto& [id, shard] : map->shards) progress.completed[id] = shard.phase_epoch;
    advance_moves(*map, [&progress](std::string_view) { return &progress; });
  }
  return true;
}

bool run_cluster_message(std::string_view input) {
  const std::vector<std::string_view> words = split_fields(input);
  if (words[0] == cluster::Founding::kFoundingMessage) {
    const bool by_first = run_bootstrap("n1", "n2", words);
    return run_bootstrap("n2", "n1", words) || by_first;
  }
  if (words[0] == "map") return run_map(std::string(words.back()));
  return run_handshake(input);
}

Inputs cluster_message_samples() {
  Inputs samples = {join_fields({"founding", "1", "newborn", "12", "promised", "11"}),
                    join_fields({"founding", "1", "founded", "11", "replicas", "2", "founders", "3", "n1@a/b", "11",
                                 "n2", "12", "n3", "13"})};
  shake_hands([&samples](const std::string& message) { samples.push_back(message); });
  cluster::ClusterMap map = first_map({{{"n1", 11, "a"}, {"n2", 12, "b"}, {"n3", 13, "b"}}, 2}, three_nodes("n1"),
                                      cluster::ShardLayout::even(3));
  const auto add_map = [&] {
    const std::string bytes = map.encode();
    samples.push_back(join_fields({"map", bytes.substr(0, bytes.size() - sizeof(uint64_t))}));
    ++map.epoch;
  };
  add_map();
  CHECK(drain_node(map, "n1", [](std::string_view) { return true; }).ok());
  add_map();
  const cluster::NodeProgress idle;
  advance_moves(map, [&idle](std::string_view) { return &idle; });
  add_map();
  cluster::ShardLayout layout = map.layout;
  const auto add_layout = [&] {
    CHECK(set_layout(map, layout, [](std::string_view node) { return hash64(node); }).ok());
    add_map();
  };
  CHECK(layout.begin_split(1, std::nullopt).ok());
  add_layout();
  layout.begin_copying(kSlots / 2);
  add_layout();
  layout.enter(cluster::TransferPhase::kAcquired);
  layout.end_transfer();
  CHECK(layout.begin_merge(3, 2).ok());
  layout.enter(cluster::TransferPhase::kAcquired);
  add_layout();
  return samples;
}

}  // namespace

Target cluster_messages() { return {run_cluster_message, cluster_message_samples}; }

}  // namespace capstan::fuzz
