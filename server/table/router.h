// Finds the shards that a request runs on, by a slot table. No other server code maps a request's keys to shards.
// It has no state besides the table. Each worker has one (TurnContext), and commands get it as Call::router.
#pragma once

#include <absl/functional/function_ref.h>

#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "cluster/map/slot_table.h"
#include "resp/writer.h"
#include "server/table/command.h"

namespace capstan {

class Gather;

inline constexpr std::string_view kCrossSlotError = "CROSSSLOT Keys in request don't hash to the same slot";

// One shard's part of a command whose replies are gathered (gather.h).
struct Part {
  ShardId shard = 0;
  std::vector<std::string_view> arguments;  // views into the command's
  std::vector<uint32_t> keys;               // Scope::kSplit: which of the command's keys, counted from 0
};

class Router {
 public:
  using Words = std::span<const std::string_view>;

  Router() = default;
  explicit Router(SlotTable table) : table_(std::move(table)) {}

  const SlotTable& table() const { return table_; }
  ShardId shard_of(std::string_view key) const { return table_.size() == 1 ? 0 : table_.shard_of(slot_of(key)); }

  // The key "#3" of a change feed's command stands for shard 3, which may be a spare one. nullopt: an ordinary key.
  static std::optional<ShardId> shard_named_by(std::string_view key);

  // What becomes of a request with keys in several shards.
  enum class Reach : uint8_t {
    kOneShard,  // it is split if it can be, and else refused, as in Redis Cluster
    kWeak,      // it is split if it can be, and else a transaction
    kStrong,    // it is a transaction, unless it only reads whole databases
    kOnce,      // it is a transaction even then: with STRONG ID, the replies of parts would not survive a split
  };
  struct Route {
    ShardId shard = 0;        // if there are no parts
    std::vector<Part> parts;  // of Scope::kEveryShard, in slot order
    bool spans = false;       // it is a transaction across shards, and `shard` is its home
  };
  // A command without keys runs on shard 0. The message of an error is for the client.
  Result<Route> route(const CommandSpec& spec, Words words, Reach reach) const;
  // What joins the replies of the parts. `random` is for Join::kPick.
  std::unique_ptr<Gather> gather_for(const CommandSpec& spec, const std::vector<Part>& parts, uint64_t random) const;
  // Returns nullopt if the command needs several shards.
  std::optional<ShardId> only_shard(const CommandSpec& spec, Words words, ShardId without_keys = 0) const {
    if (is_trivial(spec)) return 0;
    return spec.is(kReadsPatterns) && !patterns_stay(words) ? std::nullopt
                                                            : only_shard_of_many(spec, words, without_keys);
  }

  // Whether only_shard() is 0 whatever the arguments are.
  bool is_trivial(const CommandSpec& spec) const {
    return table_.size() == 1 && (spec.flags & kChangeFeed) == 0 && !spec.is(kSwapsDatabases);
  }

  // Routes the commands and the watched keys of a transaction.
  class TransactionRoute {
   public:
    explicit TransactionRoute(const Router& router) : router_(router) {}
    void add(const CommandSpec& spec, Words words);
    void add_key(std::string_view key) { add_shard(router_.shard_of(key), Use::kWatched); }
    // The home is the lowest shard that a command may write, or else reads. A repeated request with an ID has the same
    // one, whatever it watches.
    Result<Route> route(Reach reach) const;

   private:
    enum class Use : uint8_t { kWritten, kRead, kWatched };
    void add_shard(ShardId shard, Use use);

    const Router& router_;
    std::optional<std::pair<Use, ShardId>> home_;
    bool several_ = false;
    bool needs_locks_ = false;  // even if it names one shard
  };

  // Whether a script that is confined to `shard` may call the command.
  bool stays_in(ShardId shard, const CommandSpec& spec, Words words) const;
  // Whether every key that begins with `prefix` is in the shard of `key`.
  bool prefix_stays_with(std::string_view key, std::string_view prefix) const;

  // --- for the redirect port
  struct Location {
    Slot slot = 0;
    ShardId shard = 0;
  };
  // Returns nullopt if the command has no keys.
  std::optional<Location> locate_first_key(const CommandSpec& spec, Words words) const;
  // Limits the parts of a command of Scope::kEveryShard to some shards. A cursor moves on to the next of them.
  void narrow(const CommandSpec& spec, std::vector<Part>& parts, absl::FunctionRef<bool(ShardId)> keeps) const;
  // The reply of a command for which narrow() has left no part.
  static void reply_without_shards(const CommandSpec& spec, resp::Writer writer);

 private:
  std::optional<ShardId> only_shard_of_many(const CommandSpec& spec, Words words, ShardId without_keys) const;
  bool patterns_stay(Words words) const;
  std::vector<Part> split(const CommandSpec& spec, Words words) const;
  std::vector<Part> to_every_shard(const CommandSpec& spec, Words words) const;

  SlotTable table_;
};

}  // namespace capstan
