#include "tools/backup/feed_client.h"

#include <algorithm>
#include <cmath>

#include "base/clock.h"
#include "tools/backup/interrupt.h"

namespace capstan::backup {
namespace {

template <typename Message>
Message parse_feed_reply(const std::string& reply) {
  std::optional<Message> message = from_bytes<Message>(reply);
  if (!message) throw std::runtime_error("cannot read the server's reply: use the capstan-admin of its version");
  return std::move(*message);
}

}  // namespace

FeedClient::FeedClient(Transport transport, AskEachNode ask_each_node)
    : transport_(std::move(transport)), ask_each_node_(std::move(ask_each_node)) {
  table_ = current_table();
}

// --- the slot table

// The nodes adopt a new table one after another.
void FeedClient::with_current_table(const std::function<void()>& step) {
  constexpr int kAttempts = 600;
  for (int attempt = 1;; ++attempt) {
    try {
      table_ = current_table();
      return step();
    } catch (const TableChanged&) {
      if (attempt == kAttempts) throw;
    }
    interruptible_sleep(std::chrono::milliseconds(100));
  }
}

// A leader answers no CHANGEFEED command from before a handover until it has the new table.
void FeedClient::require_table(const SlotTable& table, ShardId shard) {
  if (status_reply(address_of(shard)).table().epoch() != table.epoch()) throw TableChanged();
}

// --- commands

std::string FeedClient::call(const char* subcommand, ShardId shard, std::vector<std::string> arguments) {
  return call_at(subcommand, address_of(shard), std::move(arguments));
}

std::string FeedClient::call_at(const char* subcommand, const std::string& address,
                                std::vector<std::string> arguments) {
  arguments.insert(arguments.begin(), {"CHANGEFEED", subcommand, address});
  try {
    return transport_(arguments);
  } catch (const ReplyError& error) {
    if (error.is(ErrorKind::kNoSuchShard)) throw TableChanged();
    throw;
  }
}

// The empty key lies in shard 0.
StatusReply FeedClient::status_reply(const std::string& address) {
  return parse_feed_reply<StatusReply>(call_at("STATUS", address, {}));
}

FeedDetails FeedClient::details(ShardId shard) {
  return parse_feed_reply<FeedDetails>(call("STATUS", shard, {"DETAILS"}));
}

// A leader that has joined or had a state transfer lacks the changes from before that.
Frame FeedClient::read(ShardId shard, const FeedCursor& cursor, SlotRange slots) try {
  return read_leader(shard, cursor, slots);
} catch (const FeedGap&) {
  if (std::optional<Frame> frame = read_other_replica(shard, cursor)) return std::move(*frame);
  throw;
} catch (const TableChanged&) {
  if (cursor.clock.empty()) throw;
  throw FeedGap("GAP shard " + std::to_string(shard) + " has been merged and deleted");
}

Frame FeedClient::read_first(const SlotTable& table, ShardId shard, const FeedCursor& cursor, SlotRange slots) {
  Frame frame = read(shard, cursor, slots);
  require_table(table, shard);
  return frame;
}

std::vector<Frame> FeedClient::read_present() {
  std::vector<Frame> frames;
  for (const ShardId shard : table_.ids()) frames.push_back(read_first(table_, shard));
  return frames;
}

// A shard does not hand over while it serves a snapshot, and this one is empty.
void FeedClient::delay_handovers(const SlotTable& table) {
  constexpr int64_t kIntervalMs = 1000;
  if (monotonic_ms() - delayed_ms_ < kIntervalMs) return;
  for (const ShardId shard : table.ids()) {
    try {
      read_leader(shard, {{}, SnapshotPosition{kDatabases}}, {});
    } catch (const TableChanged&) {
      continue;  // the caller finds the handover in the feeds
    } catch (const ReplyError& error) {
      if (!error.is(ErrorKind::kDamaged)) throw;
    }
  }
  delayed_ms_ = monotonic_ms();
}

std::optional<Frame> FeedClient::read_other_replica(ShardId shard, const FeedCursor& cursor) {
  std::optional<Frame> found;
  ask_each_node_({"CONSISTENCY", "LOCAL", "CHANGEFEED", "HISTORY", address_of(shard), to_bytes(cursor)},
                 [&](const std::string& reply) {
                   auto frame = parse_feed_reply<Frame>(reply);
                   if (!frame.transactions.empty() && has_settled(shard, frame.next.clock)) found = std::move(frame);
                   return found.has_value();
                 });
  return found;
}

Clock FeedClient::replica_clock(const Transport& node, ShardId shard) {
  const std::string reply =
      node({"CONSISTENCY", "LOCAL", "CHANGEFEED", "HISTORY", address_of(shard), to_bytes(FeedCursor())});
  return parse_feed_reply<Frame>(reply).next.clock;
}

// A follower may have weak writes that are still on their way to the leader.
bool FeedClient::has_settled(ShardId shard, const Clock& clock) {
  constexpr int kAttempts = 50;
  for (int attempt = 0; attempt < kAttempts; ++attempt) {
    if (read_leader(shard, {}, {}).next.clock.covers(clock)) return true;
    interruptible_sleep(std::chrono::milliseconds(100));
  }
  return false;
}

Frame FeedClient::read_leader(ShardId shard, const FeedCursor& cursor, SlotRange slots) {
  throw_if_interrupted();
  return parse_feed_reply<Frame>(
      call("READ", shard, {to_bytes(cursor), std::to_string(slots.first), std::to_string(slots.end)}));
}

// --- subscriptions

void ReadOptions::pause_after(const Frame& frame) const {
  constexpr int64_t kLongestPauseUs = 500'000;  // changes pile up meanwhile
  constexpr int64_t kNewCopyAfterUs = 60'000'000;
  if (frame.snapshot_us == 0) return;
  const int64_t now_us = monotonic_ns() / 1000;
  const auto used_us = static_cast<int64_t>(frame.snapshot_us);
  if (copy_began_us == 0 || now_us - resumed_us > kNewCopyAfterUs) copy_began_us = resumed_us = now_us - used_us;
  // A short copy goes unnoticed at a small share. A long one must hurry, because all writes cost more until it ends.
  const int64_t seconds = (now_us - copy_began_us) / 1'000'000;
  const int64_t percent = load_percent != 0 ? load_percent : std::clamp<int64_t>(seconds, 3, 25);
  // The time spent on the disk, the network and in this program counts as a pause.
  resumed_us = std::clamp(resumed_us + used_us * 100 / percent, now_us, now_us + kLongestPauseUs);
  interruptible_sleep(std::chrono::microseconds(resumed_us - now_us));
}

Subscription::Subscription(FeedClient& source, std::string name, int64_t default_lease_ms, const ReadOptions& options)
    : source_(source),
      name_(std::move(name)),
      lease_ms_(options.buffer_hours > 0 ? std::llround(options.buffer_hours * 3'600'000) : default_lease_ms),
      options_(options) {}

void Subscription::renew(int64_t acknowledged_ms, const std::vector<ShardId>& reading) {
  const SlotTable table = source_.current_table();
  for (const ShardId shard : table.open_ids()) {
    if (table.contains(shard) || std::ranges::contains(reading, shard)) send(table, shard, lease_ms_, acknowledged_ms);
  }
  renewed_ms_ = monotonic_ms();
}

void Subscription::renew_if_due(int64_t acknowledged_ms, const std::vector<ShardId>& reading) {
  constexpr int64_t kRenewalIntervalMs = 10'000;
  if (monotonic_ms() - renewed_ms_ >= std::min(kRenewalIntervalMs, lease_ms_ / 4)) renew(acknowledged_ms, reading);
}

// The other spare shard is the target of a running split.
void Subscription::release_retired() try {
  const SlotTable table = source_.current_table();
  for (const ShardId shard : retired_) send(table, shard, 0, 0);
  released_.merge(retired_);
  for (const ShardId shard : table.open_ids()) {
    if (!table.contains(shard) && !released_.contains(shard) && source_.is_retired(shard)) retired_.insert(shard);
  }
} catch (const TableChanged&) {
  return;  // the next call finds the other shards
}

// A split may pass the subscription on meanwhile.
void Subscription::cancel() {
  for (SlotTable table = source_.current_table();;) {
    for (const ShardId shard : table.open_ids()) send(table, shard, 0, 0);
    const SlotTable::Epoch before = table.epoch();
    table = source_.current_table();
    if (table.epoch() == before) return;
  }
}

void Subscription::try_cancel() noexcept try { cancel(); } catch (const std::exception&) {
  return;
}

void Subscription::send(const SlotTable& table, ShardId shard, int64_t lease_ms, int64_t acknowledged_ms) try {
  const int64_t bytes = (int64_t{options_.buffer_mb} << 20) / table.size();
  source_.call("SUBSCRIBE", shard,
               {name_, std::to_string(lease_ms), std::to_string(bytes), std::to_string(acknowledged_ms)});
} catch (const TableChanged&) {
  return;  // the shard is gone, and a reader that needs it finds a gap
}

}  // namespace capstan::backup
