#include "quorum/model/clock.h"

#include <algorithm>

#include "quorum/model/retirement_table.h"

namespace capstan {

namespace {
constexpr auto kByLog = [](const Dot& entry, LogId log) { return entry.log < log; };

// Field by field: copying a Dot that was just built stalls on store forwarding.
void append(auto& entries, LogId log, uint64_t number) {
  Dot& entry = entries.emplace_back();
  entry.log = log;
  entry.number = number;
}
}  // namespace

Clock::Clock(std::initializer_list<Dot> dots) {
  for (const Dot& dot : dots) set(dot.log, dot.number);
}

Clock::Iterator& Clock::Iterator::operator++() {
  const Dot* const own = own_ < clock_->entries_.size() ? &clock_->entries_[own_] : nullptr;
  const size_t rows = clock_->retired_ == 0 ? 0 : clock_->table_->rows().size();
  for (; shared_ < rows; ++shared_) {
    const size_t rank = clock_->table_->ranks_by_log()[shared_];
    const Dot& shared = clock_->table_->rows()[rank].end;
    if (rank >= clock_->retired_ || shared.number == 0) continue;
    if (own != nullptr && own->log < shared.log) break;
    ++shared_;
    current_ = &shared;
    return *this;
  }
  ++own_;
  current_ = own;
  return *this;
}

template <typename Predicate>
bool Clock::all_entries(size_t skipped, Predicate predicate) const {
  for (const Dot& entry : entries_) {
    if (!predicate(entry)) return false;
  }
  for (size_t rank = skipped; rank < retired_; ++rank) {
    if (!predicate(table_->rows()[rank].end)) return false;
  }
  return true;
}

[[gnu::noinline]] uint64_t Clock::search(LogId log) const {
  const auto* const at =
      std::partition_point(entries_.begin(), entries_.end(), [log](const Dot& entry) { return entry.log < log; });
  if (at != entries_.end() && at->log == log) return at->number;
  const size_t rank = retired_ == 0 ? SIZE_MAX : table_->rank(log);
  return rank < retired_ ? table_->rows()[rank].end.number : 0;
}

uint64_t Clock::retired_at(LogId log) const {
  const size_t rank = retired_ == 0 || log.agreed() ? SIZE_MAX : table_->rank(log);
  return rank < retired_ ? table_->rows()[rank].index : 0;
}

size_t Clock::common_retired(const RetirementTable* table, size_t count) const {
  const size_t common = std::min(retired_, count);
  return common != 0 && table_->fingerprint(common) == table->fingerprint(common) ? common : 0;
}

void Clock::unshare(size_t count) {
  if (retired_ <= count) return;
  while (retired_ > count) {
    const Dot& entry = table_->rows()[--retired_].end;
    if (entry.number != 0) entries_.push_back(entry);
  }
  std::sort(entries_.begin(), entries_.end());
}

void Clock::include_retired(const std::shared_ptr<const RetirementTable>& table, size_t count) {
  const size_t common = common_retired(table.get(), count);
  if (common == count) return;
  unshare(common);
  table_ = table;
  retired_ = count;
  const auto shared = [this](const Dot& entry) { return retired_at(entry.log) != 0; };
  entries_.erase(std::remove_if(entries_.begin(), entries_.end(), shared), entries_.end());
}

Clock Clock::without_retired(uint64_t index) const {
  Clock rest;
  rest.entries_ = entries_;
  if (retired_ == 0) return rest;
  const size_t omitted = table_->count_at(index);
  if (omitted >= retired_) return rest;
  rest = *this;
  rest.unshare(omitted);
  rest.retired_ = 0;
  return rest;
}

[[gnu::flatten]] bool Clock::covers(const Clock& other) const {
  return other.all_entries(common_retired(other), [this](const Dot& theirs) { return covers(theirs); });
}

bool Clock::operator==(const Clock& other) const {
  if (retired_ == other.retired_ && common_retired(other) == retired_) return entries_ == other.entries_;
  return covers(other) && other.covers(*this);
}

Clock Clock::ahead_of(const Clock& other) const {
  Clock ahead;
  all_entries(common_retired(other), [&](const Dot& mine) {
    if (!other.covers(mine)) ahead.entries_.push_back(mine);
    return true;
  });
  std::sort(ahead.entries_.begin(), ahead.entries_.end());
  return ahead;
}

void Clock::set(LogId log, uint64_t number) {
  if (number != 0 && entries_.size() <= kLinearSearch) {
    for (Dot& entry : entries_) {
      if (entry.log != log) continue;
      entry.number = number;
      return;
    }
  }
  if (retired_at(log) != 0) {
    if (search(log) == number) return;
    unshare(table_->rank(log));
  }
  auto at = std::lower_bound(entries_.begin(), entries_.end(), log, kByLog);
  const bool named = at != entries_.end() && at->log == log;
  if (number == 0) {
    if (named) entries_.erase(at);
  } else if (named) {
    at->number = number;
  } else if (at == entries_.end()) {
    append(entries_, log, number);
  } else {
    entries_.insert(at, Dot{log, number});
  }
}

void Clock::merge(const Clock& other) {
  const auto within_end = [&other](const Dot& mine) { return other.retired_at(mine.log) == 0 || other.covers(mine); };
  if (other.retired_ > retired_ && all_entries(common_retired(other), within_end)) {
    include_retired(other.table_, other.retired_);
  }
  other.all_entries(common_retired(other), [this](const Dot& theirs) {
    if (!covers(theirs)) set(theirs.log, theirs.number);
    return true;
  });
}

void Clock::intersect(const Clock& other) {
  unshare(common_retired(other));
  auto keep = entries_.begin();
  for (Dot mine : entries_) {
    mine.number = std::min(mine.number, other[mine.log]);
    if (mine.number != 0) *keep++ = mine;
  }
  entries_.erase(keep, entries_.end());
}

void Clock::encode(Encoder& out) const {
  out.varint(size());
  const auto encode_entry = [&out](const Dot& entry) {
    char bytes[sizeof entry.log.value + kMaxVarintBytes];
    store_le(bytes, entry.log.value);
    out.raw({bytes, store_varint(bytes + sizeof entry.log.value, entry.number)});
  };
  retired_ == 0 ? std::for_each(entries_.begin(), entries_.end(), encode_entry)
                : std::for_each(begin(), end(), encode_entry);
}

Clock Clock::decode(Decoder& in) {
  Clock clock;
  clock.decode_from(in);
  return clock;
}

void Clock::decode_from(Decoder& in) {
  clear();
  LogId before;
  for (uint64_t left = in.varint(); left != 0 && in.ok(); --left) {
    const Dot entry{LogId{in.u64()}, in.varint()};
    if (entry.log <= before || entry.number == 0) in.fail();
    if (in.ok()) append(entries_, entry.log, entry.number);
    before = entry.log;
  }
}

}  // namespace capstan
