// One worker's transactions with locks, for CAPSTAN TRANSACTIONS, INFO and the metrics.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"

namespace capstan {

class Worker;

// A transaction as its coordinator or one participant sees it. docs/transactions.md lists the values.
struct TransactionEntry {
  std::string id;  // empty while the request is queued
  std::string_view role;
  ShardId shard = 0;
  std::string_view state;
  int64_t age_ms = 0;
  std::vector<std::string> waiting_for;
};

struct TransactionReport {
  uint64_t commits = 0;
  uint64_t retries = 0;
  uint64_t failures = 0;
  uint64_t weak_requests = 0;
  uint64_t runs = 0;
  uint64_t run_requests = 0;
  uint64_t returned_runs = 0;
  uint64_t lock_waits = 0;
  uint64_t queued = 0;
  uint64_t running = 0;
  uint64_t in_doubt = 0;  // prepared branches
  int64_t oldest_in_doubt_ms = 0;
  std::vector<TransactionEntry> entries;
};

// Call it on the worker's thread.
TransactionReport report_transactions(Worker& worker);

}  // namespace capstan
