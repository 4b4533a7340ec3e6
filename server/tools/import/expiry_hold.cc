#include "server/tools/import/expiry_hold.h"

#include <algorithm>

#include "base/hash.h"
#include "base/ids.h"
#include "base/number_text.h"
#include "server/rdb/import_state.h"

namespace capstan::tools {
namespace {

using rdb::held_range_start_ms;
using rdb::kHeldRangeMs;
using rdb::kHeldRanges;

resp::Reply read_success(RespSocket& socket) {
  const resp::Reply reply = socket.read_reply();
  if (reply.is_error()) throw std::runtime_error("cannot restore the TTLs: " + std::string(reply.text));
  return reply;
}

// Returns the keys' expiry times.
std::vector<int64_t> read_expiry_times(RespSocket& socket, const std::vector<resp::Reply>& keys) {
  std::string queries;
  for (const resp::Reply& key : keys) {
    append_array_header(queries, 2);
    append_bulk(queries, "PEXPIRETIME");
    queries += key.bytes;
  }
  socket.send(queries);
  std::vector<int64_t> times(keys.size());
  for (int64_t& time : times) time = parse_integer(read_success(socket).text).value_or(-1);
  return times;
}

uint64_t release_ranges(WritePipeline& target, int64_t first, int64_t end) {
  uint64_t released = 0;
  for (Database database = 0; database < kUserDatabases; ++database) {
    target.select(database);
    std::string cursor = "0";
    do {
      RespSocket& socket = target.drained_socket();
      socket.send_command({"SCAN", cursor, "COUNT", "1000"});
      const std::string scanned(read_success(socket).bytes);
      const std::vector<resp::Reply> parts = resp::array_items(resp::first_reply(scanned));
      const std::vector<resp::Reply> keys = resp::array_items(parts.at(1));
      const std::vector<int64_t> times = read_expiry_times(socket, keys);
      for (size_t i = 0; i < keys.size(); ++i) {
        if (times[i] < held_range_start_ms(first) || times[i] >= held_range_start_ms(end)) continue;
        target.add({"PEXPIREAT", keys[i].text, std::to_string((times[i] - held_range_start_ms(0)) % kHeldRangeMs)});
        ++released;
      }
      cursor = parts[0].text;
    } while (cursor != "0");
  }
  target.drain();
  return released;
}

}  // namespace

ExpiryHold::ExpiryHold(std::string_view source) : range_(static_cast<int64_t>(hash64(source) % kHeldRanges)) {}

// Times after the year 2527 need no hold.
int64_t ExpiryHold::hold(int64_t expire_at_ms) {
  if (expire_at_ms >= kHeldRangeMs) return expire_at_ms;
  holds_any_ = true;
  return std::max<int64_t>(expire_at_ms, 0) + held_range_start_ms(range_);
}

bool ExpiryHold::is_held(int64_t expire_at_ms) {
  return expire_at_ms >= held_range_start_ms(0) && expire_at_ms < held_range_start_ms(kHeldRanges);
}

uint64_t ExpiryHold::release(WritePipeline& target) const {
  return holds_any_ ? release_ranges(target, range_, range_ + 1) : 0;
}

uint64_t ExpiryHold::release_all(WritePipeline& target) { return release_ranges(target, 0, kHeldRanges); }

}  // namespace capstan::tools
