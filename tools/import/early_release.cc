#include "tools/import/early_release.h"

#include <algorithm>
#include <utility>

#include "base/clock.h"
#include "base/hash.h"

namespace capstan::tools {
namespace {

constexpr int64_t kClockSkewMs = 1000;  // between the target's nodes
constexpr size_t kReleasePageKeys = 1000;

uint64_t deadline_id(const KeyName& key) { return hash64(key.name, key.database); }

}  // namespace

EarlyRelease::EarlyRelease(WritePipeline& target, const ExpiryHold& hold, int64_t target_time_ms)
    : target_(target), hold_(hold), clock_offset_ms_(target_time_ms - monotonic_ms()) {}

void EarlyRelease::run(const std::function<void()>& follow) {
  constexpr int64_t kSliceMs = 100;
  int64_t slice_end_ms = 0;
  ReleaseHooks hooks;
  hooks.admits = [this](std::string_view key, int64_t time_ms) {
    return admit({target_.database(), std::string(key)}, time_ms);
  };
  hooks.after_page = [&] {
    if (monotonic_ms() < slice_end_ms) return;
    const uint64_t database = target_.database();
    follow();
    target_.select(database);
    slice_end_ms = monotonic_ms() + kSliceMs;
  };
  hold_.release(target_, hooks);
  follow();
  for (size_t most = SIZE_MAX; pending_.size() > kReleasePageKeys && pending_.size() < most; follow()) {
    most = pending_.size() / 4 * 3;
    release_pending(hooks);
  }
}

// A key that is about to expire keeps its postponed TTL, because its next write would need a copy.
bool EarlyRelease::admit(const KeyName& key, int64_t time_ms) {
  const bool is_near = time_ms < monotonic_ms() + clock_offset_ms_ + 3 * kClockSkewMs;
  if (is_near) pending_.insert(key);
  if (!is_near) remember(key, time_ms);
  return !is_near;
}

void EarlyRelease::remember(const KeyName& key, int64_t time_ms) {
  int64_t& earliest_ms = deadlines_.try_emplace(deadline_id(key), time_ms).first->second;
  earliest_ms = std::min(earliest_ms, time_ms);
}

void EarlyRelease::release_pending(const ReleaseHooks& hooks) {
  const std::set<KeyName> keys = std::exchange(pending_, {});
  for (auto next = keys.begin(); next != keys.end();) {
    target_.select(next->database);
    std::vector<std::string> page;
    for (; next != keys.end() && next->database == target_.database() && page.size() < kReleasePageKeys; ++next)
      page.push_back(next->name);
    hold_.release_page(target_, page, hooks);
  }
  target_.drain();
}

// RENAME, COPY and MOVE carry TTLs of both kinds to another key.
bool EarlyRelease::note_write(const CommandKeys& keys) {
  int64_t earliest_ms = INT64_MAX;
  for (const std::vector<KeyName>* const names : {&keys.read, &keys.written}) {
    for (const KeyName& key : *names) {
      const auto found = deadlines_.find(deadline_id(key));
      if (found != deadlines_.end()) earliest_ms = std::min(earliest_ms, found->second);
    }
  }
  for (const KeyName& key : keys.written) {
    pending_.insert(key);
    if (earliest_ms != INT64_MAX) remember(key, earliest_ms);
  }
  return !keys.reads_patterns && earliest_ms > monotonic_ms() + clock_offset_ms_ + kClockSkewMs;
}

void EarlyRelease::note_replaced(const KeyName& key) {
  deadlines_.erase(deadline_id(key));
  pending_.insert(key);
}

}  // namespace capstan::tools
