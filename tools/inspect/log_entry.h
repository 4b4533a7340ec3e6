// The entries of a shard's Raft log, or of a single node's log, as capstan-inspect finds them in the journal.
#pragma once

#include "consensus/configuration.h"
#include "tools/inspect/inspect.h"

namespace capstan::inspect {

struct LogEntry {
  uint64_t index = 0;
  uint64_t term = 0;  // 0 on a single node
  std::string_view configuration;
  std::string_view record;
};

// Returns nullopt for journal entries of other types, and for a repeated entry at or below `last_index`.
std::optional<LogEntry> parse_log_entry(const lmdb_store::JournalEntry& entry, uint64_t last_index);
// For example: voters n1 n2, learners n3
std::string members_text(const consensus::Configuration& configuration);

}  // namespace capstan::inspect
