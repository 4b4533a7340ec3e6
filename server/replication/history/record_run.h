// Consecutive records of one log, as a history file or a message holds them (lmdb-store/FORMAT.md, "Log history").
// A writer's record is an entry without a term.
#pragma once

#include <map>
#include <string>
#include <utility>
#include <vector>

#include "base/bytes.h"
#include "consensus/types.h"
#include "quorum/model/clock.h"

namespace capstan {

inline constexpr std::string_view kCatchUpMessage = "history";  // catch_up.h

struct EncodedRun {
  uint64_t first = 0;
  std::string bytes = {};

  void add(const consensus::Entry& entry) {
    if (entry.record.size() >= kLargeBytes) bytes.reserve(bytes.size() + entry.record.size() + kLargeBytes);
    Encoder out(bytes);
    out.varint(entry.term);
    out.bytes(entry.record);
    out.bytes(entry.configuration);
  }
  // Returns views into `bytes`, or nothing if these are malformed.
  std::vector<consensus::Entry> entries() const {
    std::vector<consensus::Entry> all;
    Decoder in(bytes);
    while (in.ok() && in.remaining() > 0) all.push_back({in.varint(), in.bytes(), in.bytes()});
    if (!in.ok()) all.clear();
    return all;
  }
};

// The bytes of an EncodedRun in pieces, which share the large records with their log.
class SharedRun {
 public:
  explicit SharedRun(uint64_t first) : rest_{first} {}

  uint64_t first() const { return rest_.first; }
  size_t size() const { return piece_bytes_ + rest_.bytes.size(); }
  void add(const consensus::Entry& entry) {
    if (entry.shared == nullptr) return rest_.add(entry);
    Encoder out(rest_.bytes);
    out.varint(entry.term);
    out.varint(entry.record.size());
    add_piece(SharedBytes(std::exchange(rest_.bytes, {})));
    add_piece(*entry.shared);
    out.bytes(entry.configuration);
  }
  std::vector<SharedBytes> take_pieces() && {
    add_piece(SharedBytes(std::move(rest_.bytes)));
    return std::move(pieces_);
  }

 private:
  void add_piece(SharedBytes piece) {
    piece_bytes_ += piece.size();
    pieces_.push_back(std::move(piece));
  }

  std::vector<SharedBytes> pieces_;
  size_t piece_bytes_ = 0;
  EncodedRun rest_;  // follows the pieces
};

// A run that is decoded once and then read by number.
class DecodedRun {
 public:
  explicit DecodedRun(EncodedRun run) : run_(std::move(run)), entries_(run_.entries()) {}
  DecodedRun(const DecodedRun&) = delete;

  bool contains(uint64_t number) const { return number >= run_.first && number - run_.first < entries_.size(); }
  size_t memory_bytes() const { return run_.bytes.size() + entries_.size() * sizeof(consensus::Entry); }
  const consensus::Entry& at(uint64_t number) const { return entries_[number - run_.first]; }

 private:
  const EncodedRun run_;
  const std::vector<consensus::Entry> entries_;
};

// The records that take a replica up to the clock `to`.
struct RecordBatch {
  Clock to;
  std::map<LogId, EncodedRun> runs = {};
};

}  // namespace capstan
