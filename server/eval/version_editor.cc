#include "server/eval/version_editor.h"

#include <algorithm>

#include "quorum/model/bit_patch.h"

namespace capstan {

Lookup VersionEditor::read(const KeyRef& key, std::optional<std::string_view> id, KeyState& out, ElementKind& visible) {
  const Evaluation::Sight& sight = evaluation_.see(key);
  if (!sight.resident) return Lookup::kNotResident;
  if (!sight.exists) return Lookup::kMissing;
  visible = sight.kind;
  if (sight.whole) {
    out = sight.long_string != nullptr ? sight.long_string->state() : *sight.state;
  } else if (!sight.collection) {
    if (!evaluation_.read(*sight.row, out)) return Lookup::kNotResident;
  } else if (!id || !holds_numbers(visible)) {
    return Lookup::kWrongType;
  } else if (lmdb_store::ElementView found; evaluation_.elements(evaluation_.sight_).find(*id, found)) {
    out.add({visible, std::string(*id), lmdb_store::versions_of(found, evaluation_.keyspace_.logs())});
  }
  return Lookup::kFound;
}

bool VersionEditor::has_seen(const Clock& clock) const {
  return std::all_of(clock.begin(), clock.end(), [this](const Dot& dot) {
    return evaluation_.keyspace_.meta().applied().covers(dot) || evaluation_.context_->covers(dot);
  });
}

void VersionEditor::replace(const KeyRef& key, ElementKind kind, const Element& element, std::vector<Dot> versions) {
  const Evaluation::Sight& sight = evaluation_.see(key);
  sight.exists ? evaluation_.repeat_expiry(key, sight) : evaluation_.begin_life(key, sight);
  evaluation_.add_effect(
      key, {.kind = kind, .id = element.id, .value = element.value, .has_over = true, .over = std::move(versions)});
  evaluation_.forget();
}

void VersionEditor::remove(const KeyRef& key, ElementKind kind, std::string_view id) {
  evaluation_.add_effect(key, {.action = ElementEffect::Action::kRemove, .kind = kind, .id = id});
  evaluation_.forget();
}

// A put would remove the version that concurrent SETBITs amend. So the Raft log splices a plain string, and everything
// else is a bit patch.
Lookup VersionEditor::set_bit(const KeyRef& key, uint64_t offset, bool on, char byte) {
  const std::string_view kept = evaluation_.keep({&byte, 1});
  if (evaluation_.marks_origins()) {
    const Evaluation::Sight& sight = evaluation_.see(key);
    const bool splices = sight.exists ? evaluation_.anchor(sight, true).number != 0 : evaluation_.log().agreed();
    if (!splices) return patch_bit(key, offset, on, kept);
  }
  return evaluation_.splice(key, offset / 8, kept);
}

Lookup VersionEditor::patch_bit(const KeyRef& key, uint64_t offset, bool on, std::string_view byte) {
  const Evaluation::Sight& sight = evaluation_.see(key);
  ElementEffect effect;
  if (sight.exists) {
    const bool amends =
        amend_bit(key, offset, on, effect) && evaluation_.effects_.may_amend(key.database, key.name, effect);
    if (!amends) return evaluation_.splice(key, offset / 8, byte);
  } else {
    evaluation_.begin_life(key, sight);
    effect.origin = Origin::kBitmap;
    effect.value = evaluation_.keep(bit_patch_for({}, {}, offset, on));
  }
  evaluation_.add_effect(key, effect);
  evaluation_.forget();
  return Lookup::kFound;
}

// Makes the effect a bit patch of the existing string. False: later reads would not show it.
bool VersionEditor::amend_bit(const KeyRef& key, uint64_t offset, bool on, ElementEffect& effect) {
  const Evaluation::Sight& sight = evaluation_.see(key);
  effect.action = ElementEffect::Action::kBits;
  if (!sight.whole) {
    const std::string_view old = evaluation_.string_range(key, offset / 8, 1).value;
    effect.value = evaluation_.keep(bit_patch_over_byte(old.empty() ? '\0' : old[0], {}, offset, on));
    effect.anchor = evaluation_.anchor(sight, false);
    return true;
  }
  const Versions& versions = evaluation_.text(sight)->versions;
  ConflictResolver& conflicts = evaluation_.conflicts();
  if (sight.long_string != nullptr) {
    effect.value = evaluation_.keep(sight.long_string->patch_for(offset, on));
  } else {
    const Dot anchor = versions.size() == 1 ? versions[0].dot : conflicts.chosen(key, effect.kind, versions).dot;
    effect = set_bit_effect(versions, anchor, offset, on, evaluation_.scratch());
  }
  return conflicts.anchor(key, versions, evaluation_.log(), {}, effect);
}

// Weak PFADDs replace versions from writers' logs, so a splice of one of those could be lost.
bool VersionEditor::may_splice_registers(const KeyRef& key) {
  return evaluation_.anchor(evaluation_.see(key), true).log.agreed();
}

void VersionEditor::store_hyperloglog(const KeyRef& key, std::string_view value) {
  KeyState state;
  ElementKind visible{};
  if (evaluation_.log().agreed() || read(key, std::nullopt, state, visible) != Lookup::kFound) {
    return evaluation_.set_string(key, value, true);
  }
  replace(key, ElementKind::kString, {{}, value}, replaced_by_weak_pfadd(state.find(ElementKind::kString)->versions));
}

void VersionEditor::apply_fix(const KeyRef& key, const ElementEffect& fix) {
  const ElementEffect* const written = evaluation_.effects_.find(key.database, key.name, fix.kind, fix.id);
  const bool overwritten = written != nullptr && !written->amends() && !written->has_over;
  if (!overwritten) evaluation_.add_effect(key, fix);
}

void VersionEditor::finish_command() {
  ConflictResolver& conflicts = evaluation_.conflicts();
  ConflictResolver::Fixes fixes = conflicts.refused() ? ConflictResolver::Fixes() : conflicts.take_fixes();
  conflicts.reset();
  const Evaluation::Lookups lookups = evaluation_.lookups_;
  for (auto& [name, of_key] : fixes) {
    const KeyRef key(name.first, evaluation_.keep(name.second));
    const KeyEffect* const written = evaluation_.effects_.find(key.database, key.name);
    if (written != nullptr && written->remove) continue;
    const auto puts_value = [](const auto& entry) {
      return entry.second.effect.action == ElementEffect::Action::kPut && entry.first.first != ElementKind::kTtl;
    };
    if (std::any_of(of_key.begin(), of_key.end(), puts_value)) evaluation_.repeat_expiry(key, evaluation_.see(key));
    for (auto& [element, fix] : of_key) {
      fix.effect.kind = element.first;
      fix.effect.id = evaluation_.keep(element.second);
      fix.effect.value = evaluation_.keep(fix.value);
      apply_fix(key, fix.effect);
    }
  }
  evaluation_.lookups_ = lookups;
  evaluation_.forget();
}

}  // namespace capstan
