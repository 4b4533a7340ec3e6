// Sends the steps of a split or merge to the leaders of its shards, one at a time, with pauses in between.
// Belongs to the driver's worker.
#pragma once

#include <cstdint>
#include <functional>
#include <string>

#include "server/execution/transactions/branch_client.h"
#include "server/shard/resharding/transfer_messages.h"

namespace capstan {

class StepSender {
 public:
  // Gets nullptr if the step has failed, or its outcome is unknown.
  using OnReply = std::move_only_function<void(TransferReply*)>;

  // `client` outlives the object. `go_on` is called after every reply.
  StepSender(BranchClient& client, std::function<void()> go_on) : client_(client), go_on_(std::move(go_on)) {}

  // No step is unanswered, and the pause is over.
  bool is_ready() const;
  // Precondition: is_ready(). A step that is not done is followed by a pause.
  void send(ShardId shard, const TransferRequest& request, OnReply on_reply);
  // The reply to the last step is ignored.
  void abandon();
  // Whether the last step was refused for lack of disk space.
  bool found_full_disk() const { return found_full_disk_; }

  void pause(int64_t milliseconds);
  // Pauses in proportion to the load, and to the time that the steps since the last such pause have taken.
  void throttle();
  void set_load(uint64_t commands_per_second) { load_ = commands_per_second; }
  void end_pause() { resume_ms_ = 0; }

 private:
  void receive(std::string_view bytes, OnReply& on_reply);

  BranchClient& client_;
  const std::function<void()> go_on_;
  uint64_t awaited_ = 0;  // the number of the unanswered step; 0: none
  uint64_t sent_ = 0;
  int64_t sent_ms_ = 0;
  int64_t busy_ms_ = 0;
  uint64_t load_ = UINT64_MAX;  // high until it is known
  int64_t resume_ms_ = 0;
  std::string logged_;
  int64_t logged_ms_ = 0;
  bool found_full_disk_ = false;
};

}  // namespace capstan
