#include "quorum/model/version.h"

#include <algorithm>
#include <cmath>
#include <tuple>

#include "base/check.h"
#include "base/hash.h"
#include "quorum/model/bit_patch.h"
#include "quorum/model/contribution_folding.h"
#include "quorum/model/element_value.h"
#include "quorum/model/float_error.h"
#include "quorum/model/mutant.h"
#include "quorum/model/outlived.h"

namespace capstan {

namespace {

// A version's value with its contributions, added to sum in order of writer identity.
Number add_version(const Version& version, ElementKind kind, Number sum) {
  if (const auto value = number_in(kind, version.value)) sum = sum + *value;
  for (const Amendment& amendment : version.amendments) {
    if (!amendment.log.agreed()) sum = sum + amendment.sum;
  }
  return sum;
}

bool has_contributions(const Version& version) {
  return std::any_of(version.amendments.begin(), version.amendments.end(),
                     [](const Amendment& amendment) { return !amendment.log.agreed(); });
}

bool has_bit_patches(const Version& version) {
  return version.origin == Origin::kBitmap ||
         std::any_of(version.amendments.begin(), version.amendments.end(),
                     [](const Amendment& amendment) { return !amendment.bits.empty(); });
}

// The value of `base` with all increments, before bit patches.
std::string_view incremented_value(const Versions& versions, const Version& base, std::string& scratch,
                                   ElementKind kind) {
  if (base.origin == Origin::kBitmap) return "";
  const auto counts = [&](const Version& other) { return other.additive && merges_into(other, base, kind); };
  // A bitmap may look like a number, and must not be reformatted as one.
  const auto increments = [](const Amendment& amendment) {
    return !amendment.log.agreed() && (amendment.bits.empty() || amendment.sum != Number());
  };
  const bool added = std::any_of(base.amendments.begin(), base.amendments.end(), increments) ||
                     std::any_of(versions.begin(), versions.end(), counts);
  if (!added || !number_in(kind, base.value)) return base.value;
  Number sum = add_version(base, kind, Number::integer(0));
  for (const Version& other : versions) {
    if (counts(other)) sum = add_version(other, kind, sum);
  }
  scratch.clear();
  append_number(kind, sum, scratch);
  return scratch;
}

std::string sum_of_bit_patches(const Versions& versions, const Version& base) {
  std::string sum;
  for (const Version& version : versions) {
    if (&version != &base && !merges_into(version, base, ElementKind::kString)) continue;
    if (version.origin == Origin::kBitmap) add_bit_patch(sum, version.value);
    for (const Amendment& amendment : version.amendments) {
      if (mutant(Mutant::kLastBitPatchWins)) sum.clear();
      add_bit_patch(sum, amendment.bits);
    }
  }
  return sum;
}

uint64_t element_hash(uint64_t key_hash, ElementKind kind, std::string_view id) {
  const uint64_t base = mix64(key_hash, static_cast<uint64_t>(kind));
  return id.empty() ? base : mix64(base, hash64(id));
}

uint64_t with_dot(uint64_t digest, LogId log, uint64_t number) { return mix64(digest, mix64(log.value, number)); }

}  // namespace

size_t winner(const Versions& versions) {
  const auto rank = [](const Version& version) { return std::tuple(!version.additive, version.hlc, version.dot); };
  CHECK(!versions.empty());
  size_t best = 0;
  for (size_t i = 1; i < versions.size(); ++i) {
    if (rank(versions[i]) > rank(versions[best])) best = i;
  }
  return best;
}

std::optional<std::string_view> value_of(const Versions& versions, std::string& scratch, ElementKind kind) {
  if (versions.empty()) return std::nullopt;
  if (const std::optional<Versions> live = without_outlived(versions))
    return scratch = std::string(value_with(*live, winner(*live), scratch, kind));
  return value_with(versions, winner(versions), scratch, kind);
}

// A delta merges into a plain version only if no STRONG read can have seen the delta alone. That holds for a version
// from the Raft log, which replaces everything that its leader has seen.
bool merges_into(const Version& delta, const Version& base, ElementKind kind) {
  if (&delta == &base || !is_delta(delta)) return false;
  if (!delta.additive && mutant(Mutant::kBitmapsCompete)) return false;
  if (is_delta(base)) return delta.additive == base.additive;
  if (!delta.bound.empty()) return std::binary_search(delta.bound.begin(), delta.bound.end(), base.dot);
  if (!delta.additive) return base.dot.log.agreed() && base.origin != Origin::kSet;
  if (delta.origin == Origin::kCounter && !base.dot.log.agreed() && !mutant(Mutant::kCounterAddsToWeakSet))
    return false;
  return (delta.hlc > base.hlc || mutant(Mutant::kOlderAdditiveCounts)) && number_in(kind, base.value).has_value();
}

std::string_view value_with(const Versions& versions, size_t chosen, std::string& scratch, ElementKind kind) {
  const std::string_view value = incremented_value(versions, versions[chosen], scratch, kind);
  if (std::none_of(versions.begin(), versions.end(), has_bit_patches)) return value;
  scratch = std::string(value);
  apply_bit_patch(sum_of_bit_patches(versions, versions[chosen]), scratch);
  return scratch;
}

int64_t deadline_of(const Versions& versions) {
  if (versions.size() == 1) return versions[0].deadline.at_ms;
  const std::optional<Versions> live = without_outlived(versions);
  return shared_deadline(live ? *live : versions);
}

// The parts of a sum share the deadline that was changed last. Bound parts are not outlived, so a deadline may have
// passed before another part was created. It does not count then, or that part's increments would be lost.
int64_t shared_deadline(const Versions& versions) {
  if (mutant(Mutant::kLatestDeadlineWins))
    return std::ranges::max(versions, {}, [](const Version& version) { return version.deadline.at_ms; }).deadline.at_ms;
  const Version& base = versions[winner(versions)];
  const auto is_part = [&](const Version& other) {
    return &other == &base || merges_into(other, base, ElementKind::kField);
  };
  const auto is_void = [&](const Version& part) {
    return !mutant(Mutant::kLateDeadline) && std::ranges::any_of(versions, [&](const Version& other) {
      return &other != &part && other.additive && is_part(other) && has_passed(part.deadline.at_ms, other.hlc.ms());
    });
  };
  Deadline newest;
  for (const Version& version : versions) {
    if (version.deadline > newest && is_part(version) && !is_void(version)) newest = version.deadline;
  }
  return newest.at_ms;
}

ElementEffect set_bit_effect(const Versions& versions, Dot anchor, uint64_t offset, bool on, std::string& patch) {
  const auto* const base =
      std::find_if(versions.begin(), versions.end(), [&](const Version& v) { return v.dot == anchor; });
  CHECK(base != versions.end());
  std::string scratch;
  patch = bit_patch_for(incremented_value(versions, *base, scratch, ElementKind::kString),
                        sum_of_bit_patches(versions, *base), offset, on);
  ElementEffect effect;
  effect.action = ElementEffect::Action::kBits;
  effect.anchor = anchor;
  effect.value = patch;
  return effect;
}

bool is_simple(const Versions& versions) {
  return versions.size() == 1 && !versions[0].additive && !has_contributions(versions[0]) &&
         !has_bit_patches(versions[0]);
}

bool adds_exactly(const Versions& versions, LogId log, const Number& addend, ElementKind kind, const Clock& context) {
  if (std::any_of(versions.begin(), versions.end(), has_bit_patches)) return false;
  const size_t changed = winner(versions);
  if (versions.size() == 1 && !has_contributions(versions[0])) return true;
  std::string scratch;
  const auto before = number_in(kind, *value_of(versions, scratch, kind));
  if (!before) return true;
  Versions after = versions;
  if (log.agreed()) {
    add_in_place(kind, after[changed].value, addend);
  } else {
    fold_retired_contributions(after[changed], context);
    auto& amendments = after[changed].amendments;
    auto at = std::find_if(amendments.begin(), amendments.end(), [&](const auto& entry) { return entry.log >= log; });
    if (at == amendments.end() || at->log != log) at = amendments.insert(at, Amendment{log, 0, {}});
    at->sum = at->sum + addend;
  }
  const auto sum = number_in(kind, *value_of(after, scratch, kind));
  const Number expected = *before + addend;
  if (!sum || !expected.is_real()) return sum == expected;
  // Some kinds are read as doubles, and the others with 17 decimal places.
  const long double usual_rounding = std::fabs(expected.as_real()) * 1e-15L + 1e-16L;
  return is_tolerable_error(sum->as_real() - expected.as_real(), addend.as_real(), usual_rounding);
}

uint64_t version_digest(uint64_t key_hash, ElementKind kind, std::string_view id, const Version& version) {
  uint64_t digest = with_dot(element_hash(key_hash, kind, id), version.dot.log, version.dot.number);
  if (mutant(Mutant::kDigestWithoutAmendments)) return digest;
  for (const Amendment& amendment : version.amendments) digest = with_dot(digest, amendment.log, amendment.last);
  for (const Dot& dot : version.bound) digest = with_dot(~digest, dot.log, dot.number);
  return with_deadline(digest, version.deadline);
}

// The dot stands for the deadline of the put.
uint64_t with_deadline(uint64_t digest, const Deadline& deadline) {
  if (deadline.changed == Hlc()) return digest;
  return mix64(digest, mix64(deadline.changed.value, static_cast<uint64_t>(deadline.at_ms)));
}

uint64_t plain_digest(uint64_t key_hash, ElementKind kind, std::string_view id, Dot dot, uint64_t own_last) {
  const uint64_t digest = with_dot(element_hash(key_hash, kind, id), dot.log, dot.number);
  return own_last == 0 ? digest : with_dot(digest, dot.log, own_last);
}

}  // namespace capstan
