// The port that hides LMDB: a few ordered tables of bytes with one writer and many readers, each reader seeing one
// committed state. lmdb_environment.h implements it on disk, memory_store.h in memory for tests and simulation; both
// pass the same tests (store_test.cc).
//
// Threads: one writer at a time (the flush thread; a second write() while a batch lives is a CHECK; a batch lives and
// ends on the thread that began it), any number of concurrent readers. A ReadView belongs to one thread while it is
// used, and a thread that holds one asks for no other of the same store: growing waits for the open views to end and
// keeps new ones waiting meanwhile. Keep views short for the same reason, and because a long one keeps old pages from
// being reused.
#pragma once

#include <absl/functional/function_ref.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <cstdint>
#include <cstring>
#include <memory>
#include <optional>
#include <span>
#include <stdexcept>
#include <string>
#include <string_view>

#include "base/result.h"
#include "lmdb-store/backend/cache_gauge.h"
#include "lmdb-store/io/disk_space.h"

namespace capstan::lmdb_store {

// The numbers are part of the on-disk format (FORMAT.md).
enum class Table : uint8_t {
  kMeta = 0,      // clock of the state, identities, dictionary of logs
  kKeys = 1,      // key rows, in the order database, slot, hash
  kElements = 2,  // rows of large keys: [generation][chunk or page]
  kExpiry = 3,    // [time][key row's key]
  kSlots = 4,     // [database][slot]: key count and sum of key digests (the Merkle leaves)
};
inline unsigned index_of(Table table) { return static_cast<unsigned>(table); }
inline constexpr unsigned kTables = 5;
inline constexpr const char* kTableNames[kTables] = {"meta", "keys", "elements", "expiry", "slots"};

// Paths within a store's directory.
inline constexpr const char* kDataFile = "/data.mdb";
inline constexpr const char* kLockFile = "/lock.mdb";
inline constexpr const char* kDamageMarker = "/damaged";  // damage has stopped the process
// In Table::kMeta.
inline constexpr std::string_view kFormatKey = "format";
inline constexpr uint32_t kFormatWithoutChecksums = 2;  // can only be read and rewritten
inline constexpr uint32_t kNewestFormat = 6;            // every entry of the formats from 3 on is valid in it

// Thrown by every read, also within a batch, that meets damage. It is an exception, like ColdData,
// because pages are loaded deep inside commands. Where nothing catches it, the process ends rather than use the data.
struct DamagedData : std::runtime_error {
  using std::runtime_error::runtime_error;
  Error error() const { return {ErrorCode::kCorrupt, what()}; }
};

// LMDB's limit for keys; longer ids are shortened by row_key.h.
inline constexpr size_t kMaxKeyBytes = 511;

// Ends before its view. After a step that gave false, and in a WriteBatch after each change, it stands nowhere: the
// next call must be seek() or last().
class Cursor {
 public:
  virtual ~Cursor() = default;
  // To the first entry whose key is ≥ key; false at the end of the table.
  [[nodiscard]] virtual bool seek(std::string_view key) = 0;
  // A series of these calls reads ahead.
  [[nodiscard]] virtual bool next() = 0;
  // To the last entry of the table / the entry before; false if there is none.
  [[nodiscard]] virtual bool last() = 0;
  [[nodiscard]] virtual bool previous() = 0;
  // Valid until the cursor moves, its view ends or, in a WriteBatch, the next change.
  virtual std::string_view key() const = 0;
  virtual std::string_view value() const = 0;
};

class ReadView {
 public:
  virtual ~ReadView() = default;
  // Valid until the next get() of that table, the view's end or, in a WriteBatch, the next change.
  virtual std::optional<std::string_view> get(Table table, std::string_view key) = 0;
  virtual std::unique_ptr<Cursor> cursor(Table table) = 0;
  // Reads into the page cache, in parallel, what look-ups of these keys will need.
  virtual void prefetch(Table /*table*/, std::span<const std::string> /*keys*/) {}
  // If the entries from this key on lie in the file in their order, reads so many bytes of it, and returns true.
  virtual bool load_in_order(Table /*table*/, std::string_view /*key*/, uint64_t /*bytes*/) { return false; }
  // Whether get() of this key would find its pages in the page cache. It does not wait for the disk.
  virtual bool is_cached(Table /*table*/, std::string_view /*key*/) { return true; }
  // What its prefetches and cursors have asked of the disk, in units of one small request.
  virtual uint64_t disk_cost() const { return 0; }
};

struct TableVisitor {
  // An intact entry. Returning false ends the walk.
  absl::FunctionRef<bool(std::string_view key, std::string_view value)> entry;
  // Damage between the entries before and after. If it is one entry, `key` is its unverified key; else it is empty.
  absl::FunctionRef<void(std::string_view key)> damage;
  // `entry` gets the values as they are stored: behind their checksums, and perhaps compressed.
  bool wants_stored = false;
};

class WalkableView : public ReadView {
 public:
  // Visits the entries from `from` on in ascending order, and steps over damage. Returns true at the table's end.
  virtual bool walk(Table table, std::string_view from, const TableVisitor& visitor) = 0;
};

// A transaction. Dropped without commit(), it leaves nothing behind. Changes in key order are the cheapest, and a get()
// of a key just before its put() saves the put() the search.
class WriteBatch : public ReadView {
 public:
  // Sets the value of `key` (1 to kMaxKeyBytes bytes) to `size` bytes that the caller writes where the result points,
  // all of them and before its next call on this batch.
  // Errors: kFull (the disk, or the map: Store::needs_growth()), kIo, kCorrupt. After an error only destruction is
  // allowed.
  [[nodiscard]] virtual Result<char*> reserve(Table table, std::string_view key, size_t size) = 0;
  // `value` must not point into this batch. Unlike reserve(), this may compress it.
  [[nodiscard]] virtual Result<> put(Table table, std::string_view key, std::string_view value) {
    Result<char*> room = reserve(table, key, value.size());
    if (!room) return room.error();
    if (!value.empty()) std::memcpy(*room, value.data(), value.size());
    return {};
  }
  // No error if it is not there.
  [[nodiscard]] virtual Result<> erase(Table table, std::string_view key) = 0;
  // Estimates the pages that this batch has copied so far, in units of 4 KiB. They stay in memory until the commit.
  virtual uint64_t touched_pages() const = 0;
  // Estimates what its commit will ask of the disk, in the units of disk_cost().
  virtual uint64_t write_cost() const { return 0; }
  // Durable when it returns without error.
  [[nodiscard]] virtual Result<> commit() = 0;
};

struct TableStatistics {
  uint64_t entries = 0;
  unsigned depth = 0;
  uint64_t branch_pages = 0;
  uint64_t leaf_pages = 0;
  uint64_t overflow_pages = 0;
};

struct StoreStatistics {
  uint64_t file_bytes = 0;  // pages in use and free ones
  uint64_t used_bytes = 0;  // pages in use by the tables
  uint64_t map_bytes = 0;
  unsigned page_bytes = 0;
  std::array<TableStatistics, kTables> tables = {};

  uint64_t reusable_bytes() const { return file_bytes - std::min(file_bytes, used_bytes); }
};

// Estimates for a whole table.
struct PageSample {
  uint64_t misplaced_pages = 0;  // that lie before their predecessor in the file
  uint64_t spare_bytes = 0;      // that filling the leaves would free
};

struct Disk;
class DiskClaim;
class DiskPacer;
// store_rewrite.h has these.
class StoreMerge;
class StoreRewrite;
struct CompactionOptions;
struct MergeOptions;

class Store {
 public:
  // A file up to this size always counts as cached.
  static constexpr uint64_t kSmallFileBytes = 1 << 20;

  virtual ~Store() = default;
  virtual Result<std::unique_ptr<ReadView>> read() = 0;
  virtual Result<std::unique_ptr<WalkableView>> read_walkable() = 0;
  // `expected_bytes`: about how many bytes of keys and values the batch will put; room for them is made beforehand.
  // After a batch failed with kIo every later write() does too: what is on disk is no longer known, so the
  // node must stop.
  virtual Result<std::unique_ptr<WriteBatch>> write(uint64_t expected_bytes = 0) = 0;
  // After kFull: it was the map that was full, not the disk. The next write() makes it larger, so do the batch again.
  virtual bool needs_growth() const = 0;
  // Bytes of the file(s), for deciding whether reads are likely to hit the page cache.
  virtual uint64_t size_bytes() const = 0;
  // Frees the memory that this store keeps of past batches, if all stores together keep more than so many pages. From
  // the writer, between batches.
  virtual void trim_memory(uint64_t /*max_pages*/) {}

  CacheGauge& cache() { return cache_; }
  // Reads the file into the page cache, from its start to its end.
  virtual Result<> preload(const std::atomic<bool>& cancelled) = 0;
  virtual Result<StoreStatistics> statistics() = 0;
  // Reads about a hundred pages. Spare bytes are those of the key table only.
  virtual Result<PageSample> sample_pages() = 0;

  // --- new files (store_rewrite.h)
  virtual Result<std::unique_ptr<StoreRewrite>> begin_rewrite(DiskClaim claim) = 0;
  // The same, with a claim for all pages in use. If the disk has no room for them, it claims the estimate of a new file
  // that frees space, if there is one. kFull: there is no room for either.
  Result<std::unique_ptr<StoreRewrite>> begin_salvage(std::optional<uint64_t> estimated_bytes = std::nullopt);
  virtual Result<std::unique_ptr<StoreMerge>> begin_merge(MergeOptions options) = 0;
  // Rewrites the file without its free pages, while it is read and written. Its writer waits for one slice of the copy
  // at a time. kCorrupt: it is damaged and needs a salvage instead. kInvalid: cancelled.
  virtual Result<> compact(CompactionOptions options) = 0;

  // --- the disk
  DiskPacer& pacer() const;
  // With this file's free pages.
  DiskSpace measure_space();
  // For a new file. kFull: the message says how much space it needs.
  Result<DiskClaim> claim_space(DiskUse use, uint64_t bytes);
  std::string data_path() const { return directory_ + kDataFile; }
  // The error for a file that cannot be used at all. It names the file and the remedy.
  Error unusable(const std::string& why) const;

  // --- formats
  // Every batch and rewrite raises it to kNewestFormat.
  uint32_t format() const { return format_.load(std::memory_order_relaxed); }
  bool has_checksums() const { return format() > kFormatWithoutChecksums; }

  // Damage was found, and the store has not been salvaged since. Any thread.
  bool damaged() const { return damaged_.load(std::memory_order_relaxed); }
  void report_damage() { damaged_ = true; }
  [[noreturn]] void fail_damaged(const std::string& what) {
    report_damage();
    throw DamagedData(what);
  }

 protected:
  // Without `disk`, the store shares its disk with nobody.
  Store(std::string directory, std::shared_ptr<Disk> disk);
  const std::string& directory() const { return directory_; }
  void set_format(uint32_t format) { format_ = format; }
  void clear_damage() { damaged_ = false; }

 private:
  const std::string directory_;
  const std::shared_ptr<Disk> disk_;
  std::atomic<uint32_t> format_{kNewestFormat};
  std::atomic<bool> damaged_{false};
  CacheGauge cache_;
};

}  // namespace capstan::lmdb_store
