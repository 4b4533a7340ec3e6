// The client side of CHANGEFEED. Failures throw.
#pragma once

#include <functional>
#include <stdexcept>
#include <string>
#include <vector>

#include "server/backup/format/feed_messages.h"

namespace capstan::backup {

// The error replies GAP and PROMOTED.
struct FeedGap : std::runtime_error {
  using runtime_error::runtime_error;
};
struct Promoted : std::runtime_error {
  using runtime_error::runtime_error;
};

// Runs a command, repeating it through failovers, and returns its string reply.
using Transport = std::function<std::string(const std::vector<std::string>&)>;
// Runs a command on one node after another, until `accept` returns true for a string reply.
using AskEachNode =
    std::function<void(const std::vector<std::string>&, const std::function<bool(const std::string&)>&)>;
using Progress = std::function<void(double fraction, const std::string& detail)>;
using Log = std::function<void(const std::string& line)>;

class FeedClient {
 public:
  explicit FeedClient(Transport transport, AskEachNode ask_each_node);

  const SlotTable& slot_table() const { return table_; }
  uint32_t shards() const { return table_.size(); }
  std::string call(const char* subcommand, ShardId shard, std::vector<std::string> arguments);
  FeedStatus status(ShardId shard);
  // Throws FeedGap if no replica that answers has the next changes.
  Frame read(ShardId shard, const FeedCursor& cursor, SlotRange slots = {});
  void promote() { transport_({"CAPSTAN", "PROMOTE"}); }

 private:
  Frame read_leader(ShardId shard, const FeedCursor& cursor, SlotRange slots);
  std::optional<Frame> read_other_replica(ShardId shard, const FeedCursor& cursor);
  bool has_settled(ShardId shard, const Clock& clock);

  Transport transport_;
  AskEachNode ask_each_node_;
  SlotTable table_;
  std::vector<std::string> routing_keys_{"0"};  // by shard
};

struct ReadOptions {
  int buffer_mb = 1024;     // for all shards together
  double buffer_hours = 0;  // the lease; 0: the tool's default
  int load_percent = 3;     // of one server thread, for snapshots

  void pause_after(const Frame& frame) const;
};

// Makes all replicas of all shards log their changes.
class Subscription {
 public:
  Subscription(FeedClient& source, std::string name, int64_t default_lease_ms, const ReadOptions& options);

  int64_t lease_ms() const { return lease_ms_; }
  // Starts or extends the lease. The source may drop changes from before `acknowledged_ms`.
  void renew(int64_t acknowledged_ms) { send(lease_ms_, acknowledged_ms); }
  void renew_if_due(int64_t acknowledged_ms);
  void cancel() { send(0, 0); }
  // Leaves it to the lease if the source cannot be reached.
  void try_cancel() noexcept;

 private:
  void send(int64_t lease_ms, int64_t acknowledged_ms);

  FeedClient& source_;
  const std::string name_;
  const int64_t lease_ms_;
  const ReadOptions options_;
  int64_t renewed_ms_ = 0;
};

}  // namespace capstan::backup
