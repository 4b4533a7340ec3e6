// Stream IDs and entries in replies.
#pragma once

#include "server/commands/data/streams/stream.h"
#include "server/table/command.h"

namespace capstan {

inline void write_stream_id(resp::Writer& reply, StreamId id) { reply.bulk(StreamIdText(id).view()); }
// The caller writes `further_items` after the ID and the fields.
void write_stream_entry(resp::Writer& reply, const StreamEntry& entry, size_t further_items = 0);
// Writes an array of up to `limit` entries, and returns how many.
uint64_t write_stream_entries(resp::Writer& reply, Stream& stream, const StreamInterval& interval, uint64_t limit);

}  // namespace capstan
