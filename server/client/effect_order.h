// Makes the effects of a pipeline visible in its order. A shard keeps the order of one client's commands, and a worker
// that of its publications. Between these paths, a command with an effect waits until the earlier ones are answered.
// A read waits only for a script of another shard, which may turn out to write its keys. Belongs to a connection.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "server/process/error_table.h"
#include "server/table/level.h"

namespace capstan {

class EffectOrder {
 public:
  // A target is a shard's id, or one of these.
  static constexpr uint32_t kSeveralShards = UINT32_MAX - 3;
  static constexpr uint32_t kChannels = UINT32_MAX - 2;
  static constexpr uint32_t kServer = UINT32_MAX - 1;

  struct Step {
    uint32_t target = kServer;
    Level level = Level::kStrong;
    bool has_effect = false;
    int64_t timeout_ms = 0;
  };

  // CONSISTENCY ORDER: whether writes to different shards keep their order. nullopt: as `pipeline-order` says.
  std::optional<bool> across_shards;

  // False: no command has to wait.
  bool is_active() const { return shard_ != kNoShard || on_channels_; }

  // `by_default`: the value of across_shards that the node's directive gives.
  bool must_wait(const Step& next, bool by_default) {
    const bool may_meet_script = has_script_ && next.target != shard_ && next.target <= kSeveralShards;
    holding_ = (next.has_effect || may_meet_script) && conflicts(next, across_shards.value_or(by_default));
    return holding_;
  }
  // The command has become outstanding. `may_publish`: it is a script, or may cause keyspace notifications.
  void add(const Step& step, bool may_publish, bool is_script = false) {
    has_script_ |= is_script;
    if (step.target == kChannels) on_channels_ = true;
    if (step.target > kSeveralShards) return;
    shard_ = shard_ == kNoShard || shard_ == step.target ? step.target : kSeveralShards;
    if (may_publish) publishing_levels_ |= bit(step.level);
  }
  // All commands have been answered.
  void clear() {
    shard_ = kNoShard;
    on_channels_ = holding_ = has_script_ = false;
    publishing_levels_ = 0;
  }

  // --- unavailable shards
  // The commands that were held behind a timeout have waited as long. Those for the same shard get the same error at
  // once, or each would wait for its own timeout in turn. `held_bytes`: the input that is waiting.
  void note_reply(const Step& step, std::string_view reply, size_t held_bytes) {
    if (!holding_ || step.target >= kSeveralShards || classify_reply(reply).cause != ErrorClass::Cause::kShardDown)
      return;
    if (refusal(step).empty()) refusals_.push_back({step, std::string(reply), held_bytes});
  }
  bool has_refusals() const { return !refusals_.empty(); }
  // The reply for such a command; empty for any other.
  std::string_view refusal(const Step& next) const {
    const auto found = std::find_if(refusals_.begin(), refusals_.end(), [&next](const Refusal& earlier) {
      return next.target == earlier.step.target && next.level == earlier.step.level &&
             next.timeout_ms <= earlier.step.timeout_ms;
    });
    return found == refusals_.end() ? std::string_view() : found->reply;
  }
  void input_consumed(size_t bytes) {
    for (Refusal& each : refusals_) each.held_bytes -= std::min(each.held_bytes, bytes);
    std::erase_if(refusals_, [](const Refusal& each) { return each.held_bytes == 0; });
  }

 private:
  static constexpr uint32_t kNoShard = UINT32_MAX;
  struct Refusal {
    Step step;
    std::string reply;
    size_t held_bytes;
  };

  static unsigned bit(Level level) { return 1u << static_cast<unsigned>(level); }
  bool conflicts(const Step& next, bool orders_shards) const {
    if (next.target == kChannels) return shard_ != kNoShard;
    if (on_channels_ || shard_ == kNoShard) return on_channels_;
    if (next.target == kServer) return true;
    // Each level may run on another node, which publishes the command's messages.
    if ((publishing_levels_ & ~bit(next.level)) != 0) return true;
    return orders_shards && (shard_ != next.target || shard_ == kSeveralShards);
  }

  // Of the outstanding commands.
  uint32_t shard_ = kNoShard;
  bool on_channels_ = false;
  bool has_script_ = false;
  unsigned publishing_levels_ = 0;

  bool holding_ = false;  // a command waits for them
  std::vector<Refusal> refusals_;
};

}  // namespace capstan
