// The journal entries of the writers' logs (FORMAT.md, "Journal entries").
#pragma once

#include <cstdint>

#include "base/ids.h"
#include "lmdb-store/journal/journal.h"

namespace capstan {

inline constexpr uint8_t kWriterEntry = 7;        // the log that this node writes from here on
inline constexpr uint8_t kWriterRecordEntry = 8;  // a record of any writer's log
inline constexpr uint8_t kWriterBaseEntry = 9;    // a rebuild goes on behind this number of a writer's log
// A copy of a log from some number to its end, which replaces the earlier entries of that log.
inline constexpr uint8_t kWriterRecordsEntry = 10;
// A leading piece of such a copy. It takes effect only with the kWriterRecordsEntry that ends the copy.
inline constexpr uint8_t kWriterPieceEntry = 12;

constexpr bool is_writers_entry(uint8_t type) {
  return (type >= kWriterEntry && type <= kWriterRecordsEntry) || type == kWriterPieceEntry;
}

// Makes room for an entry with that payload, and leaves some for log R (replica.cc).
// waits: also for a slow disk. Only for an entry that cannot be tried again later.
inline bool reserve_writers_entry(lmdb_store::Journal& journal, uint64_t bytes, bool waits = false) {
  constexpr uint64_t kRoomForLogR = uint64_t{128} << 10;
  const uint64_t needed = journal.promised() + journal.entry_cost(bytes + sizeof(LogId)) + kRoomForLogR;
  return journal.room() >= needed || (waits ? journal.reserve(needed).ok() : journal.try_reserve(needed));
}

}  // namespace capstan
