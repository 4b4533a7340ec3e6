// The operations on all shards of a standby: installing a staged copy, CAPSTAN PROMOTE and CAPSTAN DEMOTE
// (docs/internals/tools.md, "The standby link"). They run the steps of server/feed/standby_steps.h at the shards'
// leaders. All progress is stored in the shards, so jobs may overlap, and any node can finish an installation that
// another began.
#pragma once

#include <deque>
#include <functional>
#include <memory>
#include <string>
#include <vector>

#include "formats/feed/standby_messages.h"
#include "server/client/shard_calls.h"

namespace capstan {

class Worker;

// Belongs to one worker, and keeps itself alive until it is done. Start exactly one operation.
class StandbyJob : public std::enable_shared_from_this<StandbyJob> {
 public:
  // The error is ready to be replied; empty for success.
  using Done = std::function<void(const std::string& error)>;

  struct PromoteOptions {
    bool force = false;
    bool allow_eviction = false;
  };

  // `consistency` is the client's, at the level STRONG. Its timeout is for each step.
  StandbyJob(Worker& worker, uint64_t client, Consistency consistency, Done done);

  // Installs the copy that shard 0 has decided on, if any.
  void install();
  void install_alone(ShardId shard);
  // Precondition of both: the worker has shard 0.
  void promote(PromoteOptions options);
  // With `fences`, no link can take the cluster over either.
  void demote(bool fences);

 private:
  using Stage = std::function<void()>;
  using Shards = std::vector<ShardId>;

  // Puts the stages before the remaining ones, and goes on. Every stage ends by calling one of these three.
  void run(std::initializer_list<Stage> stages);
  void next();
  void fail(const std::string& error);

  // Runs the step on these shards at the same time, and stores their statuses.
  Stage step(std::string_view name, const Shards& shards);
  void submit(std::string_view name, ShardId shard, int attempts);
  void receive(std::string_view name, ShardId shard, int attempts, std::string_view bytes);
  size_t position(ShardId shard) const;
  Stage sync();
  Stage stage(void (StandbyJob::*method)());

  void verify_copy();
  void install_held_copy();
  void check_before_fence();
  void finish_copies();
  void make_writable();
  void refuse();
  // Sets refusal_ if the data is incomplete, has held TTLs or would be evicted.
  void check_data();
  void check_memory();

  Worker& worker_;
  const uint64_t client_;
  ShardCalls calls_;
  const Consistency consistency_;
  const Done done_;
  const Shards all_;  // ascending
  const Shards first_ = {0};
  const Shards others_ = Shards(all_.begin() + 1, all_.end());
  std::deque<Stage> stages_;
  std::vector<backup::StandbyStatus> statuses_;  // by position in all_
  std::vector<bool> skipped_;                    // likewise
  uint64_t copy_ = 0;
  PromoteOptions options_;
  bool checks_memory_ = false;
  bool suspends_eviction_ = false;
  bool has_held_ttls_ = false;
  bool skips_failures_ = false;  // a shard that fails takes no part in later steps
  bool has_effect_ = false;
  std::string refusal_;        // of the promotion
  std::string error_;          // of the current step
  std::string skipped_error_;  // of a skipped shard
};

// Finishes the installations that the worker's shards lead, so that they need neither the link nor the source.
class CopyInstaller {
 public:
  // About ten times a second.
  void tick(Worker& worker);

 private:
  bool running_ = false;
  std::string logged_error_;
};

}  // namespace capstan
