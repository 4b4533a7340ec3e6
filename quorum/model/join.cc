#include "quorum/model/join.h"

#include <algorithm>

#include "base/check.h"
#include "quorum/model/bit_patch.h"
#include "quorum/model/contribution_folding.h"
#include "quorum/model/element_value.h"
#include "quorum/model/mutant.h"
#include "quorum/model/splice_list.h"

namespace capstan {

namespace {

constexpr auto kByDot = [](const Version& version, const Dot& dot) { return version.dot < dot; };
constexpr auto kAmendmentByLog = [](const Amendment& amendment, LogId log) { return amendment.log < log; };

Version* find_version(Versions& versions, const Dot& dot) {
  auto at = std::lower_bound(versions.begin(), versions.end(), dot, kByDot);
  return at != versions.end() && at->dot == dot ? &*at : nullptr;
}

// Removes the versions that are bound to one that is gone.
void remove_broken_bindings(Versions& versions) {
  const auto is_gone = [&](const Dot& dot) { return find_version(versions, dot) == nullptr; };
  const auto is_broken = [&](const Version& version) {
    return std::any_of(version.bound.begin(), version.bound.end(), is_gone);
  };
  while (true) {
    const auto* const broken = std::find_if(versions.begin(), versions.end(), is_broken);
    if (broken == versions.end()) return;
    versions.erase(broken);
  }
}

bool bind_versions(Versions& versions, const std::vector<Dot>& dots) {
  bool changed = false;
  for (const Dot& dot : dots) {
    Version* const version = find_version(versions, dot);
    if (version == nullptr) continue;
    const size_t before = version->bound.size();
    add_dots(version->bound, dots);
    changed |= version->bound.size() != before;
  }
  return changed;
}

bool remove_by_dot(Versions& versions, const std::vector<Dot>& dots) {
  const size_t before = versions.size();
  for (const Dot& dot : dots) {
    if (const Version* const version = find_version(versions, dot)) versions.erase(version);
  }
  return versions.size() != before;
}

// Rule 2, first half: does this put take that version away?
bool replaces(const ElementEffect& put, const RecordHead& head, const Dot& dot) {
  if (put.has_over && !mutant(Mutant::kOverAsContext)) {
    return std::ranges::contains(put.over, dot);
  }
  if (mutant(Mutant::kPutKeepsCovered)) return false;
  if (mutant(Mutant::kPutDropsConcurrent)) return true;
  return head.context.covers(dot);
}

void become_put(Version& version, const ElementEffect& put, const RecordHead& head) {
  version.dot = head.dot;
  version.hlc = put.stamp.value_or(head.hlc);
  version.additive = put.additive;
  version.value.assign(put.value);
  version.amendments.clear();
  version.origin = put.origin;
  version.bound.clear();
  version.deadline = put.deadline;
}

bool join_put(Versions& versions, const ElementEffect& put, const RecordHead& head) {
  // The usual case keeps the version's memory: the only version there is gives way.
  if (versions.size() == 1 && versions[0].dot != head.dot && replaces(put, head, versions[0].dot)) {
    become_put(versions[0], put, head);
    return true;
  }
  const auto gone = std::remove_if(versions.begin(), versions.end(),
                                   [&](const Version& version) { return replaces(put, head, version.dot); });
  bool changed = gone != versions.end();
  versions.erase(gone, versions.end());
  const auto at = std::lower_bound(versions.begin(), versions.end(), head.dot, kByDot);
  if (at == versions.end() || at->dot != head.dot) {
    become_put(*versions.emplace(at), put, head);
    changed = true;
  }
  return changed;
}

// Taking the greater deadline is idempotent, so it needs no entry among the amendments.
bool join_deadline(Version& version, const Deadline& deadline) {
  const bool wins = mutant(Mutant::kLastArrivedDeadline) ? !deadline.is_default() : deadline > version.deadline;
  if (wins) version.deadline = deadline;
  return wins;
}

bool amend_value(Version* version, const ElementEffect& amend, const RecordHead& head, Replay replay) {
  const bool folded = !head.dot.log.agreed() && fold_retired_contributions(*version, head.context);
  auto& amendments = version->amendments;
  auto at = std::lower_bound(amendments.begin(), amendments.end(), head.dot.log, kAmendmentByLog);
  if (at == amendments.end() || at->log != head.dot.log) at = amendments.insert(at, Amendment{head.dot.log, 0, {}});
  if (head.dot.number <= at->last && !mutant(Mutant::kReplayAmendmentTwice)) {
    CHECK(replay == Replay::kYes, "join step 4: only a replay repeats an amendment");
    return folded;
  }
  at->last = head.dot.number;
  if (amend.action == ElementEffect::Action::kBits) {
    add_bit_patch(at->bits, amend.value);
    return true;
  }
  if (version->origin == Origin::kBitmap) return true;  // its value is a patch, which nothing changes in place
  const bool agreed = head.dot.log.agreed();
  if (amend.action == ElementEffect::Action::kAssign) {
    CHECK(agreed, "join step 4: only the Raft log assigns");
    version->value.assign(amend.value);
    return true;
  }
  if (amend.splices()) {
    CHECK(agreed, "join step 4: only the Raft log splices");
    for_each_splice(amend, [&](uint64_t offset, std::string_view bytes) { splice(version->value, offset, bytes); });
    return true;
  }
  if (agreed) add_in_place(amend.kind, version->value, amend.addend);
  if (!agreed || mutant(Mutant::kContributionOfAgreed)) at->sum = at->sum + amend.addend;
  return true;
}

// Rule 4.
bool join_amend(Versions& versions, const ElementEffect& amend, const RecordHead& head, Replay replay) {
  Version* const version = find_version(versions, amend.anchor);
  if (version == nullptr) return false;  // the SET or DEL that replaced it counts as having come after
  const bool changed = amend.action != ElementEffect::Action::kExpire && amend_value(version, amend, head, replay);
  return join_deadline(*version, amend.deadline) || changed;
}

}  // namespace

bool join_element(Versions& versions, const ElementEffect& effect, const RecordHead& head, Replay replay) {
  if (effect.action == ElementEffect::Action::kRemove && !effect.has_over) return join_removal(versions, head.context);
  const bool puts = effect.action == ElementEffect::Action::kPut;
  bool changed = puts ? join_put(versions, effect, head) : remove_by_dot(versions, effect.over);
  if (effect.amends()) changed |= join_amend(versions, effect, head, replay);
  changed |= bind_versions(versions, effect.binds);
  remove_broken_bindings(versions);
  return changed;
}

bool join_removal(Versions& versions, const Clock& context) {
  const auto gone = std::remove_if(versions.begin(), versions.end(), [&](const Version& version) {
    return context.covers(version.dot) || mutant(Mutant::kRemoveIgnoresContext);
  });
  const bool changed = gone != versions.end();
  versions.erase(gone, versions.end());
  remove_broken_bindings(versions);
  return changed;
}

void add_dots(std::vector<Dot>& dots, const std::vector<Dot>& more) {
  dots.insert(dots.end(), more.begin(), more.end());
  std::sort(dots.begin(), dots.end());
  dots.erase(std::unique(dots.begin(), dots.end()), dots.end());
}

void splice(std::string& value, uint64_t offset, std::string_view bytes) {
  if (value.size() < offset) value.resize(offset);
  value.replace(offset, bytes.size(), bytes);
}

}  // namespace capstan
