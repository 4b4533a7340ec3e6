// The encoded records of one log, without gaps above its base, in chunks. A chunk of a writer's log can be evicted from
// memory: only its checksum and the journal positions of its records stay (a varint each), and it is read back on
// demand. Belongs to the shard's worker.
#pragma once

#include <cstdint>
#include <deque>
#include <string>
#include <string_view>
#include <vector>

#include "base/ids.h"
#include "base/shared_bytes.h"
#include "lmdb-store/journal/journal.h"

namespace capstan {

class RecordLog {
 public:
  static constexpr uint64_t kChunkBytes = uint64_t{64} << 10;
  // What the journal adds to each record.
  static constexpr uint64_t kEntryOverhead = lmdb_store::kEntryHeaderBytes + sizeof(LogId);
  // Where evicted records are read from.
  struct Source {
    lmdb_store::Journal* journal = nullptr;
    ShardId shard = 0;
  };

  RecordLog(LogId id, uint64_t base, Source source) : id_(id), source_(source), base_(base), last_(base) {}
  void set_source(Source source) { source_ = source; }

  LogId id() const { return id_; }
  uint64_t base() const { return base_; }
  uint64_t last() const { return last_; }
  // Precondition: base() < number ≤ last(). The view is valid until the next call on this log. A journal that cannot be
  // read back stops the process, like one that cannot be written.
  std::string_view at(uint64_t number) const;
  // The same as a buffer that can be kept without a copy; nullptr unless the record is large.
  const SharedBytes* shared_at(uint64_t number) const;

  // position: of the journal entry that contains the record; 0 in a log that is never evicted.
  // shared: nullptr, or a buffer with exactly `record`.
  void add(std::string_view record, lmdb_store::Position position, const SharedBytes* shared = nullptr);
  // Forgets the records up to that number.
  void cut(uint64_t to);
  // The next record begins a new chunk.
  void seal();
  // The copy takes the place of the records above its base. Precondition: it ends at last(), and begins at a number
  // that first_pinned() returned.
  void replace_tail(RecordLog copy);

  // What the records above that number take in the journal; interpolated within a chunk.
  uint64_t bytes_above(uint64_t number) const;
  // What evict_above() would free.
  uint64_t evictable_bytes(uint64_t settled) const;
  // Evicts the chunks that have records above that number: the journal keeps those in any case.
  void evict_above(uint64_t settled);
  uint64_t last_evicted() const { return last_evicted_; }
  void drop_read_cache();
  uint64_t chunk_overhead() const { return chunks_.size() * sizeof(Chunk); }
  // All that it has allocated. Takes time in proportion to the chunks.
  uint64_t memory_bytes() const;
  // The part of it that SharedBytes::total_bytes() counts too.
  uint64_t shared_bytes() const;

  // The first record that the journal has to keep, because its chunk is unsettled or evicted; above last() if none.
  uint64_t first_pinned(uint64_t settled) const;
  // The position of that record's chunk; UINT64_MAX if none.
  lmdb_store::Position pinned_position(uint64_t settled) const;

 private:
  struct Records {
    std::string bytes;
    SharedBytes large;           // instead of `bytes`, if there is only one large record
    std::vector<uint32_t> ends;  // of each record in view()

    std::string_view view() const { return large.empty() ? std::string_view(bytes) : large.view(); }
    void add(std::string_view record, const SharedBytes* shared = nullptr);
    void release();
    uint64_t checksum() const;
    uint64_t memory_bytes() const { return bytes.capacity() + large.size() + ends.capacity() * sizeof(uint32_t); }
  };
  struct Chunk {
    uint64_t first = 0;
    uint64_t last = 0;
    uint64_t bytes_before = 0;  // the value of added_bytes_ at its beginning
    uint64_t bytes = 0;
    lmdb_store::Position position = 0;  // of its first entry
    std::string deltas;                 // from each entry's position to the next, as varints
    uint64_t checksum = 0;              // set when it is evicted
    Records records;
    bool evicted() const { return records.ends.empty(); }
  };

  const Chunk& chunk_of(uint64_t number) const;
  const Records& records_of(const Chunk& chunk) const;
  void load(const Chunk& chunk) const;
  void note_evicted(const Chunk& chunk);

  LogId id_;
  Source source_;
  uint64_t base_;
  uint64_t last_;
  std::deque<Chunk> chunks_;
  mutable size_t recent_chunk_ = 0;  // a hint for sequential reads
  bool sealed_ = true;
  uint64_t added_bytes_ = 0;
  lmdb_store::Position last_position_ = 0;
  // No evicted record lies outside these numbers.
  uint64_t first_evicted_ = 0;
  uint64_t last_evicted_ = 0;
  // The evicted chunk that was read last, and its first number; 0: none.
  mutable Records cache_;
  mutable uint64_t cached_first_ = 0;
};

}  // namespace capstan
