#include "tools/backup/link_table.h"

#include <algorithm>

#include "tools/backup/ownership.h"

namespace capstan::backup {
namespace {

// A cursor begins with the size of its clock, which is never this large.
constexpr uint64_t kLinkTableTag = UINT32_MAX;

// The source had equal ranges then. Neighbouring cursors of one source shard have a log in common.
std::optional<SlotTable> table_before_resharding(const std::vector<TargetState>& states) {
  uint32_t shards = 0;
  Clock previous;
  for (const TargetState& state : states) {
    if (state.loading || state.cursors.empty()) return std::nullopt;
    // Early commits follow the cursors, and begin with 0.
    for (Decoder in(state.cursors); in.remaining() > 0 && Decoder(in).u8() != 0;) {
      const Clock clock = FeedCursor::decode(in).clock;
      shards += !of_same_cluster(clock, previous);
      previous = clock;
    }
  }
  return shards >= 1 && shards <= kSlots ? std::optional(SlotTable::even(shards)) : std::nullopt;
}

}  // namespace

void encode_link_table(const SlotTable& table, Encoder& cursors) {
  if (!is_resharded(table)) return;
  cursors.varint(kLinkTableTag);
  encode_table(table, cursors);
}

std::optional<SlotTable> decode_link_table(Decoder& cursors) {
  if (Decoder(cursors).varint() != kLinkTableTag) return std::nullopt;
  cursors.varint();
  return decode_table(cursors);
}

std::optional<SlotTable> table_of_cursors(const std::vector<TargetState>& states, const SlotTable& source) {
  std::vector<std::optional<SlotTable>> stored;
  for (const TargetState& state : states) {
    if (Decoder in(state.cursors); in.remaining() > 0) stored.push_back(decode_link_table(in));
  }
  if (stored.empty()) return source;
  const std::optional<SlotTable>& first = stored.front();
  const auto is_like_first = [&](const std::optional<SlotTable>& table) {
    return table && first ? table->ranges() == first->ranges() : !table && !first;
  };
  if (!std::ranges::all_of(stored, is_like_first)) return std::nullopt;
  if (first) return first;
  return is_resharded(source) ? table_before_resharding(states) : source;
}

}  // namespace capstan::backup
