#include "tools/compare/key_comparison.h"

#include <algorithm>

#include "base/number_text.h"
#include "formats/json/numbers.h"
#include "formats/rdb/format.h"
#include "formats/rdb/import_state.h"
#include "quorum/model/hyperloglog.h"
#include "tools/export/target_script.h"

namespace capstan::tools::compare {
namespace {

using std::to_string;
using Items = std::vector<Reply>;

constexpr size_t kPageBytes = 512 << 10;
constexpr std::string_view kLastStreamId = "18446744073709551615-18446744073709551615";

void expect_same(std::string_view kind, std::string_view at, std::string_view here, std::string_view there) {
  if (here != there) throw Difference(kind, at, here, there);
}

std::string_view text_at(const Items& items, size_t index) {
  return index < items.size() ? std::string_view(items[index].text) : kAbsent;
}

void expect_same_item(std::string_view kind, std::string_view at, const Items& here, const Items& there, size_t index) {
  if (index >= std::min(here.size(), there.size()) || here[index].text != there[index].text)
    throw Difference(kind, at, text_at(here, index), text_at(there, index));
}

// For pages of XRANGE and XPENDING, whose rows begin with an ID.
void expect_same_ids(std::string_view kind, std::string_view at, const Items& here, const Items& there) {
  for (size_t i = 0; i < std::max(here.size(), there.size()); ++i) {
    const auto id = [i](const Items& rows) { return i < rows.size() ? text_at(rows[i].items, 0) : kAbsent; };
    expect_same(kind, at, id(here), id(there));
  }
}

void expect_same_entries(const Items& here, const Items& there) {
  expect_same_ids("entry", "", here, there);
  for (size_t entry = 0; entry < here.size(); ++entry) {
    const Items& ours = here[entry].items.at(1).items;
    const Items& theirs = there.at(entry).items.at(1).items;
    for (size_t i = 0; i < std::max(ours.size(), theirs.size()); ++i)
      expect_same_item("entry", here[entry].items[0].text, ours, theirs, i);
  }
}

void expect_same_counters(const Reply& here, const Reply& there) {
  constexpr const char* kDeleted = "max-deleted-entry-id";
  for (const char* name : {"last-generated-id", "entries-added"})
    expect_same("stream", name, here.field(name), there.field(name));
  // An export that has used XDEL can lower this ID to 0-1, but not to 0-0.
  if (here.field(kDeleted) == "0-0" && there.field(kDeleted) == "0-1") return;
  expect_same("stream", kDeleted, here.field(kDeleted), there.field(kDeleted));
}

void expect_same_in_group(const Reply& here, const Reply& there, const char* name) {
  expect_same("group", std::string(here.field("name")) + ' ' + name, here.field(name), there.field(name));
}

std::string_view name_of_row(const Reply& row) { return row.items.empty() ? row.text : row.field("name"); }

// Sorts two lists of names, or of maps that have a name, and returns the names.
std::vector<std::string> expect_same_names(std::string_view kind, std::string_view at, Items& here, Items& there) {
  const auto by_name = [](const Reply& a, const Reply& b) { return name_of_row(a) < name_of_row(b); };
  std::sort(here.begin(), here.end(), by_name);
  std::sort(there.begin(), there.end(), by_name);
  std::vector<std::string> names;
  for (size_t i = 0; i < std::max(here.size(), there.size()); ++i) {
    if (i == there.size() || (i < here.size() && by_name(here[i], there[i])))
      throw Difference(kind, at, name_of_row(here[i]), kAbsent);
    if (i == here.size() || by_name(there[i], here[i])) throw Difference(kind, at, kAbsent, name_of_row(there[i]));
    names.emplace_back(name_of_row(here[i]));
  }
  return names;
}

// Servers differ in when they cache the count and when they change to the dense form.
bool are_equal_hyperloglogs(std::string_view here, std::string_view there) {
  if (!hyperloglog::is_value(here) || !hyperloglog::is_value(there)) return false;
  hyperloglog::Registers ours{};
  hyperloglog::Registers theirs{};
  return hyperloglog::merge(here, ours) && hyperloglog::merge(there, theirs) && ours == theirs;
}

// RedisJSON prints the floats of a typed array with fewer digits than it stores. This puts the exact ones in their
// place.
void restore_typed_floats(const nlohmann::json& exact, nlohmann::json& printed, bool is_item, unsigned depth = 0) {
  if (exact.type() != printed.type() || exact.size() != printed.size() || depth > json::kMaxDepth) return;
  if (is_item && exact.is_number_float() && json::is_printed_as(exact.get<double>(), printed.get<double>()))
    printed = exact;
  if (!exact.is_structured()) return;
  auto child = printed.begin();
  for (const nlohmann::json& each : exact)
    restore_typed_floats(each, *child++, exact.is_array() && depth > 0, depth + 1);
}

// Ignores the order of members, and how strings and doubles are spelt.
void expect_same_json(std::string_view at, const std::string& here, const std::string& there, const Rules& rules) {
  if (here == there) return;
  nlohmann::json ours = nlohmann::json::parse(here, nullptr, false);
  nlohmann::json theirs = nlohmann::json::parse(there, nullptr, false);
  if (ours.is_discarded() || theirs.is_discarded()) return expect_same("value", at, here, there);
  const auto [is_exact_here, is_exact_there] = rules.prints_exact_floats;
  if (is_exact_here && !is_exact_there) restore_typed_floats(ours, theirs, false);
  if (is_exact_there && !is_exact_here) restore_typed_floats(theirs, ours, false);
  expect_same("value", at, ours.dump(), theirs.dump());
}

int64_t time_in(const Reply& reply) {
  const std::optional<int64_t> time = parse_integer(reply.text);
  if (!time) throw ConnectionError("an expiry time is not a number");
  return *time;
}

}  // namespace

KeyComparison::KeyComparison(std::string_view key, const Rules& rules, Depth depth)
    : key_(key), rules_(rules), steps_(depth == Depth::kPresence ? check_presence() : compare_key()) {
  steps_.next();
}

bool KeyComparison::resume(uint64_t reply_bytes) try {
  reply_bytes_ = reply_bytes;
  for (Exchange& each : exchanges_) {
    each.requests.clear();
    each.digests.clear();
  }
  const bool continues = steps_.next();
  for (Exchange& each : exchanges_) each.replies.clear();
  return continues;
} catch (const Difference& found) {
  difference_ = found;
  return false;
}

void KeyComparison::ask(Side side, const Command& command, Digest digest) {
  append_array_header(exchanges_[side].requests, command.size());
  for (const std::string_view word : command) append_bulk(exchanges_[side].requests, word);
  exchanges_[side].digests.push_back(digest);
}

void KeyComparison::ask_both(const Command& command, Digest digest) {
  ask(kHere, command, digest);
  ask(kThere, command, digest);
}

Reply& KeyComparison::reply(Side side, size_t index) {
  Reply& found = exchanges_[side].replies.at(index);
  if (found.is_error)
    throw Difference("unreadable", "", side == kHere ? found.text : "", side == kHere ? "" : found.text);
  return found;
}

bool KeyComparison::turn_page(size_t elements) {
  constexpr size_t kMaxPageSize = 512;
  const size_t fitting = elements == 0 ? page_size_ : elements * kPageBytes / (reply_bytes_ + 1);
  return elements >= std::exchange(page_size_, std::clamp<size_t>(fitting, 1, std::min(4 * page_size_, kMaxPageSize)));
}

bool KeyComparison::is_page_too_large() const {
  return std::ranges::any_of(exchanges_, [](const Exchange& each) {
    return !each.replies.empty() && each.replies[0].is_error && ReplyError(each.replies[0].text).is_too_large();
  });
}

bool KeyComparison::shrink_page() { return is_page_too_large() && std::exchange(page_size_, 1) > 1; }

void KeyComparison::expect_same_deadline(std::string_view kind, std::string_view at, std::array<int64_t, 2> times) {
  const auto text = [](int64_t time) { return time < 0 ? std::string(kAbsent) : to_string(time); };
  const auto accept_postponed = [&](Side side, int64_t real_time, bool will_be_restored) {
    times[side] = real_time;
    std::array<std::string, 2> texts{text(times[kHere]), text(times[kThere])};
    texts[side] += " (postponed; run --finish)";
    if (!will_be_restored) throw Difference(kind, at, texts[kHere], texts[kThere]);
    has_postponed_ttl_ = true;
  };
  const bool are_equal = times[kHere] == times[kThere];  // a standby has the times of its source
  for (const Side side : {kHere, kThere}) {
    int64_t& time = times[side];
    const auto has_import = [&](Side into) {
      return (into == side || are_equal) && rules_.tools->has_import(into, time);
    };
    if (rdb::is_held_time(time))
      accept_postponed(side, rdb::time_held_in(time), has_import(kHere) || has_import(kThere));
    if (kind == "field-ttl") time = std::min(time, rdb::kMaxFieldDeadlineMs);  // only Valkey has later ones
  }
  // A fallback has real times until the export's first pass reaches them.
  const int64_t restored = rules_.is_export_target ? real_time_in_target(times[kThere]) : times[kThere];
  if (times[kHere] >= 0 && std::abs(restored - times[kHere]) < std::abs(times[kThere] - times[kHere]))
    accept_postponed(kThere, restored, rules_.tools->has_export());
  const auto [earlier, later] = std::minmax(times[kHere], times[kThere]);
  if (earlier == later || (earlier >= 0 && later - earlier <= rules_.ttl_tolerance_ms)) return;
  throw Difference(kind, at, text(times[kHere]), text(times[kThere]));
}

rdb::Steps KeyComparison::check_presence() {
  ask(kHere, {"EXISTS", key_});
  co_yield {};
  if (reply(kHere).text == "1") co_return;
  for (Steps steps = compare_key(); steps.next();) co_yield {};
}

rdb::Steps KeyComparison::compare_key() {
  ask_both({"TYPE", key_});
  ask_both({"PEXPIRETIME", key_});
  co_yield {};
  const std::string type = reply(kHere).text;
  const std::string other_type = reply(kThere).text;
  if (type == "none" && other_type == "none") co_return;
  if (type == "none") throw Difference("only-there", "", kAbsent, other_type);
  if (other_type == "none") throw Difference("only-here", "", type, kAbsent);
  expect_same("type", "", type, other_type);
  const std::array<int64_t, 2> times{time_in(reply(kHere, 1)), time_in(reply(kThere, 1))};
  for (Steps steps = compare_value(type); steps.next();) co_yield {};
  expect_same_deadline("ttl", "", times);
}

rdb::Steps KeyComparison::compare_value(const std::string& type) {
  if (type == "string") return compare_string();
  if (type == "list" || type == "zset") return compare_by_rank(type == "list");
  if (type == "hash" || type == "set") return compare_by_name(type == "hash");
  if (type == "stream") return compare_stream();
  if (type == "ReJSON-RL") return compare_document();
  if (type == "MBbloom--" && rules_.same_filter_layout) return compare_filter();
  throw Difference("incomparable", "", type, type);
}

rdb::Steps KeyComparison::compare_string() {
  size_t size = 64 << 10;  // more than any HyperLogLog has
  for (size_t offset = 0;; offset += std::exchange(size, std::min(2 * size, kPageBytes))) {
    ask_both({"GETRANGE", key_, to_string(offset), to_string(offset + size - 1)});
    co_yield {};
    const std::string& here = reply(kHere).text;
    const std::string& there = reply(kThere).text;
    if (here != there && (offset > 0 || !are_equal_hyperloglogs(here, there))) {
      const size_t common = std::mismatch(here.begin(), here.end(), there.begin(), there.end()).first - here.begin();
      throw Difference("value", "byte " + to_string(offset + common), here, there);
    }
    if (here.size() < size) co_return;
  }
}

rdb::Steps KeyComparison::compare_by_rank(bool is_list) {
  const size_t width = is_list ? 1 : 2;
  for (size_t rank = 0;;) {
    const std::string first = to_string(rank);
    const std::string last = to_string(rank + page_size_ - 1);
    Command command{is_list ? "LRANGE" : "ZRANGE", key_, first, last};
    if (!is_list) command.emplace_back("WITHSCORES");
    ask_both(command, Digest::kAll);
    co_yield {};
    if (shrink_page()) continue;
    const Items& here = reply(kHere).items;
    const Items& there = reply(kThere).items;
    for (size_t i = 0; i < std::max(here.size(), there.size()); i += width, ++rank) {
      expect_same_item(is_list ? "value" : "member", "index " + to_string(rank), here, there, i);
      if (is_list) continue;
      // Servers print the same double with different digits.
      if (std::strtod(here.at(i + 1).text.c_str(), nullptr) != std::strtod(there.at(i + 1).text.c_str(), nullptr))
        throw Difference("score", here[i].text, here[i + 1].text, there[i + 1].text);
    }
    if (!turn_page(here.size() / width)) co_return;
  }
}

// The servers scan in different orders. The keys are equal if their sizes are, and each element here is also there.
rdb::Steps KeyComparison::compare_by_name(bool is_hash) {
  for (std::string cursor = "0";;) {
    ask(kHere, {is_hash ? "HSCAN" : "SSCAN", key_, cursor, "COUNT", to_string(page_size_)},
        is_hash ? Digest::kValuesOfPairs : Digest::kNone);
    co_yield {};
    if (shrink_page()) continue;
    if (is_hash && cursor == "0" && is_page_too_large()) {
      for (Steps steps = compare_each_field(); steps.next();) co_yield {};
      break;
    }
    cursor = reply(kHere).items.at(0).text;
    const Items page = std::move(reply(kHere).items.at(1).items);
    turn_page(is_hash ? page.size() / 2 : page.size());
    if (!page.empty()) ask_for_elements(page, is_hash);
    if (cursor == "0") ask_both({is_hash ? "HLEN" : "SCARD", key_});
    co_yield {};
    if (is_hash) expect_same_fields(page);
    for (size_t i = 0; !is_hash && i < page.size(); ++i) {
      if (reply(kThere).items.at(i).text != "1") throw Difference("member", "", page[i].text, kAbsent);
    }
    if (cursor == "0") break;
  }
  expect_same("length", "", last_reply(kHere).text, last_reply(kThere).text);
}

// HSCAN returns a hash with few fields at once, however large their values are. The last replies are the hashes' sizes.
rdb::Steps KeyComparison::compare_each_field() {
  ask(kHere, {"HKEYS", key_});
  co_yield {};
  const Items names = std::move(reply(kHere).items);
  for (const Reply& name : names) {
    ask(kHere, {"HGET", key_, name.text}, Digest::kAll);
    co_yield {};
    Items field(1, name);
    field.push_back(std::move(reply(kHere)));
    ask_for_elements(field, true);
    co_yield {};
    expect_same_fields(field);
  }
  ask_both({"HLEN", key_});
  co_yield {};
}

void KeyComparison::ask_for_elements(const Items& page, bool is_hash) {
  const auto with_names = [&](Command command) {
    for (size_t i = 0; i < page.size(); i += is_hash ? 2 : 1) command.emplace_back(page[i].text);
    return command;
  };
  for (const Side side : {kHere, kThere}) {
    if (is_hash && rules_.has_field_ttls[side])
      ask(side, with_names({"HPEXPIRETIME", key_, "FIELDS", to_string(page.size() / 2)}));
  }
  ask(kThere, with_names({is_hash ? "HMGET" : "SMISMEMBER", key_}), Digest::kAll);
}

void KeyComparison::expect_same_fields(const Items& page) {
  for (size_t i = 0; i < page.size() / 2; ++i) {
    const std::string& name = page[2 * i].text;
    const Reply& value = reply(kThere, rules_.has_field_ttls[kThere] ? 1 : 0).items.at(i);
    if (value.is_null) throw Difference("field", name, page[2 * i + 1].text, kAbsent);
    expect_same("field", name, page[2 * i + 1].text, value.text);
    const auto time = [&](Side side) {
      return rules_.has_field_ttls[side] && i < reply(side).items.size() ? time_in(reply(side).items[i]) : -1;
    };
    expect_same_deadline("field-ttl", name, {time(kHere), time(kThere)});
  }
}

rdb::Steps KeyComparison::compare_stream() {
  for (std::string start = "-"; !start.ends_with(kLastStreamId);) {
    ask_both({"XRANGE", key_, start, "+", "COUNT", to_string(page_size_)}, Digest::kAll);
    co_yield {};
    if (shrink_page()) continue;
    const Items& entries = reply(kHere).items;
    expect_same_entries(entries, reply(kThere).items);
    if (!turn_page(entries.size())) break;
    start = '(' + entries.back().items.at(0).text;
  }
  ask_both({"XINFO", "GROUPS", key_});
  ask_both({"XINFO", "STREAM", key_}, Digest::kAll);
  co_yield {};
  expect_same_counters(last_reply(kHere), last_reply(kThere));
  const std::vector<std::string> groups = expect_same_names("group", "", reply(kHere).items, reply(kThere).items);
  for (size_t i = 0; i < groups.size(); ++i) {
    expect_same_in_group(reply(kHere).items[i], reply(kThere).items[i], "last-delivered-id");
    if (rules_.strict) expect_same_in_group(reply(kHere).items[i], reply(kThere).items[i], "entries-read");
  }
  for (const std::string& group : groups) {
    for (Steps steps = compare_group(group); steps.next();) co_yield {};
  }
}

rdb::Steps KeyComparison::compare_group(const std::string& name) {
  constexpr size_t kConsumerColumn = 1;
  constexpr size_t kDeliveriesColumn = 3;
  for (std::string start = "-"; !start.ends_with(kLastStreamId);) {
    ask_both({"XPENDING", key_, name, start, "+", to_string(page_size_)}, Digest::kAll);
    co_yield {};
    const Items& here = reply(kHere).items;
    const Items& there = reply(kThere).items;
    expect_same_ids("pending", name, here, there);
    for (size_t i = 0; i < here.size(); ++i) {
      const std::string at = name + ' ' + here[i].items.at(0).text;
      expect_same_item("pending", at, here[i].items, there.at(i).items, kConsumerColumn);
      if (rules_.strict) expect_same_item("deliveries", at, here[i].items, there[i].items, kDeliveriesColumn);
    }
    if (!turn_page(here.size())) break;
    start = '(' + here.back().items[0].text;
  }
  if (!rules_.strict) co_return;
  ask_both({"XINFO", "CONSUMERS", key_, name}, Digest::kAll);
  co_yield {};
  expect_same_names("consumer", name, reply(kHere).items, reply(kThere).items);
}

// Equal texts need only their digests. A document that is too large for one JSON.GET is read member by member.
rdb::Steps KeyComparison::compare_document() {
  ask_both({"JSON.GET", key_, "$"}, Digest::kAll);
  co_yield {};
  std::vector<std::string> paths(1, "$");
  if (exchanges_[kHere].replies.at(0).is_error || is_page_too_large()) {
    ask_both({"JSON.OBJKEYS", key_});
    co_yield {};
    paths = expect_same_names("member", "", reply(kHere).items, reply(kThere).items);
    for (std::string& path : paths) path = "$[" + Json(path).dump() + ']';
  } else if (reply(kHere).text == reply(kThere).text) {
    co_return;
  }
  for (const std::string& path : paths) {
    ask_both({"JSON.GET", key_, path});
    co_yield {};
    if (reply(kHere).text == "[]") throw Difference("unreadable", path, "no match", "");
    expect_same_json(path, reply(kHere).text, reply(kThere).text, rules_);
  }
}

rdb::Steps KeyComparison::compare_filter() {
  std::string iterator = "0";
  do {
    ask_both({"BF.SCANDUMP", key_, iterator}, Digest::kAll);
    co_yield {};
    expect_same_item("value", "chunk " + iterator, reply(kHere).items, reply(kThere).items, 1);
    iterator = reply(kHere).items[0].text;
  } while (iterator != "0");
}

}  // namespace capstan::tools::compare
