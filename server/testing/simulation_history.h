// The record of a simulated run: the STRONG operations of its clients, and all records that replicas applied.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "consensus/testing/journal_testing.h"
#include "quorum/model/clock.h"
#include "server/testing/command_model_testing.h"

namespace capstan {

struct SimulationStatistics {
  uint64_t turns = 0, applied = 0, late = 0, unknown = 0, refused = 0, crashes = 0, power_losses = 0, lost_disks = 0,
           rebuilds = 0, leaders = 0, records = 0, blocked = 0, served = 0, forwarded = 0;
  // Of writers' logs; orphans were joined without a cause that was lost for good.
  uint64_t written = 0, retired = 0, orphans = 0;
  // Of QuorumWorkload. `required`: how often a read had to return a particular write.
  uint64_t quorum_writes = 0, hinted_writes = 0, blind_writes = 0, quorum_reads = 0, required = 0;
  uint64_t map_changes = 0, crashes_in_moves = 0;
  bool operator==(const SimulationStatistics&) const = default;
};

struct SimulationHistory {
  // One evaluation of an operation. Reads may have several.
  struct Attempt {
    std::vector<std::string> replies;
    bool wrote = false;
    consensus::Index position = 0;  // of its record, or of the last one it saw
    consensus::OwnedEntry entry;    // as it was proposed
  };
  // A command or transaction, with the attempt that wrote or that the client was told about.
  struct Operation : Attempt {
    enum class Fate : uint8_t { kUnderWay, kApplied, kUnknown, kRefused };
    std::vector<CommandWords> commands;
    consensus::Time begin = 0;
    consensus::Time end = 0;
    Fate fate = Fate::kUnderWay;
    bool blocked = false;
    std::map<unsigned, Attempt> attempts;  // the latest on each node
  };
  struct WeakRecord {
    uint64_t timestamp;
    std::string bytes;
  };

  // Keys that get both STRONG and weak writes.
  static constexpr const char* kCounter = "counter";
  static constexpr const char* kPool = "pool";

  std::vector<Operation> operations;
  std::map<consensus::Index, consensus::OwnedEntry> committed;
  std::map<Dot, WeakRecord> written;
  // By key and element: the first weak record that changed it.
  std::map<std::string, std::map<std::string, Dot>> origins;
  // By node: the records that it must serve after a restart, without any other node.
  std::map<unsigned, Clock> served;
  Clock settled;
};

}  // namespace capstan
