#include "server/execution/resharding/step_sender.h"

#include <algorithm>
#include <utility>

#include "base/clock.h"
#include "formats/protocol/error_table.h"
#include "server/process/log.h"

namespace capstan {

bool StepSender::is_ready() const { return awaited_ == 0 && monotonic_ms() >= resume_ms_; }

// Large values make large batches, which may take a while to commit.
void StepSender::send(ShardId shard, const TransferRequest& request, OnReply on_reply) {
  constexpr int64_t kTimeoutMs = 10'000;
  awaited_ = ++sent_;
  sent_ms_ = monotonic_ms();
  const bool imports = request.step == TransferRequest::Step::kApply;
  client_.submit(shard, TransferStep{to_bytes(request), imports}, strong_within(kTimeoutMs),
                 [this, number = sent_, take = std::move(on_reply)](std::string_view bytes) mutable {
                   if (awaited_ == number) receive(bytes, take);
                 });
}

void StepSender::receive(std::string_view bytes, OnReply& on_reply) {
  constexpr int64_t kBusyPauseMs = 5;
  constexpr int64_t kFailurePauseMs = 50;
  constexpr int64_t kLogIntervalMs = 1000;
  const int64_t now_ms = monotonic_ms();
  awaited_ = 0;
  found_full_disk_ = classify_reply(bytes).reason == ErrorClass::Reason::kFullDisk;
  busy_ms_ += now_ms - sent_ms_;
  std::optional<TransferReply> reply = TransferReply::decode(bytes);
  const std::string problem = reply ? reply->obstacle : std::string(bytes.substr(1, bytes.find('\r') - 1));
  if (!problem.empty() && problem != logged_ && now_ms - logged_ms_ >= kLogIntervalMs) {
    log_info("the split or merge is delayed: " + problem);
    logged_ = problem;
    logged_ms_ = now_ms;
  }
  if (!reply || reply->status != TransferReply::Status::kDone) pause(reply ? kBusyPauseMs : kFailurePauseMs);
  on_reply(reply ? &*reply : nullptr);
  go_on_();
}

void StepSender::abandon() {
  awaited_ = 0;
  busy_ms_ = resume_ms_ = 0;
}

void StepSender::pause(int64_t milliseconds) { resume_ms_ = std::max(resume_ms_, monotonic_ms() + milliseconds); }

// Clients are also served while a step waits for its commit. A short pause would last until the next tick, so those add
// up.
void StepSender::throttle() {
  constexpr int64_t kLongestPauseMs = 100;  // a slower step has mostly waited for the network
  constexpr int64_t kShortestPauseMs = 10;
  constexpr int64_t kHighLoad = 10'000;
  const int64_t pause_ms = busy_ms_ * static_cast<int64_t>(std::min<uint64_t>(load_, kHighLoad)) / (2 * kHighLoad);
  if (pause_ms < kShortestPauseMs) return;
  busy_ms_ = 0;
  pause(std::min(pause_ms, kLongestPauseMs));
}

}  // namespace capstan
