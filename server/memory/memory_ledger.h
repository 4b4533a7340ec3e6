// The charges of a node: how much memory its buffers, tables and caches hold, by share (docs/reference/storage.md,
// "Memory"). Rows get what the other shares leave. Any thread may use it.
#pragma once

#include <array>
#include <cstdint>
#include <map>
#include <mutex>

namespace capstan {

enum class MemoryShare : uint8_t {
  kRows,      // cached and changed
  kFilter,    // of the stored keys
  kIndexes,   // for eviction, expiry, locks and unsettled writes
  kFlushes,   // the pages of LMDB's write transactions
  kLogs,      // Raft entries, weak writes and the journal's batch
  kLinks,     // messages from and to other nodes and workers
  kReceipts,  // replies that are kept for a failover
  kScripts,
  kHttp,
  kJson,      // the caches of outlines and merged texts
  kClients,   // the buffers of connections
  kTasks,     // requests that wait or run at a shard, and their held replies
  kTracking,  // the names that CLIENT TRACKING remembers
};
inline constexpr size_t kMemoryShares = static_cast<size_t>(MemoryShare::kTracking) + 1;

// Bytes for each share.
class MemoryCharges {
 public:
  uint64_t& operator[](MemoryShare share) { return bytes_[static_cast<size_t>(share)]; }
  uint64_t operator[](MemoryShare share) const { return bytes_[static_cast<size_t>(share)]; }
  uint64_t total() const;
  MemoryCharges& operator+=(const MemoryCharges& other);

  uint64_t changed_row_bytes = 0;  // the part of kRows that only a flush can free
  unsigned failed_flushes = 0;     // shards whose last flush has failed

 private:
  std::array<uint64_t, kMemoryShares> bytes_{};
};

class MemoryLedger {
 public:
  // Replaces the charges of one owner, such as a worker. `charged` is that owner's record of them.
  void update(MemoryCharges& charged, const MemoryCharges& now);

  // A large request is about to need this much memory. The largest such figure counts for a few seconds, by which time
  // the memory is charged. Returns true if the figure has risen.
  bool expect(uint64_t bytes, int64_t now_ms);

  // The evaluation that a worker is running needs this much memory. Returns false, and releases the worker's claim, if
  // the claims of all workers would exceed `room_bytes`.
  bool claim(unsigned worker, uint64_t bytes, uint64_t room_bytes);
  void release_claim(unsigned worker);

  // The charge for rows, as the workers last reported it.
  uint64_t row_bytes() const;
  uint64_t changed_row_bytes() const;
  bool flushes_fail() const;
  // What is left of `total_bytes` for rows, beside the other charges and the expected request.
  uint64_t room_for_rows(uint64_t total_bytes, int64_t now_ms) const;

 private:
  mutable std::mutex mutex_;
  uint64_t rows_ = 0;
  uint64_t changed_rows_ = 0;
  unsigned failed_flushes_ = 0;
  uint64_t besides_rows_ = 0;
  std::map<unsigned, uint64_t> claims_;  // by worker
  uint64_t expected_ = 0;
  int64_t expected_until_ms_ = 0;
};

}  // namespace capstan
