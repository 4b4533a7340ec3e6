#include "quorum/testing/oracle/join_answers.h"

#include <algorithm>

namespace capstan {
namespace {

// Merges two copies of one version. Each log's later amendment wins, as does the value that R amended last.
Version join_amendments(const Version& a, const Version& b) {
  Version out = a;
  add_dots(out.bound, b.bound);
  out.deadline = std::max(a.deadline, b.deadline);
  bool newer_value = false;
  for (const Amendment& theirs : b.amendments) {
    auto at = std::ranges::lower_bound(out.amendments, theirs.log, {}, &Amendment::log);
    if (at == out.amendments.end() || at->log != theirs.log) {
      out.amendments.insert(at, theirs);
    } else if (at->last < theirs.last) {
      *at = theirs;
    } else {
      continue;
    }
    newer_value |= theirs.log.agreed();
  }
  if (newer_value) out.value = b.value;
  return out;
}

}  // namespace

Versions join_answers(const Versions& a, const Clock& a_clock, const Versions& b, const Clock& b_clock) {
  Versions out;
  auto x = a.begin();
  auto y = b.begin();
  while (x != a.end() || y != b.end()) {
    if (y == b.end() || (x != a.end() && x->dot < y->dot)) {
      if (!b_clock.covers(x->dot)) out.push_back(*x);
      ++x;
    } else if (x == a.end() || y->dot < x->dot) {
      if (!a_clock.covers(y->dot)) out.push_back(*y);
      ++y;
    } else {
      out.push_back(join_amendments(*x++, *y++));
    }
  }
  // An effect that removes no dot still drops the versions whose binding is broken.
  join_element(out, {.action = ElementEffect::Action::kRemove, .has_over = true}, {{}, {}, a_clock}, Replay::kNo);
  return out;
}

KeyState join_answers(const KeyState& a, const Clock& a_clock, const KeyState& b, const Clock& b_clock) {
  static const Versions kNone;
  KeyState out;
  const auto add = [&](const ElementState& element, Versions versions) {
    if (!versions.empty()) out.add({element.kind, element.id, std::move(versions)});
  };
  for (const ElementState& mine : a.elements()) {
    const ElementState* const theirs = b.find(mine.kind, mine.id);
    add(mine, join_answers(mine.versions, a_clock, theirs ? theirs->versions : kNone, b_clock));
  }
  for (const ElementState& theirs : b.elements()) {
    if (a.find(theirs.kind, theirs.id) == nullptr) add(theirs, join_answers(kNone, a_clock, theirs.versions, b_clock));
  }
  return out;
}

}  // namespace capstan
