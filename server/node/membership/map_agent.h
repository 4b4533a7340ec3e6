// Agrees on the cluster map and spreads it. The map is one value in a reserved database of shard 0, so that shard's
// Raft group orders its changes. Any node may propose the successor of its map; the leader accepts it if that was the
// latest. The leader also advances moves (cluster/map/move_planner.h), splits and merges. Only committed maps are sent
// and stored.
//
//   map 1 is <map>
//   map 1 propose <map>                                        to the leader of shard 0
//   map 1 status <cluster id> <joined> <disk> <NodeProgress>   to all peers, when it changes
//
// No I/O of its own. Belongs to the worker of shard 0.
#pragma once

#include <deque>
#include <functional>
#include <map>

#include "base/random.h"
#include "cluster/map/move_planner.h"
#include "cluster/membership/map_changes.h"

namespace capstan {

class Executor;
class ShardSet;
class TransferDriver;

inline constexpr std::string_view kMapMessage = "map";
inline constexpr std::string_view kMapMessageVersion = "1";

class MapAgent {
 public:
  struct Host {
    std::function<void(const std::string& node, std::string_view messages)> send;
    // Stores a newer map and puts it into effect. If that fails, the map is offered again later.
    std::function<bool(const cluster::MapSnapshot&)> adopt;
  };
  // It runs again whenever another change has come first.
  using Edit = std::function<Result<>(cluster::ClusterMap&, const cluster::IsUp&)>;
  // The message of an error is ready to be replied.
  using Done = std::function<void(const Result<>&)>;

  // `executor` outlives the agent. `seed` differs at every start.
  MapAgent(Executor& executor, std::string me, consensus::PeerId disk, Host host, uint64_t seed);

  // nullptr until the first one has been adopted.
  const cluster::MapSnapshot& map() const { return map_; }
  // Whether this node has the map that the leader of shard 0 has reported last.
  bool has_latest_map();
  // Adopts a committed map if it is newer. kInvalid: it is another cluster's.
  Result<> offer(cluster::ClusterMap offered);
  // Success means that the change has committed, and that the connected nodes have had time to adopt it.
  // Waiting changes with the same `identity`, if they have one, are made once.
  void change(Edit edit, int64_t timeout_ms, Done done, std::string identity = {});

  // For an Edit: see cluster::set_layout().
  Result<> set_layout(cluster::ClusterMap& map, const cluster::ShardLayout& layout) const;

  // The first leaves NodeProgress::transfer as it is, which the second sets.
  void set_own_progress(cluster::NodeProgress progress);
  void set_own_report(const cluster::TransferReport& report) { progress_.transfer = report; }
  // These return nullptr and kNoPeer unless the node is a connected member that has reported.
  const cluster::NodeProgress* progress_of(std::string_view node) const;
  consensus::PeerId disk_of(std::string_view node) const;

  void peer_connected(const std::string& node);
  void peer_lost(const std::string& node) { peers_.erase(node); }
  Result<> receive(const std::string& node, std::span<const std::string_view> words);
  // Every few milliseconds.
  void tick();

 private:
  struct Peer {
    cluster::Epoch joined = 0;  // 0: it has not reported
    consensus::PeerId disk = consensus::kNoPeer;
    cluster::NodeProgress progress;
    cluster::Epoch sent_epoch = 0;
    bool has_our_status = false;
  };
  struct Request {
    uint64_t id;
    Edit edit;
    std::string identity;
    std::vector<Done> waiters;
    int64_t deadline_ms;
    int64_t retry_ms = 0;
    cluster::Epoch proposed = 0;   // 0: never
    cluster::Epoch committed = 0;  // at or before; 0: not yet
  };

  const Peer* reporting_peer(std::string_view node) const;
  void adopt_newest();
  cluster::ClusterMap successor() const;
  bool leads_with_latest_map();
  void advance_map();
  bool advance_transfer(cluster::ClusterMap& next);
  void consider(const cluster::ClusterMap& proposal);
  void write(const cluster::ClusterMap& next);
  std::optional<Result<>> advance(Request& request);
  Result<> propose(Request& request);
  void send_map(const std::string& node, std::string_view kind, const cluster::ClusterMap& sent) const;
  void spread_map();
  void spread_status();

  ShardSet& shards_;
  TransferDriver& transfers_;
  const std::string me_;
  const consensus::PeerId disk_;
  const Host host_;
  Random random_;
  cluster::MapSnapshot map_;
  cluster::MapSnapshot newest_;                     // differs from map_ while it cannot be stored
  int64_t adopted_ms_ = 0;                          // or tried to
  std::map<std::string, Peer, std::less<>> peers_;  // the connected ones
  std::deque<Request> requests_;
  cluster::NodeProgress progress_;
  cluster::NodeProgress reported_;
  int64_t reported_ms_ = 0;
  // As the leader.
  uint64_t read_term_ = 0;      // in which it has read the map from the shard
  uint64_t written_index_ = 0;  // of a map that it has not read back yet
  int64_t moves_paused_until_ms_ = 0;
};

}  // namespace capstan
