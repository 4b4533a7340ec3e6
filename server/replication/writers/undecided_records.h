// A new leader on a full disk may never commit an entry of its term, so it cannot learn which of its inherited entries
// have committed, or which weak writes they have settled. But it holds all of them. A key that none of these records
// touches has its latest committed value in the applied state, and a confirmed leader may serve it.
#pragma once

#include <algorithm>

#include "base/check.h"
#include "base/database_map.h"
#include "consensus/log.h"
#include "quorum/writers/settler.h"
#include "server/replication/writers/writer_logs.h"

namespace capstan {

// Marks the keys of the entries after `applied`, and of all weak writes that are not known to have settled.
inline void mark_undecided_keys(const consensus::Log& entries, const Dot& applied, const WriterLogs& writers,
                                Settler& settler) {
  constexpr uint64_t kMaxBacklogBytes = 16 << 20;  // to read in one turn
  Record record;
  if (writers.backlog_bytes() > kMaxBacklogBytes) {
    record.clears.push_back(0);  // marks every key
    return settler.joined(record);
  }
  const auto mark = [&](LogId log, std::string_view bytes) {
    Decoder in(bytes);
    CHECK(decode_record_into(log, in, record), "a record can be read");
    // A prepare record locks keys that it does not change, and a swap changes the meaning of all.
    const auto is_system_row = [](const KeyEffect& effect) {
      return effect.database == kSystemDatabase || is_database_map(effect.database, effect.key);
    };
    if (record.clears.empty() && std::ranges::any_of(record.keys, is_system_row)) record.clears.push_back(0);
    if (!record.keys.empty() || !record.clears.empty()) settler.joined(record);
  };
  for (uint64_t index = applied.number + 1; index <= entries.last(); ++index)
    mark(applied.log, entries.entry(index).record);
  for (const auto& [id, log] : writers.logs().logs()) {
    for (uint64_t next = std::max(writers.settled()[id], log.base()) + 1; next <= log.last(); ++next)
      mark(id, log.at(next));
  }
}

}  // namespace capstan
