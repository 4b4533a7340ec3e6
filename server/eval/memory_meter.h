// Measures the memory of one request on one shard. It is part of the write set, so it spans the commands of a
// transaction or script.
//
// The operations of an Evaluation charge the bytes that they read, copy or write. That only counts down. After every
// kBytesPerCheck, the thread's MemoryWatcher looks at the real use, and may end the command with an exception. Only a
// client's command has a watcher, so commits, expiry, eviction and the applying of records are never stopped.
#pragma once

#include <cstdint>
#include <memory>
#include <optional>
#include <string>

#include "quorum/model/effects.h"
#include "resp/growth_watcher.h"
#include "server/memory/request_memory.h"

namespace capstan {

// What an operation is about to add.
struct MemoryDemand {
  uint64_t bytes = 0;
  uint64_t reply_bytes = 0;
  RequestSize write = {.commands = 0};  // each element counts as an argument
};

// The thread's resp::growth_watcher is always one of these.
class MemoryWatcher : public resp::GrowthWatcher {
 public:
  // `charged_bytes` were charged since the last call.
  virtual void check(const MemoryDemand& demand, uint64_t charged_bytes) = 0;

 protected:
  ~MemoryWatcher() = default;
};

class MemoryMeter {
 public:
  static constexpr int64_t kBytesPerCheck = 256 << 10;

  // A packed element of a weak write needs memory in every replica's pages. That counts as so many bytes of the record.
  static constexpr uint64_t kBytesPerPackedElement = 10;

  // Only a request that was checked has these figures.
  struct Details {
    uint64_t reported_bytes = 0;  // to the growth hook
    uint64_t guest_bytes = 0;     // of other shards' collections, which lie outside the write set
    uint64_t overlay_bytes = 0;   // of the readable copies of bulk writes that a transaction has loaded
    uint64_t padding_bytes = 0;   // the zeros that applying the record adds to strings
    HeldMemory held;              // of a transaction's branch
  };

  // --- for operations; all of them may throw
  // The command is about to allocate so many bytes, or has read them and may copy them.
  void charge(uint64_t bytes) {
    if ((credit_ -= static_cast<int64_t>(bytes)) < 0) [[unlikely]]
      check_bytes(bytes);
  }
  // The command has allocated about so many bytes.
  void charge_allocated(uint64_t bytes) {
    if ((credit_ -= static_cast<int64_t>(bytes)) < 0) [[unlikely]]
      poll();
  }
  // The command is about to add these elements to the record. `bytes` covers their ids and values, and the key's name.
  void charge_write(uint64_t bytes, uint64_t elements) {
    const uint64_t charged = bytes + elements * kBytesPerElement;
    if ((credit_ -= static_cast<int64_t>(charged)) < 0) [[unlikely]]
      check_write(bytes, elements);
    written_bytes_ += charged;
  }
  // The command may soon allocate so many bytes at once, which do not count towards its step.
  void expect(uint64_t bytes) {
    if (bytes > kBytesPerCheck) [[unlikely]]
      check_bytes(bytes);
  }
  // The command will write that much after further work.
  void expect_write(uint64_t bytes, uint64_t elements);
  // A write extends a string by zeros that are not in the record.
  void charge_padding(uint64_t bytes);
  // For work that allocates unknown amounts.
  void poll() { check_bytes(0); }

  // --- for those who run commands
  void reset() {
    credit_ = kBytesPerCheck;
    written_bytes_ = reply_bytes_ = 0;
    if (large_) [[unlikely]]
      large_.reset();
  }
  // Other work on this thread follows.
  void suspend() {
    if (large_) large_->thread_baseline = large_->cache_baseline = std::nullopt;
  }
  // A command has replied so many bytes to the client, or a script has published them.
  void add_reply(uint64_t bytes) { reply_bytes_ += bytes; }
  // The request has allocated so many bytes in all, as its script has measured.
  void set_allocated(uint64_t bytes);
  // Whether a check was left out, because there was no watcher.
  bool is_check_due() const { return credit_ < 0; }
  bool was_checked() const { return large_ != nullptr; }

  // A stopped request must have no effect. It is answered with error(), or runs again later if it is postponed.
  bool is_stopped() const { return large_ && !large_->error.empty(); }
  void stop(std::string error, bool is_postponed);
  // Precondition of both: is_stopped().
  const std::string& error() const { return large_->error; }
  bool is_postponed() const { return large_->is_postponed; }

  // --- for the watcher
  Details& details() { return large(); }
  uint64_t reply_bytes() const { return reply_bytes_; }
  // It only grows, and does so with every write.
  uint64_t written_bytes() const { return written_bytes_; }
  // The size of the record so far. Unless it is `exact`, it may be somewhat too high.
  RequestSize record_size(const Record& record, bool exact);
  // What the request has allocated on this thread. It is at least `known_bytes`, which replaces the measurement for the
  // time before the first call, and for builds without jemalloc.
  uint64_t allocated_bytes(uint64_t known_bytes);
  // What the request has read into the cache since the first call, given the cache's size. The rows stay there until
  // after its reply and its record have been copied.
  uint64_t loaded_bytes(uint64_t cache_bytes);

 private:
  static constexpr uint64_t kBytesPerElement = 64;

  struct Large : Details {
    std::optional<int64_t> thread_baseline;  // thread_allocated_bytes() without the request's own
    std::optional<int64_t> cache_baseline;   // the size of the cache without the request's rows
    RequestSize counted = {.commands = 0};   // the record at its last count
    uint64_t written_at_count = 0;
    std::string error;
    bool is_postponed = false;
  };

  Large& large();
  [[gnu::cold]] void check_bytes(uint64_t bytes);
  [[gnu::cold]] void check_write(uint64_t bytes, uint64_t elements);
  void check(const MemoryDemand& demand);

  int64_t credit_ = kBytesPerCheck;
  uint64_t written_bytes_ = 0;
  uint64_t reply_bytes_ = 0;
  std::unique_ptr<Large> large_;
};

}  // namespace capstan
