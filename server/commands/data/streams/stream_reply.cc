#include "server/commands/data/streams/stream_reply.h"

namespace capstan {

void write_stream_entry(resp::Writer& reply, const StreamEntry& entry, size_t further_items) {
  reply.array(2 + further_items);
  write_stream_id(reply, entry.id);
  reply.array(2 * entry.field_count());
  entry.for_each_field([&](std::string_view name, std::string_view value) {
    reply.bulk(name);
    reply.bulk(value);
  });
}

uint64_t write_stream_entries(resp::Writer& reply, Stream& stream, const StreamInterval& interval, uint64_t limit) {
  const size_t start = reply.position();
  const uint64_t count =
      stream.for_each(interval, limit, [&](const StreamEntry& entry) { write_stream_entry(reply, entry); });
  reply.array_at(start, count);
  return count;
}

}  // namespace capstan
