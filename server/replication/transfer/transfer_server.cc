#include "server/replication/transfer/transfer_server.h"

#include <algorithm>
#include <utility>

#include "base/clock.h"
#include "server/process/log.h"
#include "server/replication/history/log_history.h"

namespace capstan {

TransferServer::TransferServer(LogHistory& history, Condition condition)
    : history_(history),
      shard_(history.services()),
      condition_(std::move(condition)),
      source_(shard_.shard, shard_.log, shard_.keyspace) {}

Result<> TransferServer::receive(std::string_view node, std::span<const std::string_view> words, Time now) {
  Asker& asker = askers_[std::string(node)];
  const Result<bool> replaces = asker.questions.add(words);
  if (!replaces || *replaces) asker.preparation.reset();
  if (!replaces) return replaces.error();
  if (*replaces) asker.paused_until = 0;
  return is_answerable(asker) ? answer(node, asker, now) : Result<>();
}

void TransferServer::drive(Time now) {
  for (auto& [node, asker] : askers_) {
    if (now >= asker.paused_until) asker.paused_until = 0;
    while (is_answerable(asker) && shard_.to_node(node) != nullptr) {
      if (const Result<> done = answer(node, asker, now); !done)
        log_warning("node " + node + ": " + done.error().message);
    }
  }
}

consensus::Time TransferServer::next_deadline(Time deadline) const {
  for (const auto& [node, asker] : askers_) {
    if (asker.paused_until != 0) deadline = std::min(deadline, asker.paused_until);
  }
  return deadline;
}

std::optional<Clock> TransferServer::needed(Time now) const {
  return source_.needed(history_.files().lost()[shard_.log], now / consensus::kMillisecond);
}

bool TransferServer::is_answerable(Asker& asker) {
  if (asker.questions.empty()) return false;
  if (!asker.preparation) {
    asker.preparation.emplace();
    if (condition_.is_whole())
      asker.preparation->fetch.start(shard_.keyspace.fetcher(), source_.plan_answer(asker.questions.front()));
  }
  if (asker.preparation->fetch.is_running() || asker.paused_until != 0 || !asker.questions.has_room()) return false;
  std::optional<RecordCollector>& archived = asker.preparation->archived;
  if (!archived) {
    std::optional<Clock> from = RebuildSource::continues_from(asker.questions.front());
    if (!from || history_.is_in_memory(*from)) return true;
    archived.emplace(history_, std::move(*from));
  }
  return archived->collect();
}

bool TransferServer::can_be_source(std::string_view question_kind) const {
  const lmdb_store::Keyspace& keyspace = shard_.keyspace;
  // Two damaged replicas must not wait for each other.
  const bool is_busy =
      condition_.is_under_repair() && keyspace.damage().damaged() && question_kind == rebuild_wire::kAskTree;
  return !keyspace.damage().needs_salvage() && !is_busy && condition_.is_whole() && shard_.replica.applied() > 0;
}

// A stream leaves half of the worker's time to clients, unless it has to catch up with their writes.
Result<> TransferServer::answer(std::string_view node, Asker& asker, Time now) {
  const std::vector<std::string_view> words = asker.questions.front();
  const std::optional<RecordCollector>& archived = asker.preparation->archived;
  resp::OutputBuffer& out = *shard_.to_node(node);
  const size_t before = out.size();
  const Time began = boot_ns();
  const WriterLogs& writers = shard_.writers;
  const consensus::Group& group = shard_.replica.group();
  Result<> done = source_.answer(words, can_be_source(words[3]),
                                 {group.log(), writers.logs(), writers.settled(), shard_.retired, group.term(),
                                  archived ? &archived->batch() : nullptr, asker.questions.is_streaming()},
                                 now / consensus::kMillisecond, out);
  if (asker.questions.is_streaming() && source_.piece_end())
    asker.paused_until = source_.piece_end()->has_keys ? 2 * boot_ns() - began : now;
  asker.questions.answered(source_.piece_end(), out.size() - before);
  asker.preparation.reset();
  return done;
}

}  // namespace capstan
