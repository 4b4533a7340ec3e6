// Finds the shards that a request runs on, by a slot table. No other server code maps a request's keys to shards.
// It has no state besides the table. Each worker has one (TurnContext), and commands get it as Call::router.
#pragma once

#include <absl/functional/function_ref.h>

#include <map>
#include <memory>
#include <optional>
#include <span>
#include <string_view>
#include <utility>
#include <vector>

#include "cluster/map/slot_table.h"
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

  struct Route {
    ShardId shard = 0;        // if there are no parts
    std::vector<Part> parts;  // of Scope::kEveryShard, in slot order
  };
  // A command without keys runs on shard 0. The message of an error is for the client.
  Result<Route> route(const CommandSpec& spec, Words words) const;
  // What joins the replies of the parts. `random` is for Join::kPick.
  std::unique_ptr<Gather> gather_for(const CommandSpec& spec, const std::vector<Part>& parts, uint64_t random) const;
  // Returns nullopt if the command needs several shards.
  std::optional<ShardId> only_shard(const CommandSpec& spec, Words words) const {
    return table_.size() == 1 ? 0 : only_shard_of_many(spec, words, 0);
  }

  // Finds the one shard of a transaction's commands and watched keys.
  class TransactionRoute {
   public:
    explicit TransactionRoute(const Router& router) : router_(router) {}
    void add(const CommandSpec& spec, Words words);
    void add_key(std::string_view key) { add_shard(router_.shard_of(key)); }
    // Returns nullopt if the transaction needs several shards.
    std::optional<ShardId> shard() const { return several_ ? std::nullopt : std::optional(first_.value_or(0)); }

   private:
    void add_shard(std::optional<ShardId> shard);

    const Router& router_;
    std::optional<ShardId> first_;
    bool several_ = false;
  };

  // Whether a script that runs on `shard` may call the command.
  bool stays_in(ShardId shard, const CommandSpec& spec, Words words) const;
  // Whether every key that begins with `prefix` is in the shard of `key`.
  bool prefix_stays_with(std::string_view key, std::string_view prefix) const;
  // The positions of the keys, by their shard.
  std::map<ShardId, std::vector<size_t>> group_by_shard(std::span<const std::string> keys) const;

  // --- for the redirect port
  struct Location {
    Slot slot = 0;
    ShardId shard = 0;
  };
  // Returns nullopt if the command has no keys.
  std::optional<Location> locate_first_key(const CommandSpec& spec, Words words) const;
  // Limits the parts of a command of Scope::kEveryShard to some shards. A cursor moves on to the next of them.
  void narrow(const CommandSpec& spec, std::vector<Part>& parts, absl::FunctionRef<bool(ShardId)> keeps) const;

 private:
  std::optional<ShardId> only_shard_of_many(const CommandSpec& spec, Words words, ShardId without_keys) const;
  std::vector<Part> split(const CommandSpec& spec, Words words) const;
  std::vector<Part> to_every_shard(const CommandSpec& spec, Words words) const;

  SlotTable table_;
};

}  // namespace capstan
