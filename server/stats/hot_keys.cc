#include "server/stats/hot_keys.h"

#include <algorithm>
#include <cmath>
#include <utility>

#include "base/hash.h"
#include "base/slot.h"

namespace capstan {
namespace {

// The id breaks ties, so exactly half of the keys go.
void drop_colder_half(absl::flat_hash_map<uint64_t, HotKey>& table) {
  std::vector<std::pair<uint64_t, uint64_t>> ranks;
  ranks.reserve(table.size());
  for (const auto& [id, key] : table) ranks.emplace_back(key.uses(), id);
  const auto middle = ranks.begin() + static_cast<ptrdiff_t>(ranks.size() / 2);
  std::nth_element(ranks.begin(), middle, ranks.end());
  std::for_each(ranks.begin(), middle, [&table](const auto& rank) { table.erase(rank.second); });
}

}  // namespace

void HotKeys::set_sampling(uint32_t interval) {
  if (std::exchange(interval_, interval) == interval) return;
  if (interval == 0) clear();
  begin_second();
}

void HotKeys::begin_second() {
  exact_left_ = kExactPerSecond;
  until_sample_ = interval_ == 0 ? UINT64_MAX : 1;
}

void HotKeys::tick(int64_t now_ms) {
  const int64_t before = std::exchange(second_, now_ms / 1000);
  if (before == second_) return;
  begin_second();
  if (before == 0) return;
  const int64_t ended = std::min<int64_t>(second_ / kWindowSeconds - before / kWindowSeconds, std::ssize(windows_));
  std::rotate(windows_.begin(), windows_.end() - ended, windows_.end());
  std::for_each_n(windows_.begin(), ended, [](Table& window) { window = Table(); });
}

// Geometric gaps equal a random choice for each command, so a periodic workload cannot hide a key.
uint64_t HotKeys::take_sample() {
  const bool is_exact = exact_left_ > 0;
  exact_left_ -= is_exact ? 1 : 0;
  until_sample_ = 1;
  if (exact_left_ == 0 && interval_ > 1)
    until_sample_ += static_cast<uint64_t>(std::log1p(-random_.unit()) / std::log1p(-1.0 / interval_));
  return is_exact ? 1 : interval_;
}

void HotKeys::add(Database database, std::string_view name, bool is_write, uint64_t weight) {
  Table& table = windows_.front();
  if (table.size() >= kKeysPerWindow) drop_colder_half(table);
  const uint64_t id = hash64(name, database);
  const auto [entry, is_new] = table.try_emplace(id);
  if (is_new) entry->second = {id, database, slot_of(name), std::string(name.substr(0, HotKey::kMaxNameBytes))};
  (is_write ? entry->second.writes : entry->second.reads) += weight;
  ++entry->second.samples;
}

std::vector<HotKey> HotKeys::top(size_t count) const {
  Table sums;
  for (const Table& window : windows_) {
    for (const auto& [id, key] : window) {
      const auto [sum, is_new] = sums.try_emplace(id, key);
      if (is_new) continue;
      sum->second.reads += key.reads;
      sum->second.writes += key.writes;
      sum->second.samples += key.samples;
    }
  }
  std::vector<HotKey> keys;
  keys.reserve(sums.size());
  for (auto& [id, key] : sums) {
    if (key.samples > 1 || key.uses() == 1) keys.push_back(std::move(key));
  }
  std::ranges::sort(keys, std::greater(), &HotKey::uses);
  keys.resize(std::min(count, keys.size()));
  return keys;
}

void HotKeys::clear() {
  for (Table& window : windows_) window = Table();
}

}  // namespace capstan
