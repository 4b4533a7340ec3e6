#include "server/tools/expiry_hold.h"

#include <algorithm>

#include "base/clock.h"
#include "base/ids.h"
#include "base/number_text.h"
#include "server/process/text.h"

namespace capstan::tools {
namespace {

// Times before the year 2527 move to a range some 170,000 years ahead. Later ones need no hold.
constexpr int64_t kHeldRangeMs = int64_t{1} << 44;
constexpr int64_t kHoldOffsetMs = 5'432'100'000'000'000;

// Before version 7, Redis replicates expiry times in the form that the client used.
struct ExpiryForm {
  std::string_view command;
  std::string_view set_option;
  std::string_view set_command;
  int64_t unit_ms;
  bool relative;
};
constexpr ExpiryForm kExpiryForms[] = {{"pexpireat", "pxat", "", 1, false},
                                       {"expireat", "exat", "", 1000, false},
                                       {"pexpire", "px", "psetex", 1, true},
                                       {"expire", "ex", "setex", 1000, true}};

resp::Reply read_success(RespSocket& socket) {
  const resp::Reply reply = socket.read_reply();
  if (reply.is_error()) throw std::runtime_error("cannot restore the TTLs: " + std::string(reply.text));
  return reply;
}

// Returns the next cursor.
std::string release_some(RespSocket& socket, WritePipeline& target, const std::string& cursor) {
  target.drain();
  socket.send_command({"SCAN", cursor, "COUNT", "1000"});
  const std::string scanned(read_success(socket).bytes);
  const std::vector<resp::Reply> parts = resp::array_items(resp::first_reply(scanned));
  const std::vector<resp::Reply> keys = resp::array_items(parts.at(1));
  std::string queries;
  for (const resp::Reply& key : keys) {
    append_array_header(queries, 2);
    append_bulk(queries, "PEXPIRETIME");
    queries += key.bytes;
  }
  socket.send(queries);
  std::vector<int64_t> times(keys.size());
  for (int64_t& time : times) time = parse_integer(read_success(socket).text).value() - kHoldOffsetMs;
  for (size_t i = 0; i < keys.size(); ++i) {
    if (times[i] >= 0 && times[i] < kHeldRangeMs) target.add({"PEXPIREAT", keys[i].text, std::to_string(times[i])});
  }
  return std::string(parts[0].text);
}

}  // namespace

int64_t ExpiryHold::hold(int64_t expire_at_ms) {
  if (expire_at_ms >= kHeldRangeMs) return expire_at_ms;
  holds_any_ = true;
  return std::max<int64_t>(expire_at_ms, 0) + kHoldOffsetMs;
}

std::string ExpiryHold::hold_argument(std::string_view amount, int64_t unit_ms, bool relative) {
  const std::optional<int64_t> number = parse_integer(amount);
  if (!number) throw std::runtime_error("the source sent an invalid expiry time");
  const int64_t base_ms = relative ? wall_ms() : 0;
  return std::to_string(hold(base_ms + std::clamp<int64_t>(*number, 0, (INT64_MAX - base_ms) / unit_ms) * unit_ms));
}

// The source sends only commands that took effect, so their conditions (NX, GT, …) are dropped.
void ExpiryHold::forward(Words command, WritePipeline& target) {
  if (command.size() < 3) return target.add(command);
  const std::string_view name = command[0];
  const std::string_view key = command[1];
  for (const ExpiryForm& form : kExpiryForms) {
    const auto held = [&](size_t index) { return hold_argument(command[index], form.unit_ms, form.relative); };
    if (same_word(name, form.command)) return target.add({"PEXPIREAT", key, held(2)});
    if (same_word(name, form.set_command)) return target.add({"SET", key, command.back(), "PXAT", held(2)});
    for (size_t i = 3; i + 1 < command.size() && same_word(name, "set"); ++i) {
      if (same_word(command[i], form.set_option)) return target.add({"SET", key, command[2], "PXAT", held(i + 1)});
    }
  }
  if (!same_word(name, "restore") || command.size() < 4 || command[2] == "0") return target.add(command);
  const bool relative =
      std::none_of(command.begin() + 4, command.end(), [](auto word) { return same_word(word, "absttl"); });
  target.add({"RESTORE", key, hold_argument(command[2], 1, relative), command[3], "REPLACE", "ABSTTL"});
}

void ExpiryHold::release(RespSocket& socket, WritePipeline& target) const {
  for (Database database = 0; holds_any_ && database < kUserDatabases; ++database) {
    target.select(database);
    std::string cursor = "0";
    do {
      cursor = release_some(socket, target, cursor);
    } while (cursor != "0");
  }
  target.drain();
}

}  // namespace capstan::tools
