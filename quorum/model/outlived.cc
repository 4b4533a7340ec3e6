#include "quorum/model/outlived.h"

#include <algorithm>
#include <utility>

#include "quorum/model/element_value.h"
#include "quorum/model/mutant.h"

namespace capstan {
namespace {

int64_t newest_ms(const Versions& versions) { return std::ranges::max_element(versions, {}, &Version::hlc)->hlc.ms(); }

// Removing one of the bound versions would remove all, so they are outlived together or not at all.
bool is_bound_across(const Versions& versions, Hlc boundary) {
  return std::ranges::any_of(versions, [&](const Version& earlier) {
    return earlier.hlc < boundary && std::ranges::any_of(versions, [&](const Version& later) {
             return later.hlc >= boundary && std::ranges::binary_search(earlier.bound, later.dot);
           });
  });
}

// Returns the timestamp below which versions are outlived. `had_expired(from, until)` tells whether the value of the
// versions in that range of timestamps had expired by its end.
template <typename HadExpired>
Hlc start_of_last_life(const Versions& versions, HadExpired had_expired) {
  if (mutant(Mutant::kExpiredVersionCompetes)) return {};
  std::vector<Hlc> timestamps;
  for (const Version& version : versions) timestamps.push_back(version.hlc);
  std::ranges::sort(timestamps);
  Hlc start = timestamps.front();
  for (const Hlc next : timestamps) {
    if (next == start || !had_expired(start, next)) continue;
    if (!is_bound_across(versions, next) || mutant(Mutant::kBoundVersionIsOutlived)) start = next;
  }
  return start;
}

Versions written_between(const Versions& versions, Hlc from, Hlc until) {
  Versions found;
  for (const Version& version : versions) {
    if (version.hlc >= from && version.hlc < until) found.push_back(version);
  }
  return found;
}

// The string and the TTL as they were before `until`. The string's bytes are left out, because they may be many.
KeyState outline_before(const Versions& strings, const Versions& ttls, Hlc until) {
  Versions earlier;
  for (const Version& text : strings) {
    if (text.hlc < until) earlier.push_back({.dot = text.dot, .hlc = text.hlc, .origin = text.origin});
  }
  KeyState outline;
  outline.add({ElementKind::kString, {}, std::move(earlier)});
  if (Versions times = written_between(ttls, {}, until); !times.empty())
    outline.add({ElementKind::kTtl, {}, std::move(times)});
  return outline;
}

// Earlier releases let weak writes go on amending an assignment that was outlived. Amendments have no timestamp, so any
// of a writer may be such a later one.
bool has_amended_assignment_before(const Versions& strings, Hlc until) {
  const auto is_weak = [](const Amendment& amendment) { return !amendment.log.agreed(); };
  return !mutant(Mutant::kAmendedStringIsOutlived) && std::ranges::any_of(strings, [&](const Version& text) {
    return text.hlc < until && !is_delta(text) && std::ranges::any_of(text.amendments, is_weak);
  });
}

}  // namespace

std::optional<Versions> without_outlived(const Versions& field) {
  if (field.size() < 2) return std::nullopt;
  const int64_t last_ms = newest_ms(field);
  if (std::ranges::none_of(field, [&](const Version& version) { return has_passed(version.deadline.at_ms, last_ms); }))
    return std::nullopt;
  const Hlc start = start_of_last_life(field, [&](Hlc from, Hlc until) {
    return has_passed(shared_deadline(written_between(field, from, until)), until.ms());
  });
  Versions live = written_between(field, start, Hlc{UINT64_MAX});
  return live.size() < field.size() ? std::optional(std::move(live)) : std::nullopt;
}

std::vector<Dot> outlived_strings(const KeyState& state) {
  const ElementState* const text = state.find(ElementKind::kString);
  if (text == nullptr || text->versions.size() < 2) return {};
  const ElementState* const ttl = state.find(ElementKind::kTtl);
  const int64_t last_ms = newest_ms(text->versions);
  const auto had_passed = [&](const Version& time) { return has_passed(time_in(time.value), last_ms); };
  if (ttl == nullptr || std::ranges::none_of(ttl->versions, had_passed)) return {};
  const Hlc start = start_of_last_life(text->versions, [&](Hlc, Hlc until) {
    return !has_amended_assignment_before(text->versions, until) &&
           outline_before(text->versions, ttl->versions, until).expired(until.ms());
  });
  std::vector<Dot> outlived;
  for (const Version& version : text->versions) {
    if (version.hlc < start) outlived.push_back(version.dot);
  }
  return outlived;
}

ElementEffect removal_of_strings(std::vector<Dot> versions) {
  return {.action = ElementEffect::Action::kRemove, .has_over = true, .over = std::move(versions)};
}

KeyState without_strings(KeyState state, std::vector<Dot> versions) {
  state.apply({.elements = {removal_of_strings(std::move(versions))}}, {Dot(), Hlc(), Clock()}, Replay::kNo);
  return state;
}

}  // namespace capstan
