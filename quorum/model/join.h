// The join of one element (model, "Join", rules 2–4): the only way state changes. Pure functions over Versions; the
// caller decides which element, in which order (rule 1), and stores the outcome. Commutative, associative and
// idempotent over every delivery that rule 1 admits.
#pragma once

#include "quorum/model/record.h"
#include "quorum/model/version.h"

namespace capstan {

// While a replica replays records over a state that may already hold some of their effects (after a rebuild, or after a
// crash during a flush), amendments that a version already has are skipped. Else one that comes twice is a CHECK.
enum class Replay : bool { kNo, kYes };

// What every effect of a record has in common.
struct RecordHead {
  Dot dot;
  Hlc hlc;
  const Clock& context;
};

// Joins one mutation of any kind. True if versions changed.
bool join_element(Versions& versions, const ElementEffect& effect, const RecordHead& head, Replay replay);
// remove(key) and clear(db), for each element of the key: drops what the context covers. True if versions changed.
bool join_removal(Versions& versions, const Clock& context);

// Adds dots to a list, which ends up ascending and without duplicates.
void add_dots(std::vector<Dot>& dots, const std::vector<Dot>& more);
inline void add_dots(DotList& dots, const std::vector<Dot>& more) { add_dots(dots.edit(), more); }

// splice: value with bytes written at offset, padded with zero bytes up to there.
void splice(std::string& value, uint64_t offset, std::string_view bytes);

}  // namespace capstan
