// The Raft entry that consecutive commands of one connection share (docs/internals/model.md, "Groups"), until the
// leader appends it. It consists of *parts*, each the net effect of one write set. The parts have the same dot,
// timestamp and context, and distinct keys. So the entry is an ordinary record with all their keys, followed by the
// receipts of all commands.
//
// The last part is replaced whenever a further command has continued its write set. If such a command fails halfway,
// the entry still has the effects of the earlier ones.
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
  // What a record that is added has to do with the last part.
  enum class Part : uint8_t { kNew, kReplacesLast };
  enum class KeyPlace : uint8_t { kNowhere, kLastPart, kEarlierPart };

  bool is_open() const { return !encoded_head_.empty(); }
  // Precondition of the next seven: is_open().
  const Record& head() const { return head_; }
  size_t keys() const { return key_hashes_.size(); }
  size_t last_part_bytes() const { return keys_.size() - earlier_bytes_; }
  // Whether it has reached its limit of keys or bytes.
  bool is_full() const;
  // Whether the record has the same head, and none of the keys of the parts that would stay.
  bool can_add(const Record& record, Part part) const;
  // Whether the record has exactly the effects of the last part.
  bool is_last_part(const Record& record) const;
  // The keys of all parts, as encode_key_effects() has written them.
  std::string_view effects() const { return keys_; }
  // In any database. A collision of hashes is harmless, because it hides no key of an earlier part.
  KeyPlace find_key(std::string_view key) const;

  // `wire_context`: the record's context as it is encoded. Precondition: !is_open().
  // `mark` is empty, or an encoded key effect that changes nothing and outlives the entry. The entry gets it as its
  // last key if it has several parts, and each of those changes only one slot.
  void open(const Record& record, const Clock& wire_context, std::string_view mark);
  // Asks `reserve` for the bytes by which the entry grows. If that refuses, nothing changes, except that an entry
  // which was empty is no longer open. Precondition: can_add().
  bool add(const Record& record, Part part, std::string_view receipts, absl::FunctionRef<bool(size_t)> reserve);
  // Returns the entry, which is no longer open then. A small one is valid until the next call.
  RecordEncoder::Encoded close();

 private:
  std::string_view encode(const Record& record) const;

  Record head_;  // without keys
  std::vector<uint64_t> key_hashes_;
  // Of all parts but the last.
  size_t earlier_keys_ = 0;
  size_t earlier_bytes_ = 0;
  mutable std::string scratch_;
  // The pieces of the encoded entry.
  std::string encoded_head_;
  std::string keys_;
  std::string_view mark_;
  std::string receipts_;
  std::string entry_;
};

}  // namespace capstan
