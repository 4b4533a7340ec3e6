#include "server/eval/version_editor.h"

#include <algorithm>

#include "quorum/model/bit_patch.h"
#include "quorum/model/json_elements.h"
#include "server/eval/document_source.h"

namespace capstan {

Lookup VersionEditor::read(const KeyRef& key, std::optional<std::string_view> id, KeyState& out, ElementKind& visible) {
  const LoadedKey& loaded = state_.view.load(key);
  if (!loaded.exists) return Lookup::kMissing;
  visible = loaded.kind;
  if (visible == ElementKind::kJson && !id) id = kJsonRootId;
  // The chunks, the decoded value, and the caller's copy.
  if (loaded.long_string != nullptr) state_.writes.memory.expect(3 * loaded.long_string->size());
  if (!loaded.is_decoded && !loaded.is_collection) state_.writes.memory.expect(3 * loaded.string_form.size);
  if (loaded.is_decoded) {
    out = loaded.long_string != nullptr ? loaded.long_string->state() : *loaded.state;
  } else if (!loaded.is_collection) {
    state_.view.decode_row(out);
  } else if (!id || !holds_numbers(visible)) {
    return Lookup::kWrongType;
  } else if (lmdb_store::ElementView found; state_.view.elements().find(*id, found)) {
    out.add({visible, std::string(*id), lmdb_store::versions_of(found, state_.keyspace.logs())});
  }
  if (visible == ElementKind::kJson && !loaded.is_decoded) EvaluatedDocument(state_, key).copy_edits(*id, out);
  return Lookup::kFound;
}

bool VersionEditor::has_seen(const Clock& clock) const {
  return std::all_of(clock.begin(), clock.end(), [this](const Dot& dot) {
    return state_.keyspace.meta().applied().covers(dot) || state_.writes.head().context.covers(dot);
  });
}

void VersionEditor::replace(const KeyRef& key, ElementKind kind, const Element& element, std::vector<Dot> versions) {
  const LoadedKey& loaded = state_.view.load(key);
  state_.writer.charge_elements(key, {&element, 1});
  state_.writer.prepare_put(key, loaded);
  state_.changes.add(key, {.kind = kind,
                           .id = element.id,
                           .value = element.value,
                           .has_over = true,
                           .over = std::move(versions),
                           .deadline = {.at_ms = element.expire_at_ms}});
  state_.view.invalidate();
}

void VersionEditor::remove(const KeyRef& key, ElementKind kind, std::string_view id) {
  state_.changes.add(key, {.action = ElementEffect::Action::kRemove, .kind = kind, .id = id});
  state_.view.invalidate();
}

// A put would remove the version that concurrent SETBITs amend. So the Raft log splices a plain string, and everything
// else is a bit patch.
void VersionEditor::set_bit(const KeyRef& key, uint64_t offset, bool on, char byte) {
  const std::string_view kept = state_.writes.effects.keep({&byte, 1});
  if (state_.writer.marks_origins()) {
    const LoadedKey& loaded = state_.view.load(key);
    const bool splices =
        loaded.exists ? state_.writer.splice_anchor(loaded).number != 0 : state_.writes.dot().log.agreed();
    if (!splices) return patch_bit(key, offset, on, kept);
  }
  strings_.splice(key, offset / 8, kept);
}

void VersionEditor::patch_bit(const KeyRef& key, uint64_t offset, bool on, std::string_view byte) {
  const LoadedKey& loaded = state_.view.load(key);
  ElementEffect effect;
  if (loaded.exists) {
    const bool amends =
        amend_bit(key, offset, on, effect) && state_.writes.effects.may_amend(key.database, key.name, effect);
    if (!amends) return strings_.splice(key, offset / 8, byte);
  } else {
    state_.writer.create(key, loaded);
    effect.origin = Origin::kBitmap;
    effect.value = state_.writes.effects.keep(bit_patch_for({}, {}, offset, on));
  }
  state_.changes.add(key, effect);
  state_.view.invalidate();
}

// Makes the effect a bit patch of the existing string. False: later reads would not show it.
bool VersionEditor::amend_bit(const KeyRef& key, uint64_t offset, bool on, ElementEffect& effect) {
  const LoadedKey& loaded = state_.view.load(key);
  effect.action = ElementEffect::Action::kBits;
  if (!loaded.is_decoded) {
    const std::string_view old = strings_.range(key, offset / 8, 1).value;
    effect.value = state_.writes.effects.keep(bit_patch_over_byte(old.empty() ? '\0' : old[0], {}, offset, on));
    effect.anchor = state_.writer.string_anchor(loaded);
    return true;
  }
  const Versions& versions = loaded.string_versions();
  ConflictResolver& conflicts = state_.conflicts;
  if (loaded.long_string != nullptr) {
    effect.value = state_.writes.effects.keep(loaded.long_string->patch_for(offset, on));
  } else {
    const Dot anchor = versions.size() == 1 ? versions[0].dot : conflicts.chosen(key, effect.kind, versions).dot;
    std::string patch;
    effect = set_bit_effect(versions, anchor, offset, on, patch);
    effect.value = state_.writes.effects.keep(effect.value);
  }
  return conflicts.anchor(key, versions, state_.writes.dot().log, {}, effect);
}

// Weak PFADDs replace versions from writers' logs, so a splice of one of those could be lost.
bool VersionEditor::may_splice_registers(const KeyRef& key) {
  return state_.writer.splice_anchor(state_.view.load(key)).log.agreed();
}

void VersionEditor::store_hyperloglog(const KeyRef& key, std::string_view value) {
  KeyState state;
  ElementKind visible{};
  if (state_.writes.dot().log.agreed() || read(key, std::nullopt, state, visible) != Lookup::kFound) {
    return strings_.set(key, value, true);
  }
  replace(key, ElementKind::kString, {{}, value}, replaced_by_weak_pfadd(state.find(ElementKind::kString)->versions));
}

void VersionEditor::apply_fix(const KeyRef& key, const ElementEffect& fix) {
  const ElementEffect* const written = state_.writes.effects.find(key.database, key.name, fix.kind, fix.id);
  const bool overwritten = written != nullptr && !written->amends() && !written->has_over;
  if (!overwritten) state_.changes.add(key, fix);
}

void VersionEditor::finish_command() {
  ConflictResolver& conflicts = state_.conflicts;
  ConflictResolver::Fixes fixes = conflicts.refused() ? ConflictResolver::Fixes() : conflicts.take_fixes();
  conflicts.reset();
  const LookupCounts lookups = state_.view.lookups().take();
  for (auto& [name, of_key] : fixes) {
    const KeyRef key(name.first, state_.writes.effects.keep(name.second));
    for (const auto& [element, fix] : of_key) state_.writes.expired.fields += fix.expires;
    const KeyEffect* const written = state_.writes.effects.find(key.database, key.name);
    if (written != nullptr && written->remove) continue;
    const auto puts_value = [](const auto& entry) {
      return entry.second.effect.action == ElementEffect::Action::kPut && entry.first.first != ElementKind::kTtl;
    };
    if (std::any_of(of_key.begin(), of_key.end(), puts_value)) state_.writer.repeat_ttl(key, state_.view.load(key));
    for (auto& [element, fix] : of_key) {
      fix.effect.kind = element.first;
      fix.effect.id = state_.writes.effects.keep(element.second);
      fix.effect.value = state_.writes.effects.keep(fix.value);
      apply_fix(key, fix.effect);
    }
  }
  state_.view.lookups().restore(lookups);
  state_.view.invalidate();
}

}  // namespace capstan
