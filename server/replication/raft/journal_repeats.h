// Entries of log R that are not applied stay needed for long while a majority is away. The journal is that of all the
// worker's shards, so before such entries keep too much of it, they are written again at its end. Belongs to the
// shard's worker.
#pragma once

#include <algorithm>
#include <cstdint>
#include <optional>

#include "lmdb-store/journal/journal.h"

namespace capstan {

class JournalRepeats {
 public:
  // Bytes that are written again in one turn. More only where they keep far more.
  static constexpr uint64_t kMostBytes = uint64_t{4} << 20;

  // pinned_bytes: so much of the journal may be kept: far more than kMostBytes for each of the worker's shards, or
  // writing one's again would soon ask for the others'.
  JournalRepeats(lmdb_store::Journal& journal, uint64_t pinned_bytes)
      : journal_(journal), pinned_bytes_(pinned_bytes) {}

  // Whether those from there on keep too much. Then it is worth to look at what they cost.
  bool due(lmdb_store::Position oldest) const {
    return !written_ && journal_.bytes_since(oldest) > std::max(pinned_bytes_, refused_at_);
  }
  // Whether they may be written again now, with that room left. Else it is asked again when they keep more.
  bool admits(lmdb_store::Position oldest, uint64_t cost, uint64_t spare) {
    constexpr uint64_t kLeastGain = 8;
    const uint64_t kept = journal_.bytes_since(oldest);
    const uint64_t needed = journal_.promised() + cost + spare;
    refused_at_ = 0;
    // Hardly ever waiting for the disk: of few bytes another turn will do.
    if (cost <= kMostBytes) return journal_.room() >= needed;
    if (cost <= kept / kLeastGain && journal_.try_reserve(needed)) return true;
    refused_at_ = kept + kept / kLeastGain;
    return false;
  }
  // They were, from there to the journal's end.
  void wrote(lmdb_store::Position begin) { written_ = Range{begin, journal_.end()}; }
  // Once it is durable: where the older ones may be taken to lie from now on.
  std::optional<lmdb_store::Position> take_durable() {
    if (!written_ || written_->end > journal_.synced()) return std::nullopt;
    const lmdb_store::Position begin = written_->begin;
    written_.reset();
    return begin;
  }

 private:
  struct Range {
    lmdb_store::Position begin;
    lmdb_store::Position end;
  };

  lmdb_store::Journal& journal_;
  const uint64_t pinned_bytes_;
  std::optional<Range> written_;  // not known to be durable yet
  uint64_t refused_at_ = 0;       // what they kept then, and a bit more
};

}  // namespace capstan
