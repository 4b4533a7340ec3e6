// The record of one shard in a simulated run: the STRONG operations of its clients, and all records that its replicas
// applied.
#pragma once

#include <map>
#include <string>
#include <vector>

#include "consensus/testing/journal_testing.h"
#include "quorum/model/clock.h"
#include "server/testing/command_model_testing.h"

namespace capstan {

struct SimulationHistory {
  // One evaluation of an operation. It may have several.
  struct Attempt {
    std::vector<std::string> replies;
    bool wrote = false;
    bool at_follower = false;
    consensus::Index position = 0;  // of its record, or of the last one it saw
    consensus::OwnedEntry entry;    // as it was proposed
  };
  // A command, a transaction or this shard's part of a split command, with the attempt that wrote or that the client
  // was told about.
  struct Operation : Attempt {
    enum class Fate : uint8_t { kUnderWay, kApplied, kUnknown, kRefused };
    std::vector<CommandWords> commands;
    consensus::Time begin = 0;
    consensus::Time end = 0;
    Fate fate = Fate::kUnderWay;
    bool blocked = false;
    std::map<unsigned, Attempt> attempts;  // the latest on each node
    std::vector<Attempt> replaced;         // its other proposals; none may commit
  };
  struct WeakRecord {
    uint64_t timestamp;
    std::string bytes;
  };

  // The names of keys that get both STRONG and weak writes.
  static constexpr const char* kCounter = "counter";
  static constexpr const char* kPool = "pool";

  ShardId shard = 0;
  std::vector<Operation> operations;
  std::map<consensus::Index, consensus::OwnedEntry> committed;
  std::map<Dot, WeakRecord> written;
  // By key and element: the first weak record that changed it.
  std::map<std::string, std::map<std::string, Dot>> origins;
  // By node: the records that it must serve after a restart, without any other node.
  std::map<unsigned, Clock> served;
  Clock settled;

  // Receipts may follow the record in its entry.
  bool has_committed(const Attempt& attempt) const {
    const auto there = attempt.wrote ? committed.find(attempt.position) : committed.end();
    return there != committed.end() && there->second.term == attempt.entry.term &&
           there->second.record.starts_with(attempt.entry.record);
  }
};

}  // namespace capstan
