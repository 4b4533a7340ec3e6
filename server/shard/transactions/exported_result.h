// What a command has written to a destination in another shard. The shard of its largest source computes it, and the
// coordinator passes it to the destination's shard, in several parts if it is large.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "server/eval/bulk_staging.h"

namespace capstan {

struct ExportedResult {
  // --- the next chunks of a bulk write
  ElementKind kind = ElementKind::kMember;
  uint64_t first_chunk = 0;
  std::vector<std::string> chunks;
  // --- only in the last part
  std::string reply;       // the command's
  std::string copy;        // the destination without the chunks (key_copy.h)
  std::string_view event;  // a literal

  bool is_last() const { return !reply.empty(); }
  void take_chunks(BulkStaging& staging);
  // Replaces the key by the copy, and reports the events. Returns false if the copy is malformed.
  [[nodiscard]] bool store(Evaluation& evaluation, const KeyRef& key) const;

  // It begins with '+', so that it differs from the command's error.
  std::string encode() const;
  // nullopt: malformed, or such an error.
  static std::optional<ExportedResult> decode(std::string_view bytes);
};

}  // namespace capstan
