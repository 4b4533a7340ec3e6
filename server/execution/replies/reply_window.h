// Flow control for large replies. It counts the bytes that a worker has computed but that have not reached their
// connection: held for a commit or a quorum, or in transit to another worker or node. While a count exceeds the window,
// the commands that would add to it wait in its WaitingLine, each with the size of its client's last large reply.
//
// Small replies are not counted, because a connection has a limited number outstanding.
//
// Forwarded writes are also paced, because their answers share a link with their Raft entries. A connection may have
// kBurstBytes of entries under way, plus the bytes that arrived in about the last half second. So a slow link gets a
// short queue, and on a fast link the limit doubles with each acknowledgement. Belongs to the worker.
#pragma once

#include <absl/container/flat_hash_map.h>
#include <absl/container/node_hash_map.h>
#include <absl/functional/function_ref.h>

#include <deque>
#include <map>
#include <memory>

#include "base/link_speed.h"
#include "server/execution/task.h"
#include "server/memory/waiting_line.h"

namespace capstan {

// Follows a large answer to another node, which returns the total once it has read that far:
//   window 1 <shard> sent|received <total bytes>
// While its connections have no room for large replies, that node says so first, and takes it back later:
//   window 1 <shard> holders <connections with unsent replies>
//   window 1 <shard> full <percent of the share in use>|0
// When large replies wait for a client's first call, it asks for that call to run nevertheless:
//   window 1 <shard> turn <client>
// While one client has too many unsent replies, its calls wait (paused_clients.h):
//   window 1 <shard> pause|resume <client>
inline constexpr std::string_view kWindowMessage = "window";

class ReplyWindow {
 public:
  static constexpr size_t kLargeReplyBytes = 8 << 10;
  static constexpr size_t kWindowBytes = 4 << 20;
  static constexpr size_t kLargeEntryBytes = 256;
  static constexpr size_t kBurstBytes = 256 << 10;

  // A worker of this node or, if remote, another node.
  struct Destination {
    unsigned number;
    bool remote;
  };
  struct Release {
    ReplyWindow* window;
    uint64_t client;
    size_t bytes;
    void operator()(size_t* held) const { window->release(*held, client, bytes); }
  };
  // Counts a held reply until it is destroyed.
  using Hold = std::unique_ptr<size_t, Release>;

  struct Pace {
    size_t under_way = 0;
    LinkSpeed speed;
  };
  struct Arrive {
    size_t bytes;
    void operator()(Pace* pace) const {
      pace->under_way -= bytes;
      pace->speed.note_arrival(bytes);
    }
  };
  // Counts a Raft entry as under way until it is destroyed.
  using PacedEntry = std::unique_ptr<Pace, Arrive>;

  // No command of this node has to wait.
  bool is_open() const { return total_ < kWindowBytes; }
  bool admits(const Task& task) const {
    if (has_resumable() && clients_.contains(task.reply_to.client)) return false;  // others have waited longer
    if (!paces_.empty() && exceeds_pace(task)) return false;
    return is_open() || (!is_held_full(task) && in_transit(destination_of(task)) < kWindowBytes);
  }

  // The large replies that are held or in transit: all of them, and one client's.
  size_t bytes() const { return total_; }
  size_t bytes_of(uint64_t client) const;

  Hold hold(const ClientShard& key, Level level, size_t bytes);
  // Returns the total for the destination to acknowledge.
  uint64_t sent(Destination to, uint64_t client, size_t bytes);
  // Returns a total that follows everything that was sent so far.
  uint64_t next_total(Destination to) { return ++in_transit_[{to.number, to.remote}].sent; }
  // Whether the destination has acknowledged that total, or a later one.
  bool has_arrived(Destination at, uint64_t total) const;
  size_t in_transit(Destination to) const;
  size_t in_transit_to_workers() const;
  // UINT64_MAX acknowledges everything, as after a lost link.
  void acknowledged(Destination by, uint64_t total);

  PacedEntry pace(const ClientShard& key, size_t bytes);
  // Keeps a committed entry until the calling node acknowledges a later total. Returns the total to send now, or 0.
  uint64_t committed(unsigned node, PacedEntry entry);
  // Call it about ten times a second.
  void age_paces();

  // The task is the first of its queue, and is not admitted.
  void wait(const Task& task);
  bool has_resumable() const { return released_ && has_waiters_; }
  // Calls `run` for waiting queues as long as they are admitted.
  void resume(absl::FunctionRef<void(const ClientShard&)> run);

 private:
  struct Count {
    size_t bytes = 0;
    WaitingLine<ClientShard> waiters;
  };
  struct SentReply {
    uint64_t total;  // Transit::sent with this reply
    uint64_t client;
    size_t bytes;
  };
  struct ClientUse {
    size_t bytes = 0;  // held or in transit
    size_t last_reply_bytes = 0;
  };
  struct Transit {
    uint64_t sent = 0;
    uint64_t arrived = 0;
    std::deque<SentReply> replies;
    Count unacknowledged;
    std::deque<std::pair<uint64_t, PacedEntry>> entries;  // each with `sent` at its commit
    size_t unannounced = 0;                               // bytes of entries since committed() returned a total
  };

  bool exceeds_pace(const Task& task) const;
  static Destination destination_of(const Task& task) {
    return {task.remote ? task.remote->node : task.reply_to.worker, task.remote.has_value()};
  }
  bool is_held_full(const Task& task) const;
  void charge(size_t& count, uint64_t client, size_t bytes);
  void release(size_t& count, uint64_t client, size_t bytes);

  size_t total_ = 0;
  bool released_ = false;
  // By level too, so that STRONG replies that wait for a majority delay no weak command.
  std::map<std::pair<ShardId, Level>, Count> held_;
  absl::node_hash_map<ClientShard, Pace> paces_;  // outlives the entries in in_transit_
  std::map<std::pair<unsigned, bool>, Transit> in_transit_;
  bool has_waiters_ = false;
  absl::flat_hash_map<uint64_t, ClientUse> clients_;  // those that have had a large reply lately
};

}  // namespace capstan
