#include "server/shard/quorums/strong_lag.h"

#include <algorithm>
#include <utility>

#include "base/database_map.h"

namespace capstan {

consensus::Index StrongLag::last_entry() {
  const consensus::Index applied = member_.applied();
  if (member_.group().log().last() <= applied || member_.serves()) return 0;
  const consensus::Time now = boot_ns();
  if (std::exchange(applied_, applied) != applied || indexed_ <= applied) applied_at_ = now;
  if (now - applied_at_ >= kPatienceMs * consensus::kMillisecond) return 0;
  index_new_entries();
  return last_with_keys_ > applied ? last_with_keys_ : 0;
}

void StrongLag::forget_applied() {
  if (indexed_ == 0) return;
  keys_.settle(member_.applied());
  if (indexed_ <= member_.applied()) indexed_ = 0;
}

// Entries beyond the limit for one call count as changing every key.
void StrongLag::index_new_entries() {
  constexpr size_t kMaxDecodedBytes = 4 << 20;
  const consensus::Log& log = member_.group().log();
  const consensus::Index applied = std::max(member_.applied(), log.base());
  if (indexed_ > applied && !log.matches(indexed_, indexed_term_)) {  // a new leader has replaced entries
    keys_ = LastWriteIndex();
    indexed_ = last_with_keys_ = 0;
  }
  keys_.settle(applied);
  const auto swaps_databases = [](const KeyEffect& effect) { return is_database_map(effect.database, effect.key); };
  Record record;
  size_t bytes = 0;
  for (consensus::Index index = std::max(indexed_, applied) + 1; index <= log.last(); ++index) {
    const std::string_view encoded = log.entry(index).record;
    bytes += encoded.size();
    Decoder in(encoded);
    if (bytes > kMaxDecodedBytes || !decode_record_into(member_.log(), in, record, 1)) {
      keys_.add_all_keys(last_with_keys_ = log.last());
      break;
    }
    keys_.add(record, index);
    if (std::ranges::any_of(record.keys, swaps_databases)) keys_.add_all_keys(index);
    if (record.has_effect()) last_with_keys_ = index;
  }
  indexed_ = log.last();
  indexed_term_ = log.last_term();
}

bool StrongLag::misses_entries() const {
  const consensus::Group& group = member_.group();
  if (group.leads()) return false;
  return group.lacks_committed_entries() || group.current_at() == INT64_MIN ||
         group.heard_at() < boot_ns() - group.election_timeout_min();
}

}  // namespace capstan
