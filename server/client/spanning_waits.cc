#include "server/client/spanning_waits.h"

#include <map>

#include "server/client/blocked_client.h"
#include "server/client/client_host.h"
#include "server/execution/replies/task_replies.h"
#include "server/execution/resharding/slot_use.h"
#include "server/execution/transactions/branch_client.h"
#include "server/execution/transactions/request_program.h"
#include "server/table/key_positions.h"

namespace capstan {

void SpanningWaits::begin(std::unique_ptr<Task> task) {
  Wait& wait = waits_[task->reply_to.client];
  wait.command = std::move(task);
  const Task& command = *wait.command;
  wait.since_ms = command.has_blocked() ? command.blocking->since_ms : host_.turn().monotonic_now_ms();
  wait.ending = command.client_departed ? Unblock::kAbandoned : command.blocking->unblock;
  if (command.state && command.spec->keys.streams != 0)
    fix_stream_starts(command.reply_to.client, command.words(), command.awaited().resume_point);
  if (wait.ending != Unblock::kNo) return end_without_element(wait);
  command.has_blocked() ? look_again(wait) : attempt(wait, true);
}

// A read needs no transaction once it has waited, and that would report its missing keys again.
void SpanningWaits::look_again(Wait& wait) {
  (wait.command->spec->flags & kWrite) == 0 ? send_probes(wait) : attempt(wait, true);
}

// The resume point has an ID for each of the probe's streams.
void SpanningWaits::fix_stream_starts(uint64_t client, std::span<const std::string_view> probe,
                                      std::string_view resume_point) {
  const auto found = waits_.find(client);
  if (found == waits_.end()) return;
  Task& command = *found->second.command;
  std::vector<std::string> words(command.words().begin(), command.words().end());
  const StreamKeys streams = stream_keys(command.words());
  const StreamKeys probed = stream_keys(probe);
  Decoder ids(resume_point);
  for (const std::string_view key : probe.subspan(probed.first, probed.count)) {
    const uint64_t milliseconds = ids.varint();
    const std::string id = std::to_string(milliseconds) + '-' + std::to_string(ids.varint());
    for (size_t i = streams.first; ids.ok() && i < streams.first + streams.count; ++i) {
      if (words[i] == key && words[i + streams.count] == "$") words[i + streams.count] = id;
    }
  }
  const std::vector<std::string_view> views(words.begin(), words.end());
  command.payload = OwnedArguments(views);
}

// ---- attempts

void SpanningWaits::attempt(Wait& wait, bool tentative) {
  const Task& command = *wait.command;
  const ShardId home = route_of(command, host_.router()).value().shard;  // slots may have moved while it waited
  auto task = make_task(command, home, command.consistency, *command.spec, OwnedArguments(command.words()));
  wait.command->arrived_ms = 0;  // each later attempt has its own timeout
  task->spans = true;
  task->spanning.edit().tentative = tentative;
  if (!tentative) task->blocking.edit().unblock = wait.ending;
  task->on_done = [](ClientHost& origin, Task& done, std::string_view reply) {
    origin.spanning_waits().on_attempted(done, reply);
  };
  host_.submit_to_owner(std::move(task));
}

void SpanningWaits::on_attempted(const Task& attempt, std::string_view reply) {
  Wait& wait = waits_.at(attempt.reply_to.client);
  const bool has_ended = reply == kWaitHasEnded;
  if (!has_ended && !is_nothing_found(reply)) return finish(wait, reply);
  if (has_ended) wait.ending = std::max(wait.ending, Unblock::kAsTimeout);
  if (has_ended || !attempt.spanning->tentative) wait.command->consistency.id.reset();  // the end is remembered
  wait.ending == Unblock::kNo ? send_probes(wait) : end_without_element(wait);
}

// With an ID, a last attempt has the home shard remember the result.
void SpanningWaits::end_without_element(Wait& wait) {
  if (wait.command->consistency.id && wait.ending != Unblock::kAbandoned) return attempt(wait, false);
  resp::OutputBuffer out;
  write_unblocked(wait.ending, wait.command->protocol, out);
  finish(wait, out.view());
}

void SpanningWaits::finish(Wait& wait, std::string_view reply) {
  const std::string bytes(reply);
  const std::unique_ptr<Task> command = std::move(wait.command);
  command->client_departed = wait.ending == Unblock::kAbandoned;
  waits_.erase(command->reply_to.client);
  command->on_done(host_, *command, bytes);
}

// ---- probes

// A move waits only for its source. Its probe names that key twice, because the destination is in another shard.
void SpanningWaits::send_probes(Wait& wait) {
  const Task& command = *wait.command;
  const CommandSpec& spec = *command.spec;
  std::map<ShardId, std::vector<size_t>> keys;
  for_each_key(spec, command.words(), [&](size_t i) {
    const size_t key = spec.is(kMovesElement) ? 1 : i;
    keys[host_.router().shard_of(command.words()[key])].push_back(key);
  });
  wait.ends_probes = false;
  wait.blocked.clear();
  for (const auto& [shard, positions] : keys) {
    Consistency consistency = strong_within(command.consistency.timeout_ms);
    auto probe =
        make_task(command, shard, consistency, spec, OwnedArguments(with_keys(spec, command.words(), positions)));
    probe->blocking.edit().probe_waited_ms = host_.turn().monotonic_now_ms() - wait.since_ms;
    probe->on_done = [](ClientHost& origin, Task& done, std::string_view reply) {
      origin.spanning_waits().on_probe_answered(done, reply);
    };
    wait.probes.insert(shard);
    host_.submit_to_owner(std::move(probe));
  }
}

bool SpanningWaits::on_blocked(uint64_t client, ShardId shard) {
  const auto found = waits_.find(client);
  if (found == waits_.end()) return true;
  Wait& wait = found->second;
  wait.blocked.insert(shard);
  if (wait.ends_probes) end_at_shard(host_, client, shard, Unblock::kAbandoned);
  return !wait.ends_probes && wait.blocked == wait.probes;
}

// The probe of a read has the command's reply, because XREAD answers only for the stream that wakes it.
void SpanningWaits::on_probe_answered(const Task& probe, std::string_view reply) {
  Wait& wait = waits_.at(probe.reply_to.client);
  wait.probes.erase(probe.shard);
  if (!wait.ends_probes) {
    if (is_nothing_found(reply)) {
      wait.ending = Unblock::kAsTimeout;
    } else if (reply.starts_with('-') || (probe.spec->flags & kWrite) == 0) {
      wait.reply = reply;
    }
    end_probes(wait);
  }
  go_on_after_probes(wait);
}

void SpanningWaits::on_probe_misrouted(const Task& probe) {
  Wait& wait = waits_.at(probe.reply_to.client);
  wait.probes.erase(probe.shard);
  end_probes(wait);
  go_on_after_probes(wait);
}

void SpanningWaits::go_on_after_probes(Wait& wait) {
  if (!wait.probes.empty()) return;
  if (wait.reply) return finish(wait, *wait.reply);
  wait.ending == Unblock::kNo ? look_again(wait) : end_without_element(wait);
}

// A probe that does not wait yet is ended when it does.
void SpanningWaits::end_probes(Wait& wait) {
  if (std::exchange(wait.ends_probes, true)) return;
  for (const ShardId shard : wait.probes)
    end_at_shard(host_, wait.command->reply_to.client, shard, Unblock::kAbandoned);
}

bool SpanningWaits::unblock(uint64_t client, Unblock how) {
  const auto found = waits_.empty() ? waits_.end() : waits_.find(client);
  if (found == waits_.end()) return false;
  found->second.ending = std::max(found->second.ending, how);
  end_probes(found->second);
  return true;
}

}  // namespace capstan
