// Conflict resolution: which values an element's versions stand for, which one a read returns, and how a STRONG read
// makes that choice permanent (docs/internals/model.md, "Resolution"). Pure functions, so every replica answers alike.
#pragma once

#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "quorum/model/version.h"

namespace capstan {

enum class Policy : uint8_t {
  kLww,     // the highest timestamp, then the highest dot
  kMax,     // the highest number, if all are numbers; else the last in byte order
  kMin,     // the lowest number, if all are numbers; else the first in byte order
  kUnion,   // values are lists of items with commas between them: every item once, in byte order
  kConcat,  // all values, oldest first
  kLua,     // the caller's MergeFunction
  kManual,  // reads fail until a client resolves the conflict
};

// Accepts any letter case. Nullopt: no such policy.
std::optional<Policy> parse_policy(std::string_view name);

// One of an element's competing values. Versions that merge (counters, bitmaps, HyperLogLogs) form a single sibling.
struct Sibling {
  std::string value;
  Dot dot;  // the version that increments amend
  Hlc hlc;
  std::vector<Dot> parts;  // the versions that add up to the value, ascending; empty if a merge function computed it

  bool computed() const { return parts.empty(); }
};

// In last-writer-wins order: the winner comes last.
std::vector<Sibling> siblings_of(const Versions& versions, ElementKind kind);

struct Resolution {
  Sibling chosen;
  bool all_equal = false;  // every version alone reads as the chosen value
  bool refused = false;    // the siblings differ, and the policy is manual or its MergeFunction failed
};

// Gets at least two siblings, oldest first. Returns nullopt if it fails.
using MergeFunction = std::function<std::optional<std::string>(const std::vector<Sibling>&)>;

// List elements always use lww, and so do scores under union, concat and lua. Stream elements always take the last
// value in byte order. Precondition: there is a version.
Resolution resolve(Policy policy, const Versions& versions, ElementKind kind, const MergeFunction& merge = {});

// Whether the chosen versions alone have the element's value and deadline, so that the others can be removed by dot.
bool can_stand_alone(const Versions& versions, const Sibling& chosen);

// Returns the mutation after which no other sibling can surface, or nullopt if none is needed. It removes the losers by
// dot and binds the winner's parts. It overwrites all versions instead, with a view of `chosen.value`, if they cannot
// stand alone. The caller sets the kind and the id.
std::optional<ElementEffect> fix_winner(const Versions& versions, const Sibling& chosen);

// Whether a score depends on the policy, or a STRONG read of it needs fix_winner().
bool is_contested_score(const Versions& versions);

// Returns copies of the versions that `sibling` consists of.
Versions parts_of(const Versions& versions, const Sibling& sibling);

// Returns the versions that a weak PFADD replaces. It keeps a dense HyperLogLog from the Raft log, because a concurrent
// STRONG PFADD changes that version in place.
std::vector<Dot> replaced_by_weak_pfadd(const Versions& versions);

}  // namespace capstan
