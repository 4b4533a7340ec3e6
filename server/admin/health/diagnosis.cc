#include "server/admin/health/diagnosis.h"

#include <algorithm>

#include "server/node/worker/worker.h"

namespace capstan::health {
namespace {

constexpr std::string_view kReadsField = "reads-per-minute";
constexpr std::string_view kWritesField = "writes-per-minute";

template <typename T, typename Rank>
std::vector<T> highest(std::vector<T> all, size_t count, Rank rank) {
  std::ranges::sort(all, std::greater(), rank);
  all.resize(std::min(all.size(), count));
  return all;
}

}  // namespace

Rows slow_command_rows(Worker& worker, size_t count) {
  std::vector<const CommandLogEntry*> entries;
  for (const CommandLogEntry& entry : worker.stats().command_log(CommandLogKind::kSlow).entries())
    entries.push_back(&entry);
  Rows rows;
  for (const CommandLogEntry* const entry : highest(std::move(entries), count, &CommandLogEntry::value)) {
    rows.emplace_back()
        .set("time", entry->time_s)
        .set("microseconds", entry->value)
        .set("command", entry->words.unpack())
        .set("client", entry->peer_address)
        .set("client-name", entry->client_name);
  }
  return rows;
}

Rows merge_slow_commands(Rows reported, size_t count) {
  return highest(std::move(reported), count, [](const Row& row) { return row.number("microseconds"); });
}

// A key that is hot in the cluster need not be among the first of any one worker.
Rows hot_key_rows(Worker& worker, size_t count) {
  constexpr size_t kFurtherKeys = 200;
  Rows rows;
  for (const HotKey& key : worker.host().hot_keys().top(count + kFurtherKeys)) {
    rows.emplace_back()
        .set("id", key.id)
        .set("db", key.database)
        .set("key", key.name)
        .set("shard", worker.slot_table().shard_of(key.slot))
        .set(kReadsField, key.reads)
        .set(kWritesField, key.writes);
  }
  return rows;
}

Rows merge_hot_keys(const Rows& reported, size_t count) {
  Rows sums;
  std::map<int64_t, size_t> positions;  // by id
  for (const Row& row : reported) {
    const auto [position, is_new] = positions.emplace(row.number("id"), sums.size());
    if (is_new) {
      sums.push_back(row);
      for (const std::string_view internal : {"id", "node"}) sums.back().erase(internal);
      continue;
    }
    Row& sum = sums[position->second];
    for (const std::string_view field : {kReadsField, kWritesField})
      sum.set(field, sum.number(field) + row.number(field));
  }
  return highest(std::move(sums), count,
                 [](const Row& row) { return row.number(kReadsField) + row.number(kWritesField); });
}

}  // namespace capstan::health
