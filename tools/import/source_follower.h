// Applies a source's replication stream to the target. A command is translated and sent. If the target lacks or refuses
// it, or its keys lie in several shards, the keys that it wrote are copied from the source instead (stale_keys.h).
#pragma once

#include "cluster/map/slot_table.h"
#include "tools/import/command_keys.h"
#include "tools/import/early_release.h"
#include "tools/import/import_target.h"
#include "tools/import/source_keys.h"
#include "tools/import/stale_keys.h"

namespace capstan::tools {

// The source has changed keys that the command does not name, as with TRIMSLOTS.
struct SnapshotNeeded : std::runtime_error {
  using runtime_error::runtime_error;
};

struct FollowOptions {
  bool merge = false;
  bool skip_unsupported = false;
  bool is_from_valkey = false;
};

class SourceFollower {
 public:
  // Only asks the target. The references outlive the object.
  SourceFollower(ImportTarget& target, ExpiryHold& hold, const FollowOptions& options);

  // With --merge, the snapshot's keys must be added to it.
  SourceKeys& source_keys() { return source_keys_; }
  // The source's snapshot has been loaded, and its commands begin in that database.
  void begin(RedisSource& source, uint64_t database);
  // Waits briefly for commands, and applies them.
  void step();
  // After step() has thrown: completes what was sent, and tells whether the target has a whole state of the source.
  bool settle();
  // Restores most TTLs, and keeps applying commands meanwhile. Only the first call has an effect, so that a source that
  // keeps causing new snapshots cannot put off the cut-over.
  void restore_ttls_early();
  // Restores the TTLs that are still postponed, after the last step().
  void restore_ttls();
  // Runs the request. If the source is gone, this first applies its received writes, which may exist nowhere else.
  void ask_source(const std::function<void()>& request);
  SourceStatus source_status();

  // Whether the target has every write up to that position of the stream.
  bool has_applied(int64_t offset) const { return applied_offset_ >= offset && stale_.empty() && !in_transaction_; }
  // When the last write arrived that an idle source would not have made.
  int64_t last_write_ms() const { return last_write_ms_; }
  // The position of the last PING, or 0 if such a write has followed it.
  int64_t idle_ping_offset() const { return idle_ping_offset_; }
  uint64_t commands() const { return commands_; }
  const Findings& unsupported() const { return unsupported_; }
  // The commands that made copies necessary.
  const Findings& copied() const { return copied_; }
  const StaleKeys& stale_keys() const { return stale_; }

 private:
  // What one command of the source, or a part of it, becomes on the target.
  struct Write {
    uint64_t database = 0;
    Command command;
    CommandKeys keys;
    std::string_view copy_reason;  // empty: it is sent
  };
  // Consecutive writes to one shard. A connection has only one transaction under way at a time, so
  // many transactions of the source become one of the target.
  struct Group {
    std::vector<Write> writes;
    bool atomic = false;
  };
  struct Sent {
    Group group;
    uint64_t end = 0;  // the number of the pipeline's next command
    bool refused = false;
  };

  void take(Words command);
  void plan(Command command);
  void plan_each_key(const Write& write);
  void plan_keyless(Write write);
  bool can_swap(const Command& command) const;
  void plan_keyed(Write write, std::string_view copy_reason);
  void exclude_target_values(Write& write);
  bool is_known_unsupported(const Write& write);
  void report(std::string_view what, std::optional<std::string_view> key);
  std::optional<ShardId> shard_of(const CommandKeys& keys) const;
  bool touches_stale_key(const CommandKeys& keys) const;

  void apply_planned();
  void send_groups();
  static std::vector<Write> with_selects(std::vector<Write> writes);
  void send(Group group);
  bool on_reply(const resp::Reply& reply, uint64_t number);
  bool was_in_time(const Write& write);
  void leave_out(const Write& write, std::string_view reason);
  void drain();
  void catch_up();
  void install_copies();
  void install(const KeyCopy& copy);

  ImportTarget& target_;
  ExpiryHold& hold_;
  const FollowOptions options_;
  KeyFinder finder_;

  SlotTable table_;
  RedisSource* source_ = nullptr;
  uint64_t database_ = 0;
  bool in_transaction_ = false;
  std::vector<Write> planned_;  // of the source's current transaction
  size_t planned_bytes_ = 0;
  std::map<ShardId, Group> groups_;
  size_t grouped_bytes_ = 0;
  std::deque<Sent> sent_;
  StaleKeys stale_;
  std::optional<EarlyRelease> early_release_;
  bool has_tried_early_release_ = false;
  SourceKeys source_keys_;                           // only with --merge
  std::map<KeyName, std::string> unsupported_keys_;  // which copying again would not help, and why
  // A change of the target has begun and not ended. It stays set if the target fails.
  bool torn_ = false;
  bool splits_transaction_ = false;
  int64_t applied_offset_ = 0;
  int64_t last_write_ms_ = 0;
  int64_t idle_ping_offset_ = 0;
  int64_t last_stale_ms_ = 0;

  uint64_t commands_ = 0;
  Findings unsupported_;
  Findings copied_;
};

}  // namespace capstan::tools
