// Sits between the links and Peers, and lets a peer through once both sides have checked each other's data directory:
//
//   directory hello <shards> <disk> <RunHistory>    first on every link, from both sides
//   directory verdict current|outdated              the answer, if the numbers of shards agree
//   directory progress <RunProgress>                before other messages, whenever a journal has synced more
//
// So a peer knows a node's progress before it gets any vote or acknowledgement that rests on it. An outdated node
// exchanges only weak writes, and then rejoins (WriteHandover). Belongs to worker 0.
#pragma once

#include <map>
#include <memory>
#include <string>
#include <string_view>

#include "cluster/membership/run_history.h"
#include "cluster/net/links.h"

namespace capstan {

class HistoryFile;
class Node;
class WordReader;
class WriteHandover;

inline constexpr std::string_view kDirectoryMessage = "directory";

class PeerGate {
 public:
  explicit PeerGate(Node& node);
  ~PeerGate();

  // Returns the callbacks to give to the links.
  cluster::PeerLinks::Callbacks wrap(cluster::PeerLinks::Callbacks inner);
  // After recovery and before the links start. `trusted`: this directory is the best copy there is, however old.
  Result<> start(cluster::PeerLinks& links, uint64_t disk, bool trusted);
  // Any thread. Says how far this node's journals are durable. It precedes the messages that rely on that.
  void write_progress(resp::OutputBuffer& out) const;
  // Whether this node or the peer is outdated, so that only weak writes pass.
  bool in_handover(const std::string& name) { return handover_ || peers_[name].outdated; }
  void tick();

 private:
  enum class Stage : uint8_t { kAwaitsHello, kAwaitsVerdict, kOpen, kRefused };
  struct Peer {
    Stage stage = Stage::kAwaitsHello;
    uint64_t disk = 0;  // 0: unknown
    bool outdated = false;
  };

  void on_up(const std::string& name);
  void on_down(const std::string& name);
  void on_message(const std::string& name, std::span<const std::string_view> words);
  // These return false if the message is malformed.
  bool take_own_message(const std::string& name, Peer& peer, WordReader& in);
  bool take_hello(const std::string& name, Peer& peer, WordReader& in);
  bool take_verdict(const std::string& name, Peer& peer, std::string_view verdict);
  cluster::RunProgress own_progress() const;

  Node& node_;
  cluster::PeerLinks::Callbacks inner_;
  cluster::PeerLinks* links_ = nullptr;
  uint64_t disk_ = 0;
  const std::unique_ptr<HistoryFile> history_;
  std::unique_ptr<WriteHandover> handover_;  // once this node is known to be outdated
  std::map<std::string, Peer> peers_;
  uint64_t run_ = 0;  // 0: it could not be recorded
  int64_t next_save_ms_ = 0;
};

}  // namespace capstan
