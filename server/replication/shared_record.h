// The Raft entry that consecutive commands of one connection share (docs/internals/model.md, "Groups"), until the
// leader appends it. The commands' records have the same dot, timestamp and context, and distinct keys. So the entry is
// an ordinary record with all their keys, followed by all their receipts.
#pragma once

#include <absl/functional/function_ref.h>

#include <string>
#include <string_view>
#include <vector>

#include "quorum/model/record.h"
#include "server/replication/record_encoder.h"

namespace capstan {

enum class SharedRecordMutant : uint8_t { kNone, kIgnoresRepeatedKeys };

class SharedRecord {
 public:
  bool is_open() const { return !encoded_head_.empty(); }
  // Precondition of the next four: is_open().
  const Record& head() const { return head_; }
  // The encoded keys of all records but the first.
  std::string_view later_effects() const { return std::string_view(keys_).substr(first_bytes_); }
  size_t keys() const { return key_hashes_.size(); }
  // Whether it has reached its limit of keys or bytes.
  bool is_full() const;
  // In any database. A collision of hashes only ends the record early.
  bool has_key(std::string_view key) const;
  // Whether the record has the same head, and none of the keys.
  bool can_add(const Record& record) const;

  // `wire_context`: the record's context as it is encoded. Precondition: !is_open().
  // `mark` is empty, or an encoded key effect that changes nothing and outlives the entry. The entry gets it as its
  // last key if it has several records, and each of those changes only one slot.
  void open(const Record& record, const Clock& wire_context, std::string_view mark);
  // Asks `reserve` for the bytes by which the entry grows. If that refuses, nothing is added, and an entry that was
  // empty is no longer open. Precondition: can_add().
  bool add(const Record& record, std::string_view receipts, absl::FunctionRef<bool(size_t)> reserve);
  // Returns the entry, which is no longer open then. A small one is valid until the next call.
  RecordEncoder::Encoded close();

 private:
  Record head_;  // without keys
  std::vector<uint64_t> key_hashes_;
  size_t first_bytes_ = 0;  // of the first record's keys
  // The parts of the encoded entry.
  std::string encoded_head_;
  std::string keys_;
  std::string_view mark_;
  std::string receipts_;
  std::string entry_;
};

}  // namespace capstan
