#include "server/tools/backup/feed_client.h"

#include <cmath>

#include "base/clock.h"
#include "server/tools/backup/interrupt.h"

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
  table_ = SlotTable::even(status(0).shards);
  routing_keys_.assign(shards(), "");
  for (uint32_t found = 0, candidate = 0; found < shards(); ++candidate) {
    const std::string key = std::to_string(candidate);
    found += std::exchange(routing_keys_[table_.shard_of(slot_of(key))], key).empty();
  }
}

std::string FeedClient::call(const char* subcommand, ShardId shard, std::vector<std::string> arguments) {
  arguments.insert(arguments.begin(), {"CHANGEFEED", subcommand, routing_keys_[shard]});
  return transport_(arguments);
}

FeedStatus FeedClient::status(ShardId shard) { return parse_feed_reply<FeedStatus>(call("STATUS", shard, {})); }

// A leader that has joined or had a state transfer lacks the changes from before that.
Frame FeedClient::read(ShardId shard, const FeedCursor& cursor, SlotRange slots) try {
  return read_leader(shard, cursor, slots);
} catch (const FeedGap&) {
  if (std::optional<Frame> frame = read_other_replica(shard, cursor)) return std::move(*frame);
  throw;
}

std::optional<Frame> FeedClient::read_other_replica(ShardId shard, const FeedCursor& cursor) {
  std::optional<Frame> found;
  ask_each_node_({"CONSISTENCY", "LOCAL", "CHANGEFEED", "HISTORY", routing_keys_[shard], to_bytes(cursor)},
                 [&](const std::string& reply) {
                   auto frame = parse_feed_reply<Frame>(reply);
                   if (!frame.transactions.empty() && has_settled(shard, frame.next.clock)) found = std::move(frame);
                   return found.has_value();
                 });
  return found;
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

void ReadOptions::pause_after(const Frame& frame) const {
  constexpr int64_t kLongestPauseUs = 500'000;  // changes pile up meanwhile
  const int64_t pause_us = static_cast<int64_t>(frame.snapshot_us) * (100 - load_percent) / load_percent;
  interruptible_sleep(std::chrono::microseconds(std::min(pause_us, kLongestPauseUs)));
}

Subscription::Subscription(FeedClient& source, std::string name, int64_t default_lease_ms, const ReadOptions& options)
    : source_(source),
      name_(std::move(name)),
      lease_ms_(options.buffer_hours > 0 ? std::llround(options.buffer_hours * 3'600'000) : default_lease_ms),
      options_(options) {}

void Subscription::renew_if_due(int64_t acknowledged_ms) {
  constexpr int64_t kRenewalIntervalMs = 10'000;
  if (monotonic_ms() - renewed_ms_ >= std::min(kRenewalIntervalMs, lease_ms_ / 4)) renew(acknowledged_ms);
}

void Subscription::try_cancel() noexcept try { cancel(); } catch (const std::exception&) {
  return;
}

void Subscription::send(int64_t lease_ms, int64_t acknowledged_ms) {
  const int64_t bytes = (int64_t{options_.buffer_mb} << 20) / source_.shards();
  for (ShardId shard = 0; shard < source_.shards(); ++shard) {
    source_.call("SUBSCRIBE", shard,
                 {name_, std::to_string(lease_ms), std::to_string(bytes), std::to_string(acknowledged_ms)});
  }
  renewed_ms_ = monotonic_ms();
}

}  // namespace capstan::backup
