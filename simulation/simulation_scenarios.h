// Scripted runs of the simulator that check bounds: what many restarts leave behind, and what a backlog costs.
#pragma once

#include <cstdint>
#include <string>

namespace capstan {

// What a node has once all is quiet. Where there are several of a kind, the largest counts.
struct Footprint {
  std::string counter;
  size_t retired = 0, clock_entries = 0, logs = 0, dictionary = 0, row_bytes = 0, message_bytes = 0;
};
// Random nodes restart. A counter is incremented before the first restart, after each, and at the end.
Footprint run_restarts(uint64_t seed, size_t restarts);

struct Healing {
  uint64_t rebuilds = 0;
  uint64_t backlog_bytes = 0;    // before the healing
  uint64_t memory_bytes = 0;     // the most that the isolated node's records took
  uint64_t unsettled_bytes = 0;  // the most that a STRONG command could have had to wait for
  uint64_t unspread_bytes = 0;   // what the leader still lacked when it handed over
};
// The preferred leader writes while it is isolated, restarts halfway, and rejoins.
Healing run_backlog(uint64_t seed, unsigned nodes, size_t writes);

// A replica gets a record whose cause is then lost with the power. Returns how often a record was joined without its
// cause.
uint64_t run_lost_cause(uint64_t seed);

}  // namespace capstan
