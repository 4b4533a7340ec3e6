// The source's slot table that a standby's cursors belong to. Once the source is resharded, each shard of the standby
// stores the table before its cursors. Until then the cursors have the format of release 35fb935.
#pragma once

#include <optional>
#include <vector>

#include "formats/feed/status_reply.h"

namespace capstan::backup {

// Both do nothing for a table that is not resharded.
void encode_link_table(const SlotTable& table, Encoder& cursors);
std::optional<SlotTable> decode_link_table(Decoder& cursors);

// Takes the states of the standby's shards in slot order, and the source's table. Returns nullopt if the cursors
// belong to no single table, as after an interrupted first copy.
std::optional<SlotTable> table_of_cursors(const std::vector<TargetState>& states, const SlotTable& source);

}  // namespace capstan::backup
