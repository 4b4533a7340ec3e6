#include "server/replication/history/record_collector.h"

#include "server/replication/history/log_history.h"

namespace capstan {

bool RecordCollector::collect() {
  const HistoryServices& shard = history_.services();
  if (shard.replica.group().rebuilding()) return true;
  waits_ = false;
  Record head;
  while (batch_.to[shard.log] < shard.replica.applied()) {
    const std::optional<consensus::Entry> entry = next_of(shard.log);
    if (!entry) return !waits_;
    Decoder in(entry->record);
    CHECK(decode_record_head_into(shard.log, in, head), "an applied record can be read");
    shard.retired.complete(head.context);
    if (!add_up_to(head.context) || !add_next(shard.log)) return !waits_;
  }
  add_up_to(shard.writers.settled());
  return !waits_;
}

bool RecordCollector::add_up_to(const Clock& clock) {
  for (const Dot& end : clock.ahead_of(batch_.to)) {
    while (!batch_.to.covers(end)) {
      if (!add_next(end.log)) return false;
    }
  }
  return true;
}

bool RecordCollector::add_next(LogId log) {
  const std::optional<consensus::Entry> entry = next_of(log);
  if (!entry || (bytes_ > 0 && bytes_ + entry->record.size() > history_.batch_bytes())) return false;
  bytes_ += entry->record.size();
  batch_.to.set(log, batch_.to[log] + 1);
  batch_.runs.try_emplace(log, EncodedRun{batch_.to[log]}).first->second.add(*entry);
  return true;
}

std::optional<consensus::Entry> RecordCollector::next_of(LogId log) {
  const HistoryServices& shard = history_.services();
  const Dot dot{log, batch_.to[log] + 1};
  const consensus::Log& entries = shard.replica.group().log();
  const RecordLogs& writers = shard.writers.logs();
  if (log == shard.log && dot.number > entries.base()) return entries.entry(dot.number);
  if (dot.number > writers.base(log) && writers.last().covers(dot))
    return consensus::Entry{0, writers.logs().at(log).at(dot.number), {}};
  std::shared_ptr<const DecodedRun>& file = files_[log];
  if (!file || !file->contains(dot.number)) {
    HistoryFiles& disk = history_.files();
    file = disk.contains(dot) ? disk.read(dot) : nullptr;
    waits_ = !file && (disk.contains(dot) || !disk.is_listed());
  }
  return file ? std::optional(file->at(dot.number)) : std::nullopt;
}

}  // namespace capstan
