// The stored form of a bulk write (docs/internals/model.md and lmdb-store/FORMAT.md, "Bulk writes").
//
// Its staging key is a hash in kBulkDatabase with the name, and so the slot, of the key that is written.
#pragma once

#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "formats/feed/bulk_fields.h"
#include "server/eval/evaluation.h"

namespace capstan {

enum class BulkAction : uint8_t {
  kReplace = 0,  // puts elements
  kRemove = 1,
  kChange = 2,  // puts elements of a stream, and removes those with an empty value
};

// Marks a bulk write as committed.
struct BulkIntent {
  BulkAction action = BulkAction::kReplace;
  Database database = 0;
  ElementKind kind = ElementKind::kMember;
  uint64_t chunks = 0;  // staged in all, numbered from 0
  // Of the commit record.
  Hlc timestamp;
  Clock context;

  std::string encode() const;
  // nullopt: malformed.
  static std::optional<BulkIntent> decode(std::string_view bytes);
  // nullopt: the staging key is missing, uncommitted or malformed. Precondition: it is resident.
  static std::optional<BulkIntent> read(Evaluation& evaluation, const KeyRef& staging);
};

// The size of a chunk, and of a slice of work.
inline constexpr size_t kBulkChunkBytes = 128 << 10;
inline uint64_t bulk_chunk_elements(uint32_t bulk_threshold) {
  return std::clamp<uint64_t>(bulk_threshold / 8, 1, 1024);
}

void append_to_bulk_chunk(const Element& element, std::string& chunk);
// Appends views of `chunk`. False: it is malformed.
[[nodiscard]] bool decode_bulk_chunk(std::string_view chunk, BulkAction action, ElementKind kind,
                                     std::vector<Element>& out);

}  // namespace capstan
