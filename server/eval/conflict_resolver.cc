#include "server/eval/conflict_resolver.h"

#include "formats/json/text.h"
#include "quorum/model/blind_increment.h"
#include "quorum/model/element_value.h"
#include "quorum/model/json_elements.h"
#include "quorum/model/outlived.h"

namespace capstan {

const ResolveRule& ConflictResolver::rule_of(const KeyRef& key) const {
  static const ResolveRule kDefault;
  if (rules_ == nullptr || key.database >= kUserDatabases) return kDefault;
  const ResolveRule* const rule = rules_->match(key.name);
  return rule != nullptr ? *rule : kDefault;
}

Resolution ConflictResolver::apply_rule(const KeyRef& key, const Versions& versions, ElementKind kind,
                                        std::string_view id) const {
  if (is_json_edit(kind, id)) return resolve(Policy::kLww, versions, kind);  // policies take whole members
  const ResolveRule& rule = rule_of(key);
  if (rule.policy != Policy::kLua) return resolve(rule.policy, versions, kind);
  return resolve(rule.policy, versions, kind, [&](const std::vector<Sibling>& siblings) -> std::optional<std::string> {
    std::optional<std::string> merged = refused_ ? std::nullopt : rule.merge(rule.script, key.name, siblings);
    if (!merged || kind != ElementKind::kJson) return merged;
    const Result<std::string> text = json::element_text(id, *merged);
    return text ? std::optional(*text) : std::nullopt;
  });
}

void ConflictResolver::add_fix(const KeyRef& key, ElementKind kind, std::string_view id,
                               std::optional<ElementEffect> effect) {
  if (!effect) return;
  std::string value(std::exchange(effect->value, {}));
  Fix& fix = fixes_[{key.database, std::string(key.name)}][{kind, std::string(id)}];
  if (effect->has_over) add_dots(effect->over, fix.effect.over);  // those of read_outlived()
  fix = {std::move(*effect), std::move(value)};
}

Sibling ConflictResolver::choose(const KeyRef& key, ElementKind kind, std::string_view id, const Versions& versions,
                                 bool keep_equal) {
  Resolution resolution = apply_rule(key, versions, kind, id);
  if (resolution.refused && !std::exchange(refused_, true) && has_id(kind)) {
    if (kind != ElementKind::kJson || id != kJsonRootId) refused_element_ = id;
  }
  if (strong_ && !(resolution.all_equal && keep_equal)) {
    add_fix(key, kind, id, fix_winner(versions, resolution.chosen));
  }
  conflicts_read_ += !resolution.all_equal;
  return std::move(resolution.chosen);
}

std::string_view ConflictResolver::read_value(const KeyRef& key, ElementKind kind, std::string_view id,
                                              const Versions& versions, std::string& scratch) {
  if (needs_no_resolution(versions) || ignores_values_) return value_with(versions, 0, scratch, kind);
  return scratch = choose(key, kind, id, versions, true).value;
}

std::string_view ConflictResolver::read_string(const KeyRef& key, const KeyState& state, int64_t expire_at_ms,
                                               std::string& scratch) {
  const ElementState* const ttl = state.find(ElementKind::kTtl);
  if (ttl != nullptr) read_ttl(key, ttl->versions, expire_at_ms);
  const Versions& versions = state.find(ElementKind::kString)->versions;
  if (needs_no_resolution(versions)) return value_with(versions, 0, scratch, ElementKind::kString);
  // SETs of equal values still compete for the TTL.
  return scratch = choose(key, ElementKind::kString, {}, versions, ttl == nullptr).value;
}

void ConflictResolver::read_type(const KeyRef& key, const KeyState& state) {
  if (!state.has_type_conflict()) return;
  refused_ |= rule_of(key).policy == Policy::kManual;
  if (!strong_ || refused_) return;
  const ElementKind visible = state.visible_kind();
  ElementEffect removal;
  removal.action = ElementEffect::Action::kRemove;
  for (const ElementState& element : state.elements()) {
    if (element.kind != visible && element.kind != ElementKind::kTtl) add_fix(key, element.kind, element.id, removal);
  }
}

void ConflictResolver::read_ttl(const KeyRef& key, const Versions& versions, int64_t expire_at_ms) {
  if (!strong_) return;
  Sibling kept;
  append_time(expire_at_ms, kept.value);
  for (const Version& version : versions) {
    if (version.value != kept.value) continue;
    kept.parts.push_back(version.dot);
    kept.hlc = std::max(kept.hlc, version.hlc);
  }
  if (kept.parts.size() == versions.size()) return;
  std::optional<ElementEffect> fix =
      kept.parts.empty() ? ElementEffect{.action = ElementEffect::Action::kRemove} : fix_winner(versions, kept);
  if (fix) fix->binds.clear();  // equal times are alternatives, not parts of a sum
  add_fix(key, ElementKind::kTtl, {}, std::move(fix));
}

bool ConflictResolver::read_expired_field(const KeyRef& key, std::string_view id) {
  fixes_[{key.database, std::string(key.name)}][{ElementKind::kField, std::string(id)}] = {
      .effect = {.action = ElementEffect::Action::kRemove}, .expires = true};
  return std::exchange(expiring_key_, key.hash) != key.hash;
}

void ConflictResolver::read_outlived(const KeyRef& key, std::vector<Dot> versions) {
  fixes_[{key.database, std::string(key.name)}].try_emplace({ElementKind::kString, {}},
                                                            Fix{.effect = removal_of_strings(std::move(versions))});
}

void ConflictResolver::read_order(const KeyRef& key, lmdb_store::ElementsReader& stored,
                                  const lmdb_store::LogDictionary& logs, OverlayElements& reordered) {
  if (!strong_ && rule_of(key).policy == Policy::kLww) return;
  std::vector<std::string> members;
  stored.contested_members(members);
  std::string scratch;
  for (const std::string& member : members) {
    lmdb_store::ElementView element;
    if (!stored.find(member, element) || !element.general) continue;
    const Versions versions = lmdb_store::versions_of(element, logs);
    const std::string score = choose(key, ElementKind::kScore, member, versions, true).value;
    if (refused_) return;
    if (score == value_of(versions, scratch, ElementKind::kScore)) continue;
    element = {};
    element.place.id = member;
    element.value = score;
    reordered.put(element, nullptr);
  }
}

Sibling ConflictResolver::chosen(const KeyRef& key, ElementKind kind, const Versions& versions) const {
  return apply_rule(key, versions, kind).chosen;
}

bool ConflictResolver::anchor(const KeyRef& key, const Versions& versions, LogId log, const Clock& context,
                              ElementEffect& amend) {
  const auto is_exact = [&](const Versions& parts) {
    return amend.action != ElementEffect::Action::kAdd || adds_exactly(parts, log, amend.addend, amend.kind, context);
  };
  if (versions.size() == 1) {
    amend.anchor = versions[0].dot;
    return is_exact(versions);
  }
  const Sibling before = chosen(key, amend.kind, versions);
  amend.anchor = before.dot;
  if ((strong_ ? !can_stand_alone(versions, before) : before.computed()) || !is_exact(parts_of(versions, before)))
    return false;
  if (strong_) {
    // Equal siblings go too: they are about to differ.
    add_fix(key, amend.kind, amend.id, fix_winner(versions, before));
    return true;
  }
  if (before.parts.size() == versions.size()) return true;
  // A weak write must not remove losers by dot: two replicas could remove each other's winner.
  Versions amended = versions;
  join_element(amended, amend, {Dot{log, UINT64_MAX}, Hlc(), Clock()}, Replay::kNo);
  const Resolution after = apply_rule(key, amended, amend.kind);
  return !after.refused && after.chosen.parts == before.parts;
}

void ConflictResolver::restore_fixes(Fixes fixes) {
  for (auto& [key, of_key] : fixes_) fixes[key].merge(of_key);
  fixes_ = std::move(fixes);
}

void ConflictResolver::reset() {
  refused_ = false;
  refused_element_.reset();
  fixes_.clear();
}

}  // namespace capstan
