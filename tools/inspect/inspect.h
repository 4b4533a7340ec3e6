// The commands of capstan-inspect. They change no data, and may run beside a server. Each prints to standard output,
// and returns false if it found damage or could not read something.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "lmdb-store/journal/journal_recovery.h"
#include "quorum/model/clock.h"

namespace capstan::inspect {

struct Arguments {
  std::string directory;
  std::vector<ShardId> shards;  // to look at, ascending
  uint64_t from_index = 0;
  bool rows = false;
  bool journal = false;

  std::string shard_directory(ShardId shard) const { return directory + "/shards/" + std::to_string(shard); }
};

bool show_files(const Arguments& arguments);
bool show_status(const Arguments& arguments);
bool show_log(const Arguments& arguments);
bool verify(const Arguments& arguments);

// --- shared by the commands
std::string megabytes(uint64_t bytes);
std::string clock_text(const Clock& clock);
// Prints the error, and returns false.
bool report(const std::string& what, const Error& error);
// Passes all entries to the callback in the order of a recovery. kCorrupt: a server would refuse the journals.
Result<> read_journals(const std::string& directory, const lmdb_store::EntryCallback& callback);

}  // namespace capstan::inspect
