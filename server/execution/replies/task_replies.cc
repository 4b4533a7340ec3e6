#include "server/execution/replies/task_replies.h"

#include <utility>

#include "server/execution/forwarding/call_batches.h"
#include "server/execution/forwarding/receipts.h"
#include "server/replication/peer_message.h"
#include "server/shard/change_notices.h"

namespace capstan {

TaskOutcome refuse_task(Task& task, resp::OutputBuffer& out, std::string_view message) {
  if (task.ticket.is_lost && !task.is_repeatable() && classify_error(message).effect == ErrorClass::Effect::kNone)
    message = kLeaderLostError;
  if (Transaction* const transaction = task.as<Transaction>()) {
    transaction->refused = true;
    transaction->aborted = false;
    transaction->reply_ends.clear();
  }
  if (Run* const run = task.as<Run>()) run->ending = failed_run_ending(task, classify_error(message));
  resp::Writer(out, task.protocol).error(message);
  return TaskOutcome::kDone;
}

void write_unblocked(Unblock how, resp::Protocol protocol, resp::OutputBuffer& out) {
  resp::Writer writer(out, protocol);
  if (how == Unblock::kWithError) {
    writer.error(kUnblockedReply.substr(1));
  } else {
    writer.null_array();
  }
}

uint64_t remote_client_id(unsigned node, uint64_t client) {
  constexpr unsigned kClientBits = ChangeNotices::kClientIdBits;
  return (client & ((uint64_t{1} << kClientBits) - 1)) | uint64_t{node + 1} << kClientBits;
}

void TaskReplies::complete(std::unique_ptr<Task> task, std::string_view reply) {
  const uint64_t weight = shards_.peek(task->shard).keys_in(task->database);
  complete(std::move(task), reply, weight);
}

void TaskReplies::complete(std::unique_ptr<Task> task, std::string_view reply, uint64_t weight) {
  if (const uint64_t hash = std::exchange(task->ticket.expected_hash, 0); hash != 0 && hash != hash_reply(reply))
    return fail(std::move(task), kOvertakenError);
  timeouts_.note_end(timed(*task), reply);
  turns_.note_reply(*task, reply.size());
  if (!task->remote) {
    task->ticket = {};
    if (task->on_done || !task->spanning->positions.empty()) return host_.sink.finish_task(std::move(task), reply);
    if (task->is_internal()) return host_.sink.finish_branch_request(std::move(task), reply);
    return host_.sink.deliver(task->reply_to, reply, weight);
  }
  resp::OutputBuffer error;
  if (reply.size() > kMaxForwardedBytes) [[unlikely]] {
    refuse_task(*task, error, "ERR the command was executed, but its reply is too large to be forwarded");
    reply = error.view();
  }
  const Clock shown =
      task->remote->shown ? *task->remote->shown : shards_.peek(task->shard).clocks().visible_at(task->level());
  const unsigned node = task->remote->node;
  if (task->level() == Level::kStrong && !task->is_internal() && shards_.accepts(task->shard))
    send_commit(node, shards_.peek(task->shard));
  MessageBuffer& out = host_.peers.buffer_for(node);
  if (!batch_answer(*task, reply, weight, shown, out)) encode_answer(*task, reply, weight, shown, out.messages());
  if (reply.size() < ReplyWindow::kLargeReplyBytes) return;
  send_window_message(node, task->shard, "sent", window_.sent({node, true}, task->reply_to.client, reply.size()));
}

void TaskReplies::complete_following(Shard& shard, const RequestOrigin& first, std::optional<unsigned> node,
                                     const FollowingReplies& replies) {
  const uint64_t weight = shard.keys_in(first.database);
  if (node) {
    const Clock shown = shard.clocks().visible_at(Level::kStrong);
    return batch_answers(first.reply_to.place, replies, weight, shown, host_.peers.buffer_for(*node));
  }
  ReplyAddress to = first.reply_to;
  replies.for_each(first.reply_to.place, [&](uint64_t place, std::string_view reply, bool) {
    to.place = place;
    host_.sink.deliver(to, reply, weight);
  });
}

void TaskReplies::note_commit(const Task& task, ReplyWindow::PacedEntry entry) {
  if (const uint64_t total = window_.committed(task.remote->node, std::move(entry)); total != 0)
    send_window_message(task.remote->node, task.shard, "sent", total);
}

uint64_t TaskReplies::ask_for_acknowledgement(unsigned node, ShardId shard) {
  const uint64_t total = window_.next_total({node, true});
  send_window_message(node, shard, "sent", total);
  return total;
}

void TaskReplies::send_commit(unsigned node, Shard& shard) {
  if (!shard.replica().exists()) return;
  const consensus::Group& group = shard.replica().raft();
  if (group.leads() && std::exchange(sent_commits_[{node, shard.id()}], group.commit()) != group.commit())
    send_fields(&host_.peers.to_peer(node), kCommitMessage, "1", shard.id(), group.term(), group.commit());
}

void TaskReplies::send_window_message(unsigned node, ShardId shard, std::string_view kind, uint64_t total) {
  send_fields(&host_.peers.to_peer(node), kWindowMessage, "1", shard, kind, total);
}

void TaskReplies::send_turns_message(unsigned node, ShardId shard, std::string_view kind, uint64_t number) {
  if (host_.peers.connected(node) && shards_.accepts(shard)) send_window_message(node, shard, kind, number);
}

Result<> TaskReplies::on_window_message(unsigned node, ShardId shard, std::span<const std::string_view> words,
                                        absl::FunctionRef<void(uint64_t client)> grant_turn) {
  WordReader in(words);
  const std::string_view kind = in.next();
  const auto number = in.number<uint64_t>();
  if (!in.ok()) return Error{ErrorCode::kInvalid, "malformed window message"};
  if (kind == "sent") acknowledge(node, shard, number);
  if (kind == "received") window_.acknowledged({node, true}, number);
  if (kind == "holders") turns_.set_holders(node, number);
  if (kind == "pause") turns_.paused().pause(remote_client_id(node, number), host_.turn.monotonic_now_ms());
  if (kind == "resume") turns_.paused().resume(remote_client_id(node, number));
  if (kind == "full") turns_.set_full(node, number);
  if (kind == "turn") grant_turn(remote_client_id(node, number));
  return {};
}

void TaskReplies::acknowledge(unsigned node, ShardId shard, uint64_t total) {
  if (turns_.used_percent() >= 100) {
    told_full_.emplace(node, shard);
    report_full(node, shard);
  }
  send_window_message(node, shard, "received", total);
}

void TaskReplies::report_full(unsigned node, ShardId shard) {
  send_turns_message(node, shard, "holders", turns_.holders());
  send_turns_message(node, shard, "full", turns_.used_percent());
}

// A report expires at its receiver, and clients on a slow link may need longer than that to make room.
void TaskReplies::announce_room() {
  constexpr int64_t kReportIntervalMs = 500;
  if (told_full_.empty()) return;
  if (turns_.used_percent() < 100) {
    for (const auto& [node, shard] : std::exchange(told_full_, {})) send_turns_message(node, shard, "full", 0);
  } else if (host_.turn.monotonic_now_ms() >= next_report_ms_) {
    next_report_ms_ = host_.turn.monotonic_now_ms() + kReportIntervalMs;
    for (const auto& [node, shard] : told_full_) report_full(node, shard);
  }
}

int64_t TaskReplies::next_turn_ms() const {
  return std::min(turns_.next_resume_ms(), told_full_.empty() ? INT64_MAX : host_.turn.monotonic_now_ms() + 2);
}

void TaskReplies::fail(std::unique_ptr<Task> task, std::string_view message) {
  resp::OutputBuffer out;
  refuse_task(*task, out, message);
  complete(std::move(task), out.view());
}

}  // namespace capstan
