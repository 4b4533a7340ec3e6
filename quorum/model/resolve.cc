#include "quorum/model/resolve.h"

#include <algorithm>
#include <array>
#include <set>
#include <tuple>
#include <utility>
#include <vector>

#include "base/check.h"
#include "quorum/model/blind_increment.h"
#include "quorum/model/element_value.h"
#include "quorum/model/hyperloglog.h"
#include "quorum/model/json_elements.h"
#include "quorum/model/mutant.h"
#include "quorum/model/outlived.h"

namespace capstan {

namespace {

Sibling sibling_around(const Versions& versions, size_t base, ElementKind kind) {
  std::string scratch;
  Sibling sibling{std::string(value_with(versions, base, scratch, kind)), versions[base].dot, versions[base].hlc, {}};
  for (const Version& version : versions) {
    if (version.dot == sibling.dot || merges_into(version, versions[base], kind)) sibling.parts.push_back(version.dot);
  }
  return sibling;
}

bool has_part(const Sibling& sibling, const Dot& dot) {
  return std::binary_search(sibling.parts.begin(), sibling.parts.end(), dot);
}

// Replaces the HyperLogLogs by their register-wise maximum, at the place of the newest.
void merge_hyperloglogs(std::vector<Sibling>& siblings) {
  const auto has_header = [](const Sibling& sibling) { return hyperloglog::is_value(sibling.value); };
  if (std::count_if(siblings.begin(), siblings.end(), has_header) < 2 || mutant(Mutant::kHyperLogLogsCompete)) return;
  hyperloglog::Registers all{};
  std::optional<size_t> newest;
  for (size_t i = siblings.size(); i-- > 0;) {
    hyperloglog::Registers own{};
    if (!has_header(siblings[i]) || !hyperloglog::merge(siblings[i].value, own)) continue;
    const hyperloglog::Registers before = all;
    std::transform(own.begin(), own.end(), all.begin(), all.begin(),
                   [](uint8_t a, uint8_t b) { return std::max(a, b); });
    if (!newest) {
      newest = i;
      continue;
    }
    if (Sibling& merged = siblings[*newest]; all != before) {
      merged.value = hyperloglog::encode(all, !hyperloglog::is_dense(merged.value));
      merged.parts.clear();
    }
    siblings.erase(siblings.begin() + static_cast<ptrdiff_t>(i));
    --*newest;
  }
}

// Replaces the parts of a Bloom filter by their bitwise OR.
void merge_bits(std::vector<Sibling>& siblings) {
  Sibling merged = siblings.back();
  for (const Sibling& sibling : siblings) {
    merged.value.resize(std::max(merged.value.size(), sibling.value.size()));
    std::transform(sibling.value.begin(), sibling.value.end(), merged.value.begin(), merged.value.begin(),
                   std::bit_or<char>());
  }
  merged.parts.clear();
  siblings = {std::move(merged)};
}

// The elements that give a type its structure have one rule, whatever the key's policy is.
bool resolves_to_greatest(ElementKind kind, std::string_view value) {
  return kind == ElementKind::kEntry || (kind == ElementKind::kJson && value.starts_with(kJsonInternalByte) &&
                                         !mutant(Mutant::kJsonPositionsConflict));
}

// Index of the sibling with the highest (or lowest) value; among equals the newest.
size_t extreme(const std::vector<Sibling>& siblings, Policy policy, ElementKind kind) {
  const bool numbers = holds_numbers(kind) &&
                       std::all_of(siblings.begin(), siblings.end(),
                                   [&](const Sibling& sibling) { return number_in(kind, sibling.value).has_value(); });
  const auto below = [&](const Sibling& a, const Sibling& b) {
    if (!numbers) return a.value < b.value;
    const Number x = *number_in(kind, a.value);
    const Number y = *number_in(kind, b.value);
    return x.is_real() || y.is_real() ? x.as_real() < y.as_real() : x.as_integer() < y.as_integer();
  };
  size_t best = 0;
  for (size_t i = 1; i < siblings.size(); ++i) {
    const bool worse = policy == Policy::kMax ? below(siblings[i], siblings[best]) : below(siblings[best], siblings[i]);
    if (!worse) best = i;
  }
  return best;
}

void unite(const std::vector<Sibling>& siblings, std::string& out) {
  std::set<std::string_view> items;
  for (const Sibling& sibling : siblings) {
    std::string_view rest = sibling.value;
    for (size_t comma; (comma = rest.find(',')) != std::string_view::npos; rest.remove_prefix(comma + 1)) {
      items.insert(rest.substr(0, comma));
    }
    items.insert(rest);
  }
  for (const std::string_view& item : items) {
    if (&item != &*items.begin()) out += ',';
    out += item;
  }
}

// A counter or bitmap created from nothing loses to every assignment, under every policy. If it won, readers would see
// the assigned value vanish without a DEL.
void drop_losing_deltas(std::vector<Sibling>& siblings, const Versions& versions) {
  const auto first_is_delta = [&](const Version& version) {
    return version.dot == siblings[0].dot && is_delta(version);
  };
  while (siblings.size() > 1 && std::any_of(versions.begin(), versions.end(), first_is_delta))
    siblings.erase(siblings.begin());
}

Sibling combine_siblings(const std::vector<Sibling>& siblings, Policy policy) {
  Sibling combined{{}, siblings.back().dot, siblings.back().hlc, {}};
  if (policy == Policy::kUnion) {
    unite(siblings, combined.value);
  } else {
    for (const Sibling& sibling : siblings) combined.value += sibling.value;
  }
  return combined;
}

}  // namespace

std::optional<Policy> parse_policy(std::string_view name) {
  static constexpr std::array<std::pair<std::string_view, Policy>, 7> kPolicies{{{"lww", Policy::kLww},
                                                                                 {"max", Policy::kMax},
                                                                                 {"min", Policy::kMin},
                                                                                 {"union", Policy::kUnion},
                                                                                 {"concat", Policy::kConcat},
                                                                                 {"manual", Policy::kManual},
                                                                                 {"lua", Policy::kLua}}};
  const auto lower = [](char c) { return c >= 'A' && c <= 'Z' ? static_cast<char>(c - 'A' + 'a') : c; };
  for (const auto& [word, policy] : kPolicies) {
    if (std::equal(name.begin(), name.end(), word.begin(), word.end(), [&](char a, char b) { return lower(a) == b; })) {
      return policy;
    }
  }
  return std::nullopt;
}

std::vector<Sibling> siblings_of(const Versions& versions, ElementKind kind) {
  if (const std::optional<Versions> live = without_outlived(versions)) return siblings_of(*live, kind);
  std::vector<Sibling> siblings;
  for (size_t i = 0; i < versions.size(); ++i) {
    if (!is_delta(versions[i])) siblings.push_back(sibling_around(versions, i, kind));
  }
  Versions counters;
  Versions bitmaps;
  for (const Version& version : versions) {
    const auto includes = [&](const Sibling& sibling) { return has_part(sibling, version.dot); };
    if (std::none_of(siblings.begin(), siblings.end(), includes))
      (version.additive ? counters : bitmaps).push_back(version);
  }
  std::sort(siblings.begin(), siblings.end(),
            [](const Sibling& a, const Sibling& b) { return std::tie(a.hlc, a.dot) < std::tie(b.hlc, b.dot); });
  for (const Versions* const deltas : {&bitmaps, &counters}) {
    if (!deltas->empty()) siblings.insert(siblings.begin(), sibling_around(*deltas, winner(*deltas), kind));
  }
  if (kind == ElementKind::kString) merge_hyperloglogs(siblings);
  if (kind == ElementKind::kBloom && siblings.size() > 1 && !mutant(Mutant::kBloomBlocksCompete)) merge_bits(siblings);
  return siblings;
}

Resolution resolve(Policy policy, const Versions& versions, ElementKind kind, const MergeFunction& merge) {
  CHECK((policy != Policy::kLua || merge) && !versions.empty());
  std::vector<Sibling> siblings = siblings_of(versions, kind);
  const auto same_value = [&](const Sibling& sibling) { return sibling.value == siblings.back().value; };
  const bool agree = std::all_of(siblings.begin(), siblings.end(), same_value);
  if (agree || !holds_numbers(kind)) policy = Policy::kLww;
  if (resolves_to_greatest(kind, siblings.back().value)) policy = Policy::kMax;
  Resolution resolution;
  const auto differs = [&](const Version& version) {
    return is_blind_increment(version) || version.deadline.at_ms != versions[0].deadline.at_ms;
  };
  resolution.all_equal = agree && siblings.size() == versions.size() && std::ranges::none_of(versions, differs);
  resolution.all_equal |= kind == ElementKind::kBloom;  // no version loses, so a STRONG read has nothing to fix
  resolution.refused = policy == Policy::kManual;
  drop_losing_deltas(siblings, versions);
  if (siblings.size() == 1) policy = Policy::kLww;
  if (policy == Policy::kMax || policy == Policy::kMin) {
    resolution.chosen = std::move(siblings[extreme(siblings, policy, kind)]);
  } else if ((policy == Policy::kUnion || policy == Policy::kConcat) &&
             (kind == ElementKind::kString || kind == ElementKind::kField)) {
    resolution.chosen = combine_siblings(siblings, policy);
  } else if (policy == Policy::kLua && kind != ElementKind::kScore) {
    std::optional<std::string> merged = merge(siblings);
    resolution.refused = !merged;
    resolution.chosen = {
        std::move(merged).value_or(siblings.back().value), siblings.back().dot, siblings.back().hlc, {}};
  } else {
    resolution.chosen = std::move(siblings.back());
  }
  return resolution;
}

bool can_stand_alone(const Versions& versions, const Sibling& chosen) {
  if (chosen.computed()) return false;
  const auto has_deadline = [](const Version& version) { return version.deadline.at_ms != kNeverExpires; };
  return std::ranges::none_of(versions, has_deadline) || mutant(Mutant::kFixDropsDeadline) ||
         deadline_of(parts_of(versions, chosen)) == deadline_of(versions);
}

std::optional<ElementEffect> fix_winner(const Versions& versions, const Sibling& chosen) {
  if (mutant(Mutant::kStrongReadKeepsLosers)) return std::nullopt;
  ElementEffect fix;
  if (!can_stand_alone(versions, chosen)) {
    fix.value = chosen.value;
    fix.stamp = chosen.hlc;  // a read must not outrank a later concurrent write
    fix.deadline.at_ms = deadline_of(versions);
    return fix;
  }
  fix.action = ElementEffect::Action::kRemove;
  fix.has_over = true;
  const bool binds = !mutant(Mutant::kStrongReadLeavesSumUnbound);
  for (const Version& version : versions) {
    if (!has_part(chosen, version.dot)) {
      fix.over.push_back(version.dot);
    } else if (binds && (chosen.parts.size() > 1 || is_blind_increment(version)) && version.bound != chosen.parts) {
      fix.binds = chosen.parts;
    }
  }
  if (fix.over.empty() && fix.binds.empty()) return std::nullopt;
  return fix;
}

bool is_contested_score(const Versions& versions) {
  if (needs_no_resolution(versions)) return false;
  const Resolution resolution = resolve(Policy::kLww, versions, ElementKind::kScore);
  return !resolution.all_equal && fix_winner(versions, resolution.chosen).has_value();
}

Versions parts_of(const Versions& versions, const Sibling& sibling) {
  Versions parts;
  for (const Version& version : versions) {
    if (has_part(sibling, version.dot)) parts.push_back(version);
  }
  return parts;
}

std::vector<Dot> replaced_by_weak_pfadd(const Versions& versions) {
  std::vector<Dot> replaced;
  for (const Version& version : versions) {
    const bool dense = hyperloglog::is_value(version.value) && hyperloglog::is_dense(version.value);
    if (!dense || !version.dot.log.agreed() || mutant(Mutant::kWeakPfaddReplacesAll)) replaced.push_back(version.dot);
  }
  return replaced;
}

}  // namespace capstan
