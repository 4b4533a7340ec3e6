#include "server/commands/data/streams/stream_elements.h"

#include <vector>

namespace capstan {

// --- reading

RankRange StreamElements::ranks(const StreamKey& first, const StreamKey& end) {
  const uint64_t first_rank = rank(first);
  return {first_rank, std::max(rank(end), first_rank) - first_rank};
}

void StreamElements::for_each(RankRange ranks, absl::FunctionRef<void(const Element&)> visit) {
  if (ranks.count == 0) return;
  walk(ranks.first, false, [&](const Element& element) {
    visit(element);
    return --ranks.count > 0;
  });
}

void StreamElements::for_each_number(const StreamKey& prefix, absl::FunctionRef<void(uint64_t)> visit) {
  for (StreamKey from = prefix;;) {
    std::optional<uint64_t> number;
    scan(from, prefix.end(), [&](const Element& element) {
      number = read_stream_number(element.id.substr(prefix.view().size()));
      return false;
    });
    if (!number) return;
    visit(*number);
    from = prefix.with(*number).end();
  }
}

// --- ranges

void StreamElements::remove_ranks(RankRange ranks, Twins twins) {
  if (ranks.count > 0) removed_.push_back({ranks, twins});
}

StreamElements::Ranges StreamElements::kept_ranges() {
  std::ranges::sort(removed_, {}, [](const Range& range) { return range.ranks.first; });
  Ranges kept;
  uint64_t next = 0;
  for (const Range& range : removed_) {
    kept.push_back({{next, range.ranks.first - next}});
    next = range.ranks.first + range.ranks.count;
  }
  kept.push_back({{next, size() - next}});
  return kept;
}

// The slices divide the ranges as if they were one. A twin is visited with an empty value.
void StreamElements::for_each_in(const Ranges& ranges, Slice slice, absl::FunctionRef<void(const Element&)> visit) {
  uint64_t total = 0;
  for (const Range& range : ranges) total += range.ranks.count;
  RankRange wanted = part_of({0, total}, slice);
  for (const Range& range : ranges) {
    const uint64_t skipped = std::min(wanted.first, range.ranks.count);
    const uint64_t count = std::min(wanted.count, range.ranks.count - skipped);
    wanted = {wanted.first - skipped, wanted.count - count};
    for_each({range.ranks.first + skipped, count}, [&](const Element& element) {
      visit(element);
      if (range.twins != nullptr) range.twins(element, [&](const StreamKey& twin) { visit({twin.view(), {}}); });
    });
  }
}

void StreamElements::expand_ranges() {
  for_each_in(removed_, {}, [this](const Element& element) { remove(element.id); });
}

// --- committing

// The TTL stays.
void StreamElements::replace_key(absl::FunctionRef<void()> replace) {
  const int64_t expire_at_ms = evaluation_.keys().expire_at_ms(key_);
  replace();
  if (expire_at_ms != kNeverExpires) evaluation_.keys().set_expiry(key_, expire_at_ms);
}

void StreamElements::rewrite_at_once() {
  std::vector<Element> kept;
  for_each_in(kept_ranges(), {}, [&](const Element& element) {
    kept.push_back({evaluation_.keep(element.id), evaluation_.keep(element.value)});
  });
  for (const auto& [id, value] : changes_) {
    if (value) kept.push_back({id, *value});
  }
  replace_key([&] { evaluation_.collections().assign(key_, ElementKind::kEntry, kept); });
}

void StreamElements::apply_changes() {
  if (!changes_.empty()) evaluation_.collections().change(key_, ElementKind::kEntry, changes_);
  changes_.clear();
  removed_.clear();
  rewrites_ = false;
}

void StreamElements::commit() {
  if (!removed_.empty()) rewrites_ ? rewrite_at_once() : expand_ranges();
  apply_changes();
}

bool StreamElements::is_changed(std::string_view id) const {
  return std::ranges::any_of(changes_, [id](const ElementChange& change) { return change.id == id; });
}

Outcome StreamElements::commit_in_slices(Call& call) {
  const Ranges ranges = rewrites_ ? kept_ranges() : removed_;
  SlicedInput input{.variant = mix64(changes_.size(), rewrites_ ? 1 : 0)};
  for (const Range& range : ranges) {
    input.work += range.ranks.count;
    input.variant = mix64(mix64(input.variant, range.ranks.first), range.ranks.count);  // XADD's depend on the time
  }
  if (input.work <= 1 || input.work <= SlicedCommand::threshold(call)) {
    commit();
    return Outcome::kDone;
  }
  input.sources.push_back({key_, size()});
  SlicedRun run(call, input,
                BulkTarget{key_, ElementKind::kEntry, rewrites_ ? BulkAction::kReplace : BulkAction::kRemove});
  const auto read_slice = [&](SlicedResult& so_far, Slice slice) {
    for_each_in(ranges, slice, [&](const Element& element) {
      if (!is_changed(element.id))
        so_far.bulk_writer()->add({element.id, rewrites_ ? element.value : std::string_view()});
    });
    return !slice.is_last();
  };
  SlicedResult* const result = run ? run.advance(read_slice) : nullptr;
  if (run && result == nullptr) return run.pause();
  if (result == nullptr || result->bulk_writer()->elements() == 0) {
    commit();
  } else if (rewrites_) {
    replace_key([&] { result->bulk_writer()->commit(evaluation_); });
    apply_changes();
  } else {
    apply_changes();
    result->bulk_writer()->commit(evaluation_);
  }
  return Outcome::kDone;
}

void StreamElements::stage(BulkWriter& writer) {
  expand_ranges();
  for (const auto& [id, value] : changes_) writer.add({id, value.value_or(std::string_view())});
  changes_.clear();
  removed_.clear();
}

}  // namespace capstan
