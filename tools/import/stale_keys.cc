#include "tools/import/stale_keys.h"

#include <algorithm>

#include "base/clock.h"

namespace capstan::tools {
namespace {

size_t memory_of(const KeyName& key) { return 2 * key.name.size() + 128; }

}  // namespace

bool StaleKeys::overflowed() const { return name_bytes_ > size_t{256} << 20; }

std::vector<KeyName> StaleKeys::first(size_t count) const {
  std::vector<KeyName> names;
  for (auto at = keys_.begin(); at != keys_.end() && names.size() < count; ++at) names.push_back(at->first);
  return names;
}

void StaleKeys::add(const std::vector<KeyName>& keys) {
  bool any_wanted = false;
  for (const KeyName& key : keys) {
    const auto [entry, is_new] = keys_.emplace(key, State::kWanted);
    any_wanted |= entry->second == State::kWanted;
    if (!is_new) continue;
    wanted_.push_back(key);
    name_bytes_ += memory_of(key);
  }
  for (const KeyName& key : keys) {
    if (State& state = keys_.at(key); any_wanted && state == State::kFetched) state = State::kFetchedAndWanted;
  }
}

void StaleKeys::fetch(RedisSource& source) {
  constexpr size_t kKeysPerRequest = 16;
  constexpr size_t kMaxCopies = 10'000;
  constexpr size_t kMaxBytes = 64 << 20;
  constexpr int64_t kRestFactor = 4;  // DUMP blocks the source
  const int64_t start_ms = monotonic_ms();
  if (wanted_.empty() || !copies_.empty() || start_ms < next_fetch_ms_) return;
  for (size_t bytes = 0; !wanted_.empty() && bytes < kMaxBytes && copies_.size() < kMaxCopies;) {
    const auto end = wanted_.begin() + static_cast<ptrdiff_t>(std::min(wanted_.size(), kKeysPerRequest));
    for (KeyCopy& copy : source.copy(std::vector(wanted_.begin(), end))) {
      bytes += copy.payload ? copy.payload->size() : 0;
      keys_.at(copy.key) = State::kFetched;
      copies_.push_back(std::move(copy));
    }
    wanted_.erase(wanted_.begin(), end);
  }
  next_fetch_ms_ = start_ms + (1 + kRestFactor) * (monotonic_ms() - start_ms);
}

KeyCopy StaleKeys::take_copy() {
  KeyCopy copy = std::move(copies_.front());
  copies_.pop_front();
  if (State& state = keys_.at(copy.key); state == State::kFetchedAndWanted) {
    state = State::kWanted;
    wanted_.push_back(copy.key);
  } else {
    keys_.erase(copy.key);
    name_bytes_ -= memory_of(copy.key);
  }
  return copy;
}

}  // namespace capstan::tools
