// One worker's transactions with locks, for CAPSTAN TRANSACTIONS, INFO and the metrics.
#pragma once

#include <cstdint>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "server/stats/figures.h"

namespace capstan {

class Worker;

// A transaction as its coordinator or one participant sees it. docs/reference/transactions.md lists the values.
struct TransactionEntry {
  std::string id;  // empty while the request is queued
  std::string_view role;
  ShardId shard = 0;
  std::string_view state;
  int64_t age_ms = 0;
  std::vector<std::string> waiting_for;
};

// Call both on the worker's thread.
std::vector<TransactionEntry> list_transactions(Worker& worker);
// The gauges of the transactions that are queued, running or in doubt.
Figures transaction_figures(Worker& worker);

}  // namespace capstan
