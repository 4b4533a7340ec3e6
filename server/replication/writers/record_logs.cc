#include "server/replication/writers/record_logs.h"

#include <algorithm>
#include <utility>

#include "base/check.h"
#include "lmdb-store/keyspace/prefetcher.h"

namespace capstan {

namespace {

// Prefetches the keys of the next records that are in memory. Returns the number of the last one.
uint64_t prefetch_records(const RecordLog& log, uint64_t first, uint64_t end, lmdb_store::Keyspace& keyspace) {
  constexpr uint64_t kRecords = 16;
  if (first <= log.last_evicted()) return log.last_evicted();
  const uint64_t last = std::min(end, first + kRecords - 1);
  lmdb_store::Prefetcher prefetcher;
  for (uint64_t number = first; number <= last; ++number)
    prefetcher.add(keyspace, peek_first_key(log.at(number)), true);
  prefetcher.run();
  return last;
}

}  // namespace

uint64_t RecordLogs::base(LogId log) const {
  const auto found = logs_.find(log);
  return found == logs_.end() ? last_[log] : found->second.base();
}

bool RecordLogs::has_all_above(const Clock& clock) const {
  const Clock ahead = last_.ahead_of(clock);
  return std::all_of(ahead.begin(), ahead.end(), [&](const Dot& end) { return clock[end.log] >= base(end.log); });
}

uint64_t RecordLogs::bytes_above(const Clock& clock) const {
  uint64_t bytes = 0;
  for (const auto& [id, log] : logs_) bytes += log.bytes_above(clock[id]);
  return bytes;
}

void RecordLogs::add(const Dot& dot, std::string_view record, lmdb_store::Position position,
                     const SharedBytes* shared) {
  CHECK(dot.number == last_[dot.log] + 1, "a log has a gap");
  logs_.try_emplace(dot.log, dot.log, dot.number - 1, source_).first->second.add(record, position, shared);
  last_.set(dot.log, dot.number);
}

void RecordLogs::skip_to(const Clock& clock) {
  for (const Dot& end : clock.ahead_of(last_)) {
    logs_.erase(end.log);
    last_.set(end.log, end.number);
  }
}

void RecordLogs::replace(Log log) {
  const LogId id = log.id();
  last_.set(id, log.last());
  log.set_source(source_);
  logs_.insert_or_assign(id, std::move(log));
}

void RecordLogs::replace_tail(Log copy) {
  const auto found = logs_.find(copy.id());
  if (found != logs_.end()) found->second.replace_tail(std::move(copy));
}

void RecordLogs::cut(const Dot& to) {
  const auto found = logs_.find(to.log);
  if (found != logs_.end()) found->second.cut(to.number);
}

void RecordLogs::forget_retired(const RetiredWriters& retired) {
  retired.complete(last_, retired.last_index());
  std::erase_if(logs_, [&](const auto& log) { return retired.is_void({log.first, log.second.base() + 1}); });
  std::erase_if(fetchers_, [&](const auto& fetcher) { return !logs_.contains(fetcher.first); });
  std::erase_if(blocked_, [&](const auto& blocked) { return retired.contains(blocked.first); });
}

void RecordLogs::set_source(Log::Source source) {
  source_ = source;
  for (auto& [id, log] : logs_) log.set_source(source);
}

void RecordLogs::seal_settled(const Clock& settled) {
  for (auto& [id, log] : logs_) {
    if (settled[id] >= log.last()) log.seal();
  }
}

void RecordLogs::evict(const Clock& settled, uint64_t window_bytes) {
  uint64_t bytes = 0;
  for (const auto& [id, log] : logs_) bytes += log.evictable_bytes(settled[id]);
  if (bytes <= window_bytes) return;
  for (auto& [id, log] : logs_) log.evict_above(settled[id]);
}

void RecordLogs::drop_read_caches() {
  for (auto& [id, log] : logs_) log.drop_read_cache();
}

size_t RecordLogs::decode_if_ready(const Log& log, uint64_t number, const Clock& applied,
                                   const RetiredWriters& retired) {
  const auto ready = [&](const Clock& context) {
    return applied.covers(context) || applied.covers(retired.read(context));
  };
  if (const auto blocked = blocked_.find(log.id()); blocked != blocked_.end()) {
    if (blocked->second.number == number && !ready(blocked->second.context)) return 0;
    blocked_.erase(blocked);
  }
  const std::string_view bytes = log.at(number);
  Decoder in(bytes);
  CHECK(decode_record_into(log.id(), in, record_, kUnpackedElements) && record_.dot.number == number,
        "a record can be read");
  if (!ready(record_.context)) {
    blocked_[log.id()] = {number, record_.context};
    record_.free_large_keys(bytes.size());
    return 0;
  }
  retired.complete(record_.context);
  return bytes.size();
}

RecordLogs::Progress RecordLogs::join_up_to(const Clock& target, uint64_t max_bytes, ColdRecords cold,
                                            lmdb_store::Keyspace& keyspace, const RetiredWriters& retired,
                                            Joined joined) {
  keyspace.meta().compact_clocks(retired);
  const Clock& applied = keyspace.meta().applied();
  uint64_t total = 0;
  bool postponed = false;
  for (bool moved = true; moved && !applied.covers(target);) {
    if (total >= max_bytes) return {total, true, false};
    moved = false;
    for (const auto& [id, log] : logs_) {
      const uint64_t end = std::min(target[id], log.last());
      if (applied[id] >= end) continue;
      RecordFetcher& fetcher = fetchers_[id];
      const auto encoded = [&records = log](uint64_t number) { return records.at(number); };
      const uint64_t before = total;  // each log gets the full budget, so that a backlog starves no other log
      for (uint64_t next = applied[id] + 1, prefetched = next; next <= end && total - before < max_bytes; ++next) {
        const bool lacks_credit =
            cold == ColdRecords::kPostpone && !keyspace.credit().allows(lmdb_store::Flow::kReplication);
        if (lacks_credit || !fetcher.prepare(keyspace, {id, next, log.last(), encoded}, cold)) {
          postponed = true;
          break;
        }
        if (next > prefetched) prefetched = prefetch_records(log, next, end, keyspace);
        const size_t size = decode_if_ready(log, next, applied, retired);
        if (size == 0) break;
        keyspace.applier().apply(record_, keyspace.meta().has_newer_rows() ? Replay::kYes : Replay::kNo);
        joined(record_);
        record_.free_large_keys(size);
        total += size;
        moved = true;
      }
    }
  }
  return {total, false, postponed};
}

void RecordLogs::note_awaited(const Clock& clock) {
  constexpr size_t kMaxAwaitedLogs = 64;
  if (awaited_.size() > kMaxAwaitedLogs) awaited_.clear();
  awaited_.merge(clock);
}

Clock RecordLogs::missing_causes(const Clock& applied, const RetiredWriters& retired) const {
  Clock missing = retired.read(awaited_).ahead_of(applied);
  for (const auto& [id, blocked] : blocked_) {
    if (blocked.number == applied[id] + 1) missing.merge(retired.read(blocked.context).ahead_of(applied));
  }
  return missing;
}

}  // namespace capstan
