#include "tools/import/expiry_hold.h"

#include <algorithm>
#include <map>

#include "base/hash.h"
#include "base/ids.h"
#include "base/number_text.h"
#include "formats/rdb/format.h"
#include "formats/rdb/import_state.h"

namespace capstan::tools {
namespace {

using rdb::held_range_start_ms;
using rdb::kHeldRangeMs;
using rdb::kHeldRanges;

// The ranges from `first` to before `end`.
struct HeldRanges {
  int64_t first = 0;
  int64_t end = 0;
  ReleaseHooks hooks;

  // Returns nullopt unless the time is to be restored now.
  std::optional<int64_t> real_time(std::string_view key, std::string_view reply) const {
    const int64_t time = parse_integer(reply).value_or(-1);
    if (time < held_range_start_ms(first) || time >= held_range_start_ms(end)) return std::nullopt;
    if (hooks.admits && !hooks.admits(key, rdb::time_held_in(time))) return std::nullopt;
    return rdb::time_held_in(time);
  }
};

using Names = std::vector<std::string>;

void append_request(std::string& requests, std::initializer_list<std::string_view> head, const Names& rest = {}) {
  append_array_header(requests, head.size() + rest.size());
  for (const std::string_view word : head) append_bulk(requests, word);
  for (const std::string& word : rest) append_bulk(requests, word);
}

resp::Reply require_success(const resp::Reply& reply) {
  if (reply.is_error())
    throw ReplyError("cannot restore the TTLs: " + std::string(reply.text), kind_of_error(reply.text));
  return reply;
}

// A reply of SCAN or HSCAN.
struct Page {
  Page() = default;
  explicit Page(const resp::Reply& reply) {
    const std::vector<resp::Reply> parts = resp::array_items(require_success(reply));
    cursor = parts.at(0).text;
    for (const resp::Reply& name : resp::array_items(parts.at(1))) names.emplace_back(name.text);
  }

  std::string cursor = "0";
  Names names;
};

// Passes pages of keys to `release`, with their database selected, and adds up its results.
uint64_t release_pages(WritePipeline& target, const Names& scan_options,
                       const std::function<uint64_t(const Names&)>& release) {
  uint64_t released = 0;
  for (Database database = 0; database < kUserDatabases; ++database) {
    target.select(database);
    Page page;
    do {
      std::string request;
      append_request(request, {"SCAN", page.cursor}, scan_options);
      RespSocket& socket = target.drained_socket();
      socket.send(request);
      page = Page(socket.read_reply());
      released += release(page.names);
    } while (page.cursor != "0");
  }
  target.drain();
  return released;
}

uint64_t release_keys(WritePipeline& target, const Names& keys, const HeldRanges& ranges) {
  std::string requests;
  for (const std::string& key : keys) append_request(requests, {"PEXPIRETIME", key});
  RespSocket& socket = target.drained_socket();
  socket.send(requests);
  std::vector<std::pair<std::string_view, int64_t>> held;
  for (const std::string& key : keys) {
    if (const auto time = ranges.real_time(key, require_success(socket.read_reply()).text))
      held.emplace_back(key, *time);
  }
  for (const auto& [key, time] : held) target.add({"PEXPIREAT", key, std::to_string(time)});
  if (ranges.hooks.after_page) ranges.hooks.after_page();
  return held.size();
}

// A client of an online merge has replaced the hash.
bool has_no_field_ttls(const resp::Reply& reply) {
  return reply.is_error() && ReplyError(reply.text).is(ErrorKind::kWrongType);
}

struct HashScan {
  std::string_view key;
  Page page;
  std::map<int64_t, Names> held;  // the page's held fields, by their real deadlines
};

void read_next_fields(RespSocket& socket, std::vector<HashScan>& scans) {
  constexpr size_t kFieldsPerRound = 1000;
  const std::string count = std::to_string(std::max<size_t>(kFieldsPerRound / scans.size(), 100));
  std::string requests;
  for (const HashScan& scan : scans)
    append_request(requests, {"HSCAN", scan.key, scan.page.cursor, "COUNT", count, "NOVALUES"});
  socket.send(requests);
  for (HashScan& scan : scans) {
    const resp::Reply reply = socket.read_reply();
    scan.page = has_no_field_ttls(reply) ? Page() : Page(reply);
  }
}

void find_held_fields(RespSocket& socket, std::vector<HashScan>& scans, const HeldRanges& ranges) {
  std::string requests;
  for (const HashScan& scan : scans) {
    const Names& fields = scan.page.names;
    if (!fields.empty())
      append_request(requests, {"HPEXPIRETIME", scan.key, "FIELDS", std::to_string(fields.size())}, fields);
  }
  socket.send(requests);
  for (HashScan& scan : scans) {
    scan.held.clear();
    if (scan.page.names.empty()) continue;
    const resp::Reply reply = socket.read_reply();
    if (has_no_field_ttls(reply)) continue;
    const std::vector<resp::Reply> times = resp::array_items(require_success(reply));
    for (size_t i = 0; i < times.size(); ++i) {
      if (const auto time = ranges.real_time(scan.key, times[i].text))
        scan.held[*time].push_back(scan.page.names.at(i));
    }
  }
}

// The hashes are scanned side by side, so that small ones share their round trips.
uint64_t release_fields(WritePipeline& target, const Names& keys, const HeldRanges& ranges) {
  uint64_t released = 0;
  std::vector<HashScan> scans;
  for (const std::string& key : keys) scans.push_back({key});
  if (keys.empty() && ranges.hooks.after_page) ranges.hooks.after_page();
  while (!scans.empty()) {
    read_next_fields(target.drained_socket(), scans);
    find_held_fields(target.drained_socket(), scans, ranges);
    for (const HashScan& scan : scans) {
      for (const auto& [time, fields] : scan.held) {
        const std::string deadline = std::to_string(time);
        const std::string count = std::to_string(fields.size());
        std::vector<std::string_view> command = {"HPEXPIREAT", scan.key, deadline, "FIELDS", count};
        command.insert(command.end(), fields.begin(), fields.end());
        target.add(command);
        released += fields.size();
      }
    }
    std::erase_if(scans, [](const HashScan& scan) { return scan.page.cursor == "0"; });
    if (ranges.hooks.after_page) ranges.hooks.after_page();
  }
  return released;
}

uint64_t release_ranges(WritePipeline& target, const HeldRanges& ranges, bool of_fields, bool of_keys) {
  uint64_t released = 0;
  if (of_fields) {
    released += release_pages(target, {"COUNT", "250", "TYPE", "hash"},
                              [&](const Names& keys) { return release_fields(target, keys, ranges); });
  }
  if (of_keys) {
    released +=
        release_pages(target, {"COUNT", "1000"}, [&](const Names& keys) { return release_keys(target, keys, ranges); });
  }
  return released;
}

}  // namespace

ExpiryHold::ExpiryHold(std::string_view source) : range_(static_cast<int64_t>(hash64(source) % kHeldRanges)) {}

// Times after the year 2527 need no hold, but must not look like held ones.
int64_t ExpiryHold::hold_key(int64_t expire_at_ms) {
  if (rdb::is_held_time(expire_at_ms)) return held_range_start_ms(kHeldRanges);
  if (expire_at_ms >= kHeldRangeMs) return expire_at_ms;
  holds_keys_ = true;
  return std::max<int64_t>(expire_at_ms, 0) + held_range_start_ms(range_);
}

int64_t ExpiryHold::hold_field(int64_t expire_at_ms) {
  if (expire_at_ms >= kHeldRangeMs) {
    keeps_field_order_ = false;
    return std::min(expire_at_ms, rdb::kMaxFieldDeadlineMs);
  }
  holds_fields_ = true;
  return std::max<int64_t>(expire_at_ms, 0) + held_range_start_ms(range_);
}

bool ExpiryHold::has_in_range(int64_t held_time_ms) const {
  return held_time_ms >= held_range_start_ms(range_) && held_time_ms < held_range_start_ms(range_ + 1);
}

uint64_t ExpiryHold::release(WritePipeline& target, const ReleaseHooks& hooks) const {
  return release_ranges(target, {range_, range_ + 1, hooks}, holds_fields_, holds_keys_);
}

void ExpiryHold::release_page(WritePipeline& target, const Names& keys, const ReleaseHooks& hooks) const {
  if (holds_fields_) release_fields(target, keys, {range_, range_ + 1, hooks});
  if (holds_keys_) release_keys(target, keys, {range_, range_ + 1, hooks});
}

uint64_t ExpiryHold::release_all(WritePipeline& target) { return release_ranges(target, {0, kHeldRanges}, true, true); }

}  // namespace capstan::tools
