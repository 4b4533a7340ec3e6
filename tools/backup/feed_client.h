// The client side of CHANGEFEED. Failures throw.
#pragma once

#include <functional>
#include <set>
#include <stdexcept>
#include <string>
#include <vector>

#include "formats/feed/status_reply.h"
#include "tools/connection/reply_error.h"

namespace capstan::backup {

using tools::ErrorKind;
using tools::ReplyError;

// The error replies GAP and PROMOTED.
struct FeedGap : std::runtime_error {
  using runtime_error::runtime_error;
  // The source has lost writes that the reader has, so the reader may have their only copy.
  bool is_older_state() const { return tools::kind_of_error(what()) == tools::ErrorKind::kOlderState; }
};
struct Promoted : std::runtime_error {
  using runtime_error::runtime_error;
};

// A split or merge has come between two steps that need the same slot table.
struct TableChanged : std::runtime_error {
  TableChanged() : runtime_error("shards have just been split or merged; run the command again") {}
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

  // As of the construction, or of the last attempt of with_current_table().
  const SlotTable& slot_table() const { return table_; }
  // Asks the cluster, and leaves slot_table() as it is.
  SlotTable current_table() { return status_reply("").table(); }
  // Updates slot_table() and calls `step`. Repeats both after TableChanged.
  void with_current_table(const std::function<void()>& step);
  // Throws TableChanged unless the shard's leader has this table. Then no split or merge has touched the shard between
  // the time when the table was read and the shard's last reply.
  void require_table(const SlotTable& table, ShardId shard);

  // Throws TableChanged if the shard has been deleted.
  std::string call(const char* subcommand, ShardId shard, std::vector<std::string> arguments);
  FeedStatus status(ShardId shard) { return status_reply(address_of(shard)).feed; }
  FeedDetails details(ShardId shard);
  bool is_retired(ShardId shard) { return status_reply(address_of(shard)).is_retired; }
  // Throws FeedGap if no replica that answers has the next changes.
  Frame read(ShardId shard, const FeedCursor& cursor, SlotRange slots = {});
  // Reads with a cursor that has no clock. Throws TableChanged unless the table holds at the frame.
  Frame read_first(const SlotTable& table, ShardId shard, const FeedCursor& cursor = {}, SlotRange slots = {});
  // An empty frame at the present for each shard of slot_table(), by ascending id. Throws TableChanged.
  std::vector<Frame> read_present();
  // Splits and merges wait for as long as this is called often. A failover or a pause can still let one through.
  void delay_handovers(const SlotTable& table);
  // The clock of one node's replica, which may have weak writes that the leader lacks.
  static Clock replica_clock(const Transport& node, ShardId shard);
  void promote() { transport_({"CAPSTAN", "PROMOTE"}); }

 private:
  static std::string address_of(ShardId shard) { return '#' + std::to_string(shard); }
  std::string call_at(const char* subcommand, const std::string& address, std::vector<std::string> arguments);
  StatusReply status_reply(const std::string& address);
  Frame read_leader(ShardId shard, const FeedCursor& cursor, SlotRange slots);
  std::optional<Frame> read_other_replica(ShardId shard, const FeedCursor& cursor);
  bool has_settled(ShardId shard, const Clock& clock);

  Transport transport_;
  AskEachNode ask_each_node_;
  SlotTable table_;
  int64_t delayed_ms_ = 0;
};

struct ReadOptions {
  int buffer_mb = 1024;     // for all shards together
  double buffer_hours = 0;  // the lease; 0: the tool's default
  int load_percent = 0;     // of one server thread, for snapshots; 0: it rises during a copy
  mutable int64_t copy_began_us = 0;
  mutable int64_t resumed_us = 0;

  void pause_after(const Frame& frame) const;
};

// Makes all replicas of all shards log their changes. A new shard inherits the subscription, and a retired shard is
// kept until the subscription ends there.
class Subscription {
 public:
  Subscription(FeedClient& source, std::string name, int64_t default_lease_ms, const ReadOptions& options);

  int64_t lease_ms() const { return lease_ms_; }
  // Starts or extends the lease at the shards that own slots now, and at those that the reader is still `reading`.
  // The source may drop changes from before `acknowledged_ms`.
  void renew(int64_t acknowledged_ms, const std::vector<ShardId>& reading = {});
  void renew_if_due(int64_t acknowledged_ms, const std::vector<ShardId>& reading = {});
  // Ends the subscription at the shards that the previous call found retired.
  // Precondition: since that call, the reader has caught up with all feeds and has stored their handovers.
  void release_retired();
  void cancel();
  // Leaves it to the lease if the source cannot be reached.
  void try_cancel() noexcept;

 private:
  void send(const SlotTable& table, ShardId shard, int64_t lease_ms, int64_t acknowledged_ms);

  FeedClient& source_;
  const std::string name_;
  const int64_t lease_ms_;
  const ReadOptions options_;
  int64_t renewed_ms_ = 0;
  std::set<ShardId> retired_;  // found by the last release_retired()
  std::set<ShardId> released_;
};

}  // namespace capstan::backup
