#include "server/client/pipeline/key_order.h"

#include <algorithm>

#include "base/hash.h"
#include "server/shard/transactions/transaction_mutant.h"
#include "server/table/key_positions.h"

namespace capstan {

void KeyOrder::begin(const Step& step, uint64_t place, uint64_t first_place) {
  constexpr uint64_t kRecentPlaces = 4096;
  place_ = place;
  first_place_ = first_place;
  is_strong_ = step.is_strong();
  has_effect_ = step.has_effect;
  names_all_keys_ = true;
  has_keys_ = false;
  const uint64_t other_end = all_[is_strong_ ? 0 : 1].of_all;
  needs_keys_ = other_end != 0 && other_end + kRecentPlaces > first_place;
  keys_.clear();
}

// A script counts with its declared keys. SCAN, DBSIZE and the like count as reads of no key.
void KeyOrder::add_command(const CommandSpec& spec, std::span<const std::string_view> words) {
  if (is_publication(spec)) return;
  const bool writes = (spec.flags & (kWrite | kMayReplicate)) != 0;
  bool has_key = false;
  for_each_key(spec, words, [&](size_t i) {
    has_key = true;
    if (needs_keys_) keys_.push_back({hash64(words[i]), writes});
  });
  has_keys_ |= has_key;
  names_all_keys_ &= (has_key || (!writes && spec.is(kSpansKeyspace))) && spec.scope != Scope::kConnection &&
                     (spec.flags & (kAdmin | kChangeFeed)) == 0 && !spec.is(kReadsPatterns);
}

uint64_t KeyOrder::follows_until() const {
  if (!names_all_keys_) return Step::kUnnamed;
  if (!has_keys_ && !has_effect_) return 0;
  const size_t other = is_strong_ ? 0 : 1;
  uint64_t end = has_effect_ ? unrecorded_[other].of_all : unrecorded_[other].of_writes;
  if (!is_strong_ && has_effect_ && !is_mutant(TransactionMutant::kWeakWritesPassStrong)) end = all_[other].of_all;
  for (const NamedKey& key : keys_) {
    if (const auto found = uses_.find(key.hash); found != uses_.end())
      end = std::max(end, key.writes ? found->second[other].of_all : found->second[other].of_writes);
  }
  return end > first_place_ ? end : 0;
}

void KeyOrder::record(const Step& step) {
  const auto note = [this](EndsByKind& ends, bool writes) {
    Ends& own = ends[is_strong_ ? 1 : 0];
    own.of_all = place_ + 1;
    if (writes) own.of_writes = place_ + 1;
  };
  note(all_, has_effect_);
  if (step.follows_until == Step::kUnnamed || !has_keys_ || is_mutant(TransactionMutant::kIgnoresKeys)) return;
  if (!needs_keys_) return note(unrecorded_, has_effect_);
  for (const NamedKey& key : keys_) note(uses_[key.hash], key.writes);
  constexpr size_t kFewUses = 256;
  if (uses_.size() > 2 * uses_after_forgetting_ + kFewUses) forget_answered();
}

void KeyOrder::forget_answered() {
  absl::erase_if(
      uses_, [this](const auto& use) { return std::max(use.second[0].of_all, use.second[1].of_all) <= first_place_; });
  uses_after_forgetting_ = uses_.size();
}

// Precondition: all requests have been answered.
void KeyOrder::free_memory() {
  uses_ = decltype(uses_)();
  keys_ = decltype(keys_)();
  uses_after_forgetting_ = 0;
}

}  // namespace capstan
